package child

import (
	"os"
	"path/filepath"
	"testing"
)

// Whoever can open a pid file can lock it, and would be taken for the brick.
func TestPidFileIsPrivate(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pid")
	f, err := Lock(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if info, _ := f.Stat(); info.Mode() != 0o600 {
		t.Errorf("the pid file has mode %v", info.Mode())
	}
}

func TestSecondProcessOfABrick(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pid")
	f, err := Lock(file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Lock(file); err == nil {
		t.Error("a locked pid file was locked again")
	}
	if pid, err := Holder(file); pid != os.Getpid() || err != nil {
		t.Errorf("holder = %d, %v", pid, err)
	}
	f.Close()
	if pid, err := Holder(file); pid != 0 || err != nil {
		t.Errorf("holder after the process ended = %d, %v", pid, err)
	}
}
