// Package model checks the Promela models in this directory with Spin. `make model` runs it.
//
// A model lists its runs in comments. With the preprocessor flags after "// check:", an exhaustive search must find no
// violated assertion. With those after "// refute:", which remove one rule of the protocol, it must find one.
// "// quick:" is a check that is small enough for `make test`, and every model has one.
package model

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/tier"
)

func TestModels(t *testing.T) {
	tier.Slow(t)
	tier.Needs(t, "spin", "gcc")
	files, _ := filepath.Glob("*.pml")
	for _, file := range files {
		text, err := os.ReadFile(file)
		runs := regexp.MustCompile(`(?m)^// (quick|check|refute):(.*)$`).FindAllStringSubmatch(string(text), -1)
		if err != nil || !strings.Contains(string(text), "\n// quick:") {
			t.Fatalf("%s lists no quick run: %v", file, err)
		}
		for _, run := range runs {
			t.Run(file+run[2], func(t *testing.T) {
				if run[1] != "quick" {
					tier.All(t)
				}
				t.Parallel()
				out := search(t, file, strings.Fields(run[2]))
				violation := regexp.MustCompile(`pan:\d+: assertion violated.*`).FindString(out)
				exhaustive := !regexp.MustCompile("Search not completed|depth too small").MatchString(out)
				switch {
				case run[1] == "refute" && violation != "":
					t.Log("counter-example:", violation)
				case run[1] != "refute" && exhaustive && strings.Contains(out, "errors: 0"):
					t.Log(regexp.MustCompile(`\S+ states, stored`).FindString(out))
				default:
					t.Errorf("the %s run has failed:\n%s", run[1], out)
				}
			})
		}
	}
}

// search builds the verifier of a model, runs it, and returns its report.
func search(t *testing.T, file string, flags []string) string {
	dir := copyOf(t, file)
	output(t, dir, "spin", append(flags, "-a", "model.pml")...)
	output(t, dir, "gcc", "-O0", "-w", "-DSAFETY", "-DMEMLIM=4096", "-o", "pan", "pan.c")
	return output(t, dir, "./pan", "-E", "-n", "-m1000000") // -E: a client may stop anywhere
}

// copyOf returns a new directory that has a model as model.pml. Spin writes files with fixed names beside it.
func copyOf(t *testing.T, file string) string {
	dir := t.TempDir()
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "model.pml"), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// output runs a program in dir, and returns what it has printed.
func output(t *testing.T, dir, name string, args ...string) string {
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return string(out)
}
