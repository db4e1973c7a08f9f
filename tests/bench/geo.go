package main

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/gofs/gofs/tests/delay"

	"github.com/gofs/gofs/protocol/mgmt"
)

// geoSteps measure the figures in docs/reference/benchmarks.md. Both volumes have one brick and are in the same pool,
// since GlusterFS would send everything three times from three replicas on one node.
func geoSteps(n sizes) []volumeStep {
	steps := []volumeStep{
		{"geo: first copy of 10,000 files", onMirror(false, firstCopy(0))},
		{"geo: first copy, 50 ms away", onMirror(true, firstCopy(50*time.Millisecond))},
		{"geo: lag", onMirror(false, (*mirror).lag)},
		{"geo: 1 GiB image", onMirror(false, (*mirror).image)},
	}
	for _, files := range []int{1000, 5 * n.names} {
		steps = append(steps,
			volumeStep{fmt.Sprintf("geo: idle with %d files", files), onMirror(true, idleRounds(files))})
	}
	return steps
}

// A mirror is volume g, with a session to volume h that has not been started.
type mirror struct {
	*grown
	row  func(string, float64, string)
	peak float64 // MiB resident of gofs's largest worker
}

const mirrorBrick = work + "/b1/mirror"

func onMirror(onlyGofs bool, measure func(*mirror) error) func(replicated, func(string, float64, string)) error {
	return func(s replicated, row func(string, float64, string)) error {
		if s.name() == "gluster" && !onlyGofs {
			sshd, err := startSSH(s)
			defer sshd.stop()
			if err != nil {
				return err
			}
		} else if s.name() != "gofs" {
			return nil
		}
		g, err := newGrown(s, "", 1)
		defer g.remove()
		m := &mirror{grown: g, row: row}
		defer sh(`%s stop force; %[1]s delete; %[2]s volume geo-replication h delete force; %[2]s volume stop h
			%[2]s snapshot delete volume h; %[2]s volume delete h; rm -rf %[3]s`, m.session(), g.cli(), mirrorBrick)
		if err = cmp.Or(err, sh("%s volume create h %s:%s force && %[1]s volume start h && %[4]s create force",
			g.cli(), address, mirrorBrick, m.session())); err != nil {
			return err
		}
		return measure(m)
	}
}

// startSSH lets root log in to this namespace with new keys, which exist only here.
func startSSH(s replicated) (*server, error) {
	if err := sh(`set -e; mkdir -p /run/sshd /root/.ssh /var/lib/misc; mount -t tmpfs tmpfs /var/lib/misc
		mount -t tmpfs -o mode=700 tmpfs /root/.ssh; cd /root/.ssh; echo StrictHostKeyChecking no >config
		for key in id_ed25519 host; do ssh-keygen -q -t ed25519 -N '' -f $key; done
		%s system:: execute gsec_create
		cat id_ed25519.pub /var/lib/glusterd/geo-replication/common_secret.pem.pub >authorized_keys`,
		s.cli()); err != nil {
		return nil, err
	}
	sshd, err := startServer("sshd.log", "/usr/sbin/sshd", "-D", "-e", "-f", "/dev/null", "-h", "/root/.ssh/host",
		"-o", "Subsystem sftp internal-sftp", "-o", "StrictModes no")
	return sshd, cmp.Or(err, eventually("ssh %s true", address))
}

func (m *mirror) session() string { return m.cli() + " volume geo-replication g " + address + "::h" }

func (m *mirror) isGofs() bool { return m.name() == "gofs" }

func (m *mirror) status() (mgmt.GeoSession, error) {
	var r struct{ Result [1]mgmt.GeoSession }
	out, err := exec.Command("bash", "-c", m.session()+" status --json").Output()
	err = cmp.Or(err, json.Unmarshal(out, &r))
	return r.Result[0], err
}

// arrival returns how long it takes until some files are on the secondary. For GlusterFS they only have to be on its
// brick, with their sizes and mtimes. gofs must also have completed the round. All contents are compared afterwards.
func (m *mirror) arrival(names ...string) (seconds float64, _ error) {
	arrived := func(name string) bool {
		a, errA := os.Stat(m.brick(0, 0) + "/" + name)
		b, errB := os.Stat(mirrorBrick + "/" + name)
		return errA == nil && errB == nil && a.Size() == b.Size() && a.ModTime().Sub(b.ModTime()).Abs() < 2*time.Second
	}
	for began := time.Now(); time.Since(began) < 20*time.Minute; time.Sleep(100 * time.Millisecond) {
		for _, pid := range pidsOf(m.commands()) {
			if line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); bytes.Contains(line, []byte("georep")) {
				m.peak = max(m.peak, peakMemory(pid))
			}
		}
		for len(names) > 0 && arrived(names[0]) {
			names = names[1:]
		}
		if len(names) == 0 && (!m.isGofs() ||
			sh("%s volume geo-replication h status | grep 'part of'", m.cli()) != nil) {
			return time.Since(began).Seconds(), eventually("diff -r -x '.glusterfs*' %s %s", m.brick(0, 0), mirrorBrick)
		}
	}
	return 0, fmt.Errorf("%d files have not arrived", len(names))
}

func (m *mirror) start(names ...string) (seconds float64, _ error) {
	if err := sh("sync -f %s && sleep 2 && %s start", m.dir(), m.session()); err != nil {
		return 0, err
	}
	return m.arrival(names...)
}

// fill creates files with random contents.
func (m *mirror) fill(files, size int) (names []string, err error) {
	for data := make([]byte, size); len(names) < files && err == nil; {
		i := len(names)
		if names = append(names, fmt.Sprintf("%d/%d", i/100, i)); i%100 == 0 {
			err = os.Mkdir(fmt.Sprint(m.dir(), "/", i/100), 0o755)
		}
		rand.Read(data)
		err = cmp.Or(err, os.WriteFile(m.dir()+"/"+names[i], data, 0o644))
	}
	return names, err
}

func firstCopy(roundTrip time.Duration) func(*mirror) error {
	return func(m *mirror) error {
		names, err := m.fill(10000, 4096)
		if err != nil {
			return err
		} else if roundTrip > 0 {
			stop, err := m.lengthenLink(roundTrip / 2)
			defer stop()
			if err != nil {
				return err
			}
		}
		took, err := m.start(names...)
		m.row("", float64(len(names))/took, "files/s")
		return err
	}
}

// lengthenLink sends the session through a proxy that delays each direction. TCP's own windows do not see that delay.
func (m *mirror) lengthenLink(oneWay time.Duration) (stop func(), _ error) {
	l, err := net.Listen("tcp", address+":0")
	if err != nil {
		return func() {}, err
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			time.Sleep(2 * oneWay) // the handshake
			if far, err := net.Dial("tcp", address+":24007"); err == nil {
				wg.Go(func() { delay.Carry(near, far, delay.Always(oneWay)); far.Close() })
				wg.Go(func() { delay.Carry(far, near, delay.Always(oneWay)); near.Close() })
			}
		}
	})
	return func() { sh("%s stop", m.session()); l.Close(); wg.Wait() },
		sh("%s config addresses %s", m.session(), l.Addr())
}

// lag writes a file as soon as the last one has arrived, which is about the worst moment.
func (m *mirror) lag() error {
	names, err := m.fill(1, 4096)
	_, failed := m.start(names...)
	var longest float64
	for i := 0; i < 3 && cmp.Or(err, failed) == nil; i++ {
		var took float64
		err = shell(m.dir(), fmt.Sprintf("date >probe%d", i))
		took, failed = m.arrival(fmt.Sprint("probe", i))
		longest = max(longest, took)
	}
	m.row("longest", longest, "s")
	return cmp.Or(err, failed)
}

func (m *mirror) image() error {
	err := shell(m.dir(), "dd if=/dev/urandom of=image bs=1M count=1024")
	took, failed := m.start("image")
	if err = cmp.Or(err, failed); err != nil {
		return err
	}
	m.row("first copy", 1024/took, "MiB/s")
	time.Sleep(settling)
	before, _ := m.status() // GlusterFS does not count
	err = shell(m.dir(), "dd if=/dev/urandom of=image bs=4k count=1 seek=99999 conv=notrunc,fsync")
	took, failed = m.arrival("image")
	if m.row("4 KiB changed", took, "s"); m.isGofs() {
		time.Sleep(settling)
		after, unknown := m.status()
		m.row("4 KiB changed, sent", float64(after.Sent-before.Sent)/1024, "KiB")
		m.row("largest worker", m.peak, "MiB")
		err = cmp.Or(err, unknown)
	}
	return cmp.Or(err, failed)
}

func idleRounds(files int) func(*mirror) error {
	return func(m *mirror) error {
		names, err := m.fill(files, 0)
		_, failed := m.start(names...)
		err = cmp.Or(err, failed, sh("%s config sync-interval 1", m.session()))
		var took []float64
		for len(took) < 9 && err == nil {
			time.Sleep(time.Second)
			var st mgmt.GeoSession
			st, err = m.status()
			took = append(took, st.Progress.LastTook.Seconds()*1000)
		}
		m.row("round", median(took), "ms")
		m.row("largest worker", m.peak, "MiB")
		return err
	}
}
