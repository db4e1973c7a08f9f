// Package machine lets the network namespaces of a test differ as machines do: in their clocks and in their kernels.
//
// Linux has one wall clock, and a static binary takes no preloaded library. So gofs is built with an overlay that
// changes two functions of Go's standard library. They consult a file that is named after the process's network
// namespace, which the test can change at any time. None of gofs's own code is replaced.
//
// The times that the kernel gives to files stay true, which is as if the clock jumped between any two calls.
package machine

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Traits are how a machine differs from the real one.
type Traits struct {
	Ahead     time.Duration // of the true time, in whole seconds
	OldKernel bool          // it has no unique mount IDs, like Linux before 6.8
}

// dir has a file for each namespace, with the two traits as 64-bit words.
const dir = "/run/gofs-test-machines"

// Set gives a namespace of "ip netns" its traits. Processes see changes at once, but only if they have started after
// the first call.
func Set(t testing.TB, namespace string, traits Traits) {
	t.Helper()
	var st unix.Stat_t
	must(t, unix.Stat("/run/netns/"+namespace, &st))
	must(t, os.MkdirAll(dir, 0o755))
	path := fmt.Sprintf("%s/net:[%d]", dir, st.Ino)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o644)
	must(t, err)
	defer f.Close()
	t.Cleanup(func() { os.Remove(path) })
	words := [2]int64{int64(traits.Ahead / time.Second), 0}
	if traits.OldKernel {
		words[1] = unix.STATX_MNT_ID_UNIQUE
	}
	must(t, binary.Write(f, binary.NativeEndian, words))
}

// reader is added to package syscall.
const reader = `

// Traits are the seconds that the clock is ahead, and the bits of statx's mask that the kernel does not know.
var Traits = &[2]int64{}

func init() {
	name := make([]byte, 32)
	n, _ := Readlink("/proc/self/ns/net", name)
	fd, _ := Open("` + dir + `/"+string(name[:max(n, 0)]), O_RDONLY|O_CLOEXEC, 0)
	defer Close(fd)
	if page, err := Mmap(fd, 0, 16, PROT_READ, MAP_SHARED); err == nil {
		Traits = (*[2]int64)(unsafe.Pointer(&page[0]))
	}
}
`

// BuildFlag returns the flag of "go build" with which a program heeds Set. The first such build compiles everything
// anew.
func BuildFlag(t testing.TB) string {
	t.Helper()
	root, err := exec.Command("go", "env", "GOROOT").Output()
	must(t, err)
	temp, replace := t.TempDir(), map[string]string{}
	change := func(file, after, inserted, appended string) {
		path := filepath.Join(strings.TrimSpace(string(root)), "src", file)
		text, err := os.ReadFile(path)
		if must(t, err); !strings.Contains(string(text), after) {
			t.Fatalf("%s has changed in this version of Go, and no longer has %q", path, after)
		}
		replace[path] = filepath.Join(temp, filepath.Base(file))
		changed := strings.Replace(string(text), after, after+inserted, 1) + appended
		must(t, os.WriteFile(replace[path], []byte(changed), 0o644))
	}
	change("syscall/syscall_linux.go",
		"func Syscall6(trap, a1, a2, a3, a4, a5, a6 uintptr) (r1, r2 uintptr, err Errno) {",
		fmt.Sprintf("\nif trap == %d { a4 &^= uintptr(Traits[1]) }", unix.SYS_STATX), reader)
	change("time/time.go", "func Now() Time {\n\tsec, nsec, mono := runtimeNow()", "\nsec += ahead()", "")
	change("time/sys_unix.go", "package time\n", "", "\nfunc ahead() int64 { return syscall.Traits[0] }\n")
	text, err := json.Marshal(struct{ Replace map[string]string }{replace})
	must(t, err)
	must(t, os.WriteFile(temp+"/overlay.json", text, 0o644))
	return "-overlay=" + temp + "/overlay.json"
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
