package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// TestDoingNothingFails runs each workload on a local directory, which must pass. Then it puts back what the directory
// held before, as a system that had ignored the workload would have it, which must not. A workload that only reads
// must notice a missing file.
func TestDoingNothingFails(t *testing.T) {
	const scale = 0.02
	o := originals(t.TempDir())
	if err := o.write(scale); err != nil {
		t.Fatal(err)
	}
	steps := map[string]step{}
	for _, trial := range comparison(o, scale) {
		for _, c := range trial.situations {
			for _, w := range c.steps {
				steps[fmt.Sprint(w.name, w.stores)] = w // the two large writes differ in size
			}
		}
	}
	if _, err := exec.LookPath("sqlite3"); err != nil { // make unit installs nothing
		maps.DeleteFunc(steps, func(_ string, w step) bool { return w.name == "sqlite" })
	}
	for name, w := range steps {
		t.Run(name, func(t *testing.T) {
			top := t.TempDir()
			dir := filepath.Join(top, "row")
			run := func() error { _, err := w.run(dir); return err }
			if err := cmp.Or(os.Mkdir(dir, 0o755), w.prepare.in(dir), shell(top, "cp -a row before"), run(),
				w.check.in(dir)); err != nil {
				t.Fatal(err)
			}
			spoil, notice := "rm -rf row; mv before row", func() error { return w.check(dir) }
			if w.check == nil {
				spoil, notice = "find row -name file0.go -delete -o -name image -delete", run
			}
			if err := shell(top, spoil); err != nil {
				t.Fatal(err)
			}
			if notice() == nil {
				t.Errorf("it passes after %q", spoil)
			}
		})
	}
}

// Neither a second name, as bricks have for each file, nor blocks beyond a file's end pass for a copy.
func TestMissingCopyIsNoticed(t *testing.T) {
	for second, complete := range map[string]bool{
		"cp a/f b/f":           true,
		"ln a/f a/g":           false,
		"fallocate -nl 2M a/f": false,
	} {
		top := t.TempDir()
		d := &disks{layout: layout{sets: 1, copies: 2}, mounts: []string{top + "/a", top + "/b"}}
		var wrote error
		err := d.receive(1<<20, func() error {
			wrote = shell(top, "mkdir a b; head -c 1M /dev/urandom >a/f; "+second)
			return wrote
		})
		if wrote != nil || (err == nil) != complete {
			t.Errorf("after %q: %v", second, err)
		}
	}
}

func TestTimeLeft(t *testing.T) {
	turns := []turn{{size: 2, took: 10 * time.Second}, {size: 6}}
	if got, want := timeLeft(turns, 2, 1), (30+10+30)*time.Second; got != want {
		t.Errorf("in the first round: %v, want %v", got, want)
	}
	turns[1].took = time.Minute
	if got, want := timeLeft(turns, 3, 3), (60+10+60)*time.Second; got != want {
		t.Errorf("in the second round: %v, want %v", got, want)
	}
	turns[1].once = true
	if got, want := timeLeft(turns, 3, 1), (60+10+10)*time.Second; got != want {
		t.Errorf("with a turn that is not repeated: %v, want %v", got, want)
	}
}

// tcpPacket is the beginning of a packet from port 258 to port 772, with four bytes of IP options.
func tcpPacket() []byte {
	packet := make([]byte, 28)
	packet[0], packet[9] = 0x46, 6
	copy(packet[24:], []byte{1, 2, 3, 4})
	return packet
}

func TestUsesPort(t *testing.T) {
	tcp, udp := tcpPacket(), tcpPacket()
	udp[9] = 17
	if !usesPort(tcp, 258) || !usesPort(tcp, 772) {
		t.Error("both directions must take the detour")
	}
	if usesPort(tcp, 259) || usesPort(udp, 258) || usesPort(tcp[:27], 258) {
		t.Error("another port, another protocol or a truncated header must not")
	}
}

func FuzzUsesPort(f *testing.F) {
	f.Add(tcpPacket())
	f.Add(tcpPacket()[:21])
	f.Fuzz(func(_ *testing.T, packet []byte) { usesPort(packet, 258) })
}

func TestMissingPeerIsNamed(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	_, err := options{compare: true, systems: "gofs,moosefs"}.chosenSystems(defaultBinary)
	if err == nil {
		t.Fatal("no error")
	}
	wantAll(t, err.Error(), "moosefs cannot be measured", "mfsmount is not installed", "dist/deps.sh bench", "-systems")
}
