package main

import (
	"bytes"
	"errors"
	"flag"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"testing"
	"text/template"

	sprig "github.com/go-task/slim-sprig/v3"
	"go.yaml.in/yaml/v3"
)

var update = flag.Bool("update", false, "write gofs-csi.yaml anew from the chart")

const kubernetes = "dist/kubernetes/"

// render does what helm template does with this chart, for a pool outside the cluster.
func render(t *testing.T) []byte {
	type object = map[string]any
	text, err := os.ReadFile(kubernetes + "chart/values.yaml")
	must(t, err)
	var values object
	must(t, yaml.Unmarshal(text, &values))
	values["servers"], values["image"] = []string{"POOL_SERVERS"}, "GOFS_IMAGE"
	values["sidecars"].(object)["repository"] = "SIG_STORAGE"
	functions := sprig.TxtFuncMap()
	functions["required"] = func(_ string, value any) any { return value }
	for _, name := range []string{"include", "fromYaml", "lookup"} { // only a pool in the cluster calls them
		functions[name] = func(...any) (any, error) { return nil, errors.ErrUnsupported }
	}
	files, err := filepath.Glob(kubernetes + "chart/templates/*")
	must(t, err)
	templates, err := template.New("").Option("missingkey=error").Funcs(functions).ParseFiles(files...)
	must(t, err)
	out := bytes.NewBufferString("# Made from the chart by: go -C csi test ./cmd/gofs-csi -run Manifests -update\n" +
		"# docs/manual/kubernetes.md says which three words to replace.\n")
	for _, file := range files {
		var part bytes.Buffer
		must(t, templates.ExecuteTemplate(&part, filepath.Base(file),
			object{"Values": values, "Release": object{"Name": "gofs-csi", "Namespace": "kube-system"}}))
		if len(bytes.TrimSpace(part.Bytes())) > 0 {
			out.WriteString("---\n" + part.String())
		}
	}
	return out.Bytes()
}

// A pod is what the test reads of a pod's template.
type pod struct {
	Containers []struct {
		Args   []string
		Mounts []struct {
			Name string
			Path string `yaml:"mountPath"`
		} `yaml:"volumeMounts"`
	}
	Volumes []struct {
		Name string
		Host struct{ Path string } `yaml:"hostPath"`
	}
}

// onHost is where a file of the first container is on the machine.
func (p *pod) onHost(t *testing.T, file string) string {
	for _, m := range p.Containers[0].Mounts {
		for _, v := range p.Volumes {
			if m.Path == path.Dir(file) && v.Name == m.Name && v.Host.Path != "" {
				return path.Join(v.Host.Path, path.Base(file))
			}
		}
	}
	t.Fatalf("%s is not on the machine", file)
	return ""
}

// The plain manifests are the chart's, the driver takes their arguments, and their sockets meet.
func TestManifests(t *testing.T) {
	text := render(t)
	if *update {
		must(t, os.WriteFile(kubernetes+"gofs-csi.yaml", text, 0o644))
	}
	if kept, _ := os.ReadFile(kubernetes + "gofs-csi.yaml"); !bytes.Equal(kept, text) {
		t.Error("gofs-csi.yaml is not what the chart gives; run this test with -update")
	}
	var mounters []string
	for documents := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var d struct {
			Spec struct{ Template struct{ Spec pod } }
		}
		err := documents.Decode(&d)
		if err == io.EOF {
			break
		}
		must(t, err)
		if p := &d.Spec.Template.Spec; p.Containers != nil {
			mounters = append(mounters, p.check(t))
		}
	}
	if len(mounters) != 3 || len(slices.Compact(slices.Clone(mounters))) != 1 {
		t.Errorf("the three roles have the mounter at %v", mounters)
	}
}

// check returns where on the machine the pod has the mounter's socket.
func (p *pod) check(t *testing.T) string {
	s, err := parseArgs(p.Containers[0].Args)
	must(t, err)
	if s.role == "mounter" {
		return p.onHost(t, s.socket)
	}
	for _, sidecar := range p.Containers[1:] {
		if !slices.Contains(sidecar.Args, "--csi-address="+s.socket) {
			t.Errorf("%v does not lead to %s", sidecar.Args, s.socket)
		}
	}
	if s.role == "node" && path.Dir(p.onHost(t, s.socket)) != "/var/lib/kubelet/plugins_registry" {
		t.Errorf("the kubelet will not find the socket %s", p.onHost(t, s.socket))
	}
	return p.onHost(t, s.driver.Mounter)
}
