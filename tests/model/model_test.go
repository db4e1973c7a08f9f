// Package model checks the Promela models in this directory with Spin. `make model` runs it.
//
// A model lists its runs in comments. With the preprocessor flags after "// check:", an exhaustive search must find no
// violated assertion. With those after "// refute:", which remove one rule of the protocol, it must find one.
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
	tier.All(t)
	tier.Needs(t, "spin", "gcc")
	files, _ := filepath.Glob("*.pml")
	for _, file := range files {
		text, err := os.ReadFile(file)
		runs := regexp.MustCompile(`(?m)^// (check|refute):(.*)$`).FindAllStringSubmatch(string(text), -1)
		if err != nil || len(runs) == 0 {
			t.Fatalf("%s lists no runs: %v", file, err)
		}
		for _, run := range runs {
			t.Run(file+run[2], func(t *testing.T) {
				t.Parallel()
				out := search(t, text, strings.Fields(run[2]))
				violation := regexp.MustCompile(`pan:\d+: assertion violated.*`).FindString(out)
				exhaustive := !regexp.MustCompile("Search not completed|depth too small").MatchString(out)
				switch {
				case run[1] == "refute" && violation != "":
					t.Log("counter-example:", violation)
				case run[1] == "check" && exhaustive && strings.Contains(out, "errors: 0"):
					t.Log(regexp.MustCompile(`\S+ states, stored`).FindString(out))
				default:
					t.Errorf("cannot %s it:\n%s", run[1], out)
				}
			})
		}
	}
}

// search builds the verifier of a model, runs it, and returns its report.
func search(t *testing.T, model []byte, flags []string) string {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "model.pml"), model, 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(name string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", cmd, err, out)
		}
		return string(out)
	}
	run("spin", append(flags, "-a", "model.pml")...)
	run("gcc", "-O0", "-w", "-DSAFETY", "-DMEMLIM=4096", "-o", "pan", "pan.c")
	return run("./pan", "-E", "-n", "-m1000000") // -E: a client may stop anywhere
}
