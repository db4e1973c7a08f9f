package adopt

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// programs are some of tests/pool/testdata/gluster_programs.py, which run on c1 with the mount of a volume.
type programs struct {
	*rig
	volume string
	names  []string
	log    string
}

// startPrograms waits until they work. Those with libgfapi fetch their volfile from server.
func (r *rig) startPrograms(server, volume string, names ...string) *programs {
	r.Helper()
	tier.Needs(r.T, "python3", "qemu-io")
	script, err := filepath.Abs("../pool/testdata/gluster_programs.py")
	r.must(err)
	p := &programs{r, volume, names, filepath.Join(r.dir, volume+"-"+names[0]+".log")}
	r.on("c1", fmt.Sprintf("setsid python3 %s %s %s /mnt/%[3]s %s &>%s </dev/null &", script, server, volume,
		strings.Join(names, " "), p.log))
	p.goOn()
	return p
}

// A round is a line of a program's output.
type round struct {
	at     time.Time
	failed string // the error, or ""
}

func hasFailed(r round) bool { return r.failed != "" }

func (p *programs) rounds(name string, since time.Time) (rounds []round) {
	text, _ := os.ReadFile(p.log)
	for _, m := range regexp.MustCompile(`(?m)^([0-9.]+) `+name+` (?:ok \d+|\w+ (\w+))$`).FindAllSubmatch(text, -1) {
		seconds, _ := strconv.ParseFloat(string(m[1]), 64)
		if at := time.UnixMilli(int64(seconds * 1000)); at.After(since) {
			rounds = append(rounds, round{at, string(m[2])})
		}
	}
	return rounds
}

// goOn waits for a few more rounds of each program, and fails if one of them has ever had an error.
func (p *programs) goOn() {
	p.Helper()
	now := time.Now()
	for _, name := range p.names {
		p.must(gofsd.Eventually(patience, func() error {
			if text, _ := os.ReadFile(p.log); len(p.rounds(name, now)) < 3 {
				return fmt.Errorf("%s is stuck:\n%s", name, text[max(0, len(text)-2000):])
			}
			return nil
		}))
		all := p.rounds(name, time.Time{})
		if i := slices.IndexFunc(all, hasFailed); i >= 0 {
			p.Fatalf("%s has got %s at %v", name, all[i].failed, all[i].at)
		}
	}
}

// shutDown stops a server of gofs as systemd does, and switches it off.
func (r *rig) shutDown(host string) {
	r.Helper()
	stopBricks, err := filepath.Abs("../../dist/stop-bricks")
	r.must(err)
	r.await(host, "gofs peer maintenance "+host+" check")
	r.on(host, "pid=$(pids '^[^ ]*gofs daemon'); kill $pid; tail -s 0.1 --pid=$pid -f /dev/null; "+stopBricks)
	r.do("crash", host)
}

// TestRollingReboots adopts a pool under a virtual machine, and then reboots each server twice.
func TestRollingReboots(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "replica 3", "s1")
	old := r.startPrograms("s1", "vol", "qemu", "plain")
	if out := r.on("s1", adopt+" --check"); !regexp.MustCompile(`crash.* on c1(?s:.*)gofs-gateway`).MatchString(out) {
		t.Errorf("the check does not name the clients that a crash would interrupt:\n%s", out)
	}
	r.on("s1", adopt)
	holders := r.startPrograms("s1", "vol", "flock", "ranges", "fcntl", "deleted")
	r.on("c1", `mkdir /run/rival; gofs mount s1,s2,s3:/vol /run/rival
		setsid bash -c 'cd /run/rival; while sleep 0.1; do for f in ranges fcntl; do
			python3 -Sc "import fcntl; fcntl.lockf(open(\"$f\", \"a\"), fcntl.LOCK_EX | fcntl.LOCK_NB, 1)" && echo free $f
			done; flock -n flock echo free flock; done' &>/run/rival.log </dev/null &`)
	for _, host := range []string{"s1", "s2", "s3", "s3", "s1", "s2"} {
		r.shutDown(host)
		old.goOn()
		holders.goOn()
		r.reboot(host)
	}
	r.await("s2", "gofs peer maintenance s2 check")
	old.goOn()
	holders.goOn()
	r.on("c1", "grep -q BlockingIOError /run/rival.log; ! grep ^free /run/rival.log")
}

// A running guest moves to its machine's gateway and back, which must not pass for a crash after a power failure.
func TestLocalGateway(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "replica 3", "s1")
	r.on("s1", adopt)
	r.do("crash", "s3")
	r.reboot("s3")
	r.await("s1", "gofs volume status vol | grep -c '^Brick.* Y ' | grep 3")
	r.on("c1", "setsid gofs gateway --servers s1,s2,s3 vol &>/var/log/gateway.log </dev/null &")
	guest := r.startPrograms("s1", "vol", "qemu")
	r.await("c1", "qemu-img info gluster://127.0.0.1/vol/qemu")
	const isLocal = "ss -Htp dst 127.0.0.1:24007 | grep qemu-io"
	r.on("s1", "gofs volume set vol local-gateways 10.97.0.4")
	r.await("c1", isLocal)
	guest.goOn()
	r.on("s1", "gofs volume reset vol local-gateways")
	r.await("c1", "! "+isLocal)
	guest.goOn()
}

// A guest on a server may name glusterd's socket instead of a host. It runs through an adoption, and others start.
func TestUnixSocket(t *testing.T) {
	r := newRig(t)
	tier.Needs(t, "qemu-io")
	r.volume("vol", "replica 3", "s1")
	const qemu = `qemu-io -f raw "gluster+unix:///vol/disk?socket=/var/run/glusterd.socket"`
	r.on("c1", "truncate -s 1M /mnt/vol/disk")
	r.on("s2", `setsid bash -c 'until test -e /run/stop; do echo write -P 7 0 4k; echo flush; sleep 0.2; done |
		`+qemu+`; echo status $?' &>/run/guest.log </dev/null &`)
	r.await("s2", "grep wrote /run/guest.log")
	r.on("s1", adopt)
	r.on("s2", qemu+" -c 'read -P 7 0 4k' -c 'write -P 8 0 4k'")
	r.await("s2", qemu+" -c 'read -P 7 0 4k'")
	r.on("s2", "touch /run/stop")
	r.await("s2", "grep 'status 0' /run/guest.log")
	r.await("s1", undo+" --check")
	r.on("s1", undo)
	r.on("s2", qemu+" -c 'read -P 7 0 4k'")
}

// A mount moves down its list of volfile servers whenever it loses one, and each move between the systems costs it one.
func TestMountOutlastsItsList(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "replica 3", "s2")
	for _, command := range []string{adopt, undo, adopt} {
		r.await("s1", command+" --check")
		r.on("s1", command)
		r.await("c1", "ls /mnt/vol")
	}
	for _, host := range []string{"s1", "s2", "s3"} {
		r.await(host, "gofs peer maintenance "+host+" check")
		r.do("crash", host)
		r.await("c1", "echo "+host+" >/mnt/vol/file")
		r.reboot(host)
	}
}

// A client moves a lock by asking its old bricks, at its next call. No server can bring that call about, so the bricks
// of both systems would have to serve side by side for as long as a client is idle.
func TestLocksCannotBeCarriedOver(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "replica 3", "s1")
	r.on("c1", `mkfifo /run/go; setsid bash -c 'exec 3>/mnt/vol/f; flock 3; touch /run/locked; read </run/go
		echo >&3; echo status $?' &>/run/holder.log </dev/null &`)
	r.await("c1", "test -e /run/locked")
	r.on("s1", adopt+" --force")
	r.on("c1", "grep -q 'switched to graph 0' /var/log/glusterfs/mnt-vol.log; ! grep 'switched to graph [1-9]' $_")
	r.on("c1", "echo >/run/go")
	r.await("c1", "grep 'status 1' /run/holder.log; grep 'getting lockinfo failed' /var/log/glusterfs/mnt-vol.log")
}

// With parallel-readdir, GlusterFS would take a linkto file of gofs for a second entry.
func TestRenamedFilesAreListedOnce(t *testing.T) {
	r := newRig(t)
	r.volume("vol", "", "s1", "performance.readdir-ahead on", "performance.parallel-readdir on")
	r.on("s1", adopt)
	r.on("c1", "cd /mnt/vol; for i in $(seq 30); do echo >old$i; mv old$i new$i; done")
	r.await("s1", undo+" --check")
	r.on("s1", undo)
	r.on("c1", "mkdir /run/m; mount -t glusterfs s1:/vol /run/m")
	r.same("the number of names", "30\n30\n", r.on("c1", "ls /run/m | wc -l; cat /run/m/* | wc -l"))
}

// outcome describes what a program has seen since a fault, in the words of docs/manual/gluster-clients.md.
func (p *programs) outcome(name string, since time.Time) (word, detail string) {
	rounds := p.rounds(name, since)
	var errors []string
	var pause time.Duration
	last := since
	for _, r := range rounds {
		if r.failed == "" {
			pause, last = max(pause, r.at.Sub(last)), r.at
		} else if !slices.Contains(errors, r.failed) {
			errors = append(errors, r.failed)
		}
	}
	switch detail = fmt.Sprintf("%.0f s %v", pause.Seconds(), errors); {
	case time.Since(last) > 20*time.Second:
		return "Fails", fmt.Sprint(errors)
	case errors == nil:
		return "Pauses", detail
	}
	return "Errors", detail
}

// TestPowerLoss observes the table in docs/manual/gluster-clients.md. Each column has a volume, and the server that
// loses power is the one at which all clients fetch their volfiles.
func TestPowerLoss(t *testing.T) {
	text, err := os.ReadFile("../../docs/manual/gluster-clients.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]string{"plain": "A mount", "flock": "A mount's file with a `flock`", "api": "libgfapi",
		"fcntl": "libgfapi's file with an `fcntl` lock", "qemu": "`qemu-io`"}
	names := []string{"plain", "flock", "api", "fcntl", "qemu"}
	observe := func(r *rig, host string, firstColumn int, columns ...*programs) {
		r.on(host, "ip link set eth0 down")
		since := time.Now()
		r.do("crash", host)
		time.Sleep(2 * time.Minute) // GlusterFS takes up to twice its ping-timeout of 42 s
		for _, name := range names {
			_, row, _ := strings.Cut(string(text), "\n| "+rows[name]+" |")
			cells := strings.SplitN(row, "|", 5)
			for i, p := range columns {
				word, detail := p.outcome(name, since)
				r.Logf("%s on %s: %s %s", name, p.volume, word, detail)
				if len(cells) < 5 || !strings.Contains(cells[firstColumn+i], word) {
					r.Errorf("the table does not say %q for %s on %s", word, rows[name], p.volume)
				}
			}
		}
	}
	t.Run("GlusterFS", func(t *testing.T) {
		r := newRig(t)
		r.volume("vol", "replica 3", "s1")
		observe(r, "s1", 0, r.startPrograms("s1", "vol", names...))
	})
	t.Run("gofs", func(t *testing.T) {
		r := newRig(t)
		volumes := []string{"server", "floating", "local"}
		for _, v := range volumes {
			r.volume(v, "replica 3", "s1")
		}
		r.on("c1", "umount /mnt/*")
		r.on("s1", adopt+"; gofs address add 10.97.0.50/24; gofs volume set local local-gateways 10.97.0.4")
		r.await("s1", "gofs address list | grep served")
		host := regexp.MustCompile(`served +(s\d)`).FindStringSubmatch(r.on("s1", "gofs address list"))[1]
		r.on("c1", "setsid gofs gateway --servers s1,s2,s3 local &>/var/log/gateway.log </dev/null &")
		r.await("c1", "mount -t glusterfs localhost:/local /mnt/local; mountpoint /mnt/local")
		r.await("c1", "mount -t glusterfs 10.97.0.50:/floating /mnt/floating; mountpoint /mnt/floating")
		r.on("c1", "mount -t glusterfs "+host+":/server /mnt/server")
		observe(r, host, 1, r.startPrograms(host, "server", names...),
			r.startPrograms("10.97.0.50", "floating", names...), r.startPrograms(host, "local", names...))
	})
}
