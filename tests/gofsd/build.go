// Package gofsd is the harness of the tests that look at gofs from outside. It builds the binary, and gives a test a
// Fixture with its files and a Node for each server. The tests add only the shape of their pool: tests/cluster has one
// node on a loopback address with several disks, and tests/pool has several nodes in network namespaces.
//
// A test ends only processes that it started, and waits by asking again until a deadline.
package gofsd

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/server/child"
)

// Tested is the environment variable with the absolute path of the binary to test. The Makefile sets it so that all
// tests share one build. Point it at an older version to see whether a new test fails there.
const Tested = "GOFS_TESTED"

// Build provides dir/gofs and the S3 server beside it, by building them or as links to the binary that Tested names and
// to its neighbor. It returns the path of gofs.
func Build(dir string) (gofs string, err error) {
	gofs = filepath.Join(dir, "gofs")
	if tested := os.Getenv(Tested); tested != "" {
		return tested, errors.Join(os.Symlink(tested, gofs), ShareS3(tested, gofs))
	}
	return gofs, errors.Join(BuildFrom(".", gofs, ""), BuildS3(gofs, ""))
}

// ShareS3 lets the gofs at path to run the S3 server of the gofs at path from.
func ShareS3(from, to string) error { return os.Symlink(child.S3Program(from), child.S3Program(to)) }

// BuildS3 builds the working tree's S3 server for the gofs at that path. ldflags are as for BuildFrom.
func BuildS3(gofs, ldflags string) error {
	top, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/gofs/gofs").Output()
	if err != nil {
		return fmt.Errorf("looking for the working tree: %w", err)
	}
	return build(strings.TrimSpace(string(top))+"/s3", "./cmd/gofs-s3", child.S3Program(gofs), ldflags)
}

// BuildFrom builds the gofs of the tree that contains dir, with its assertions on. ldflags and flags are further ones.
func BuildFrom(dir, path, ldflags string, flags ...string) error {
	return build(dir, "github.com/gofs/gofs/cmd/gofs", path, ldflags, flags...)
}

func build(dir, pkg, path, ldflags string, flags ...string) error {
	cmd := exec.Command("go", slices.Concat([]string{"build", "-o", path, "-buildvcs=false", "-ldflags",
		assert.LinkerFlag + " " + ldflags}, flags, []string{pkg})...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("building %s: %w\n%s", path, err, out)
	}
	return nil
}

// BuildRelease builds the working tree as another release, which has this version and supports the feature levels
// "OLDEST-NEWEST". Only the linker has work to do for that.
func BuildRelease(path, version, levels string, flags ...string) error {
	return BuildFrom(".", path,
		"-s -X main.version="+version+" -X github.com/gofs/gofs/internal/rules/feature.pretended="+levels, flags...)
}

// Main is for a TestMain whose tests all need root and the binary, whose path it puts into gofs. It returns the exit
// status.
func Main(m *testing.M, gofs *string) int {
	if os.Geteuid() != 0 {
		fmt.Println("needs root, for mounts and namespaces; skipped")
		return 0
	}
	dir, err := os.MkdirTemp("", "gofsbin")
	if err == nil {
		defer os.RemoveAll(dir)
		*gofs, err = Build(dir)
	}
	if err != nil {
		fmt.Println(err)
		return 1
	}
	return m.Run()
}
