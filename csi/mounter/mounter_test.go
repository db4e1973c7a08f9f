package mounter

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// The defaults come first, so that a storage class can override them.
func TestMountsAreNosuidByDefault(t *testing.T) {
	var m mounter
	m.Gofs = filepath.Join(t.TempDir(), "gofs")
	if err := os.WriteFile(m.Gofs, []byte("#!/bin/sh\necho \"$@\"; exit 1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	args := fmt.Sprint(m.run(t.Context(), &MountReq{Source: "v", Options: []string{"suid"}}))
	if !regexp.MustCompile(`nosuid,nodev.*,suid,`).MatchString(args) {
		t.Error(args)
	}
}
