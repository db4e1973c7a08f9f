package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// runCSI becomes the driver for Kubernetes: the program gofs-csi, beside this one or in the PATH.
func runCSI(_ context.Context, args []string) int {
	self, err := os.Executable()
	if err != nil {
		return fail("csi", err)
	}
	for _, name := range []string{filepath.Join(filepath.Dir(self), "gofs-csi"), "gofs-csi"} {
		if path, err := exec.LookPath(name); err == nil {
			return fail("csi", syscall.Exec(path, append([]string{path}, args...), os.Environ()))
		}
	}
	return fail("csi", errors.New("the CSI driver, gofs-csi, is not installed; build it with 'make csi'"))
}
