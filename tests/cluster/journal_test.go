package cluster

import (
	"bytes"
	"errors"
	"os"
	"syscall"
	"testing"
	"time"
)

// A rename reaches one brick, and then the mount and all three bricks are killed. Their next processes read the
// journals, and the first access completes the rename on the other two, without any healing.
func TestInterruptedRenameSurvivesRestarts(t *testing.T) {
	t.Parallel()
	c := start(t, replica3)
	c.Must("volume", "set", "v", "cluster.post-op-delay-secs", "60") // the rename needs no new locks
	c.Must("volume", "set", "v", "cluster.read-subvolume-index", "0")
	m := c.mount("")
	c.Sh("cd %s && mkdir a b && echo text >b/y && mv b/y a/x && sync -f . && ls -l a b", m.dir)
	others, renamed := []int{c.pid(1), c.pid(2)}, make(chan error)
	signal := func(s syscall.Signal) {
		for _, pid := range others {
			syscall.Kill(pid, s)
		}
	}
	// The rename gets past its lookups only while one brick answers for all, so this may take several attempts.
	c.WaitFor(2*time.Minute, func() error {
		c.Sh("cd %s && for i in 1 2 3 4 5; do ls -l a b; sleep 0.1; done", m.dir)
		signal(syscall.SIGSTOP)
		go func() { renamed <- syscall.Rename(m.path("a/x"), m.path("b/y")) }()
		time.Sleep(time.Second)
		err := syscall.Access(c.bricks[0]+"/b/y", 0)
		if err != nil {
			signal(syscall.SIGCONT)
			<-renamed
			c.Sh("cd %s && mv b/y a/x && sync -f .", m.dir)
		}
		return err
	})
	c.freezeHealer() // or it may complete the rename before any access does
	m.kill()
	<-renamed
	c.hold(0, 1, 2)()
	c.waitOnline()
	c.Sh("test -e %s/a/x && test -e %s/a/x", c.bricks[1], c.bricks[2])

	// A mount begins with any quorum, and the two bricks that lack the rename would rightly abort it.
	m = c.mount("")
	c.WaitFor(time.Minute, func() error {
		log, _ := os.ReadFile(c.Dir + "/log/m1.log")
		if bytes.Count(log, []byte(`"connected to the brick"`)) < 3 {
			return errors.New("the mount lacks a brick")
		}
		return nil
	})
	if text, err := os.ReadFile(m.path("b/y")); string(text) != "text\n" {
		t.Errorf("the new name has %q, %v", text, err)
	}
	for _, b := range c.bricks {
		c.WaitFor(time.Minute, func() error {
			return errors.Join(os.Chmod(m.path("b"), 0o755), syscall.Access(b+"/b/y", 0))
		})
		c.Sh("cd %s && test -e b/y && ! test -e a/x", b)
	}
}
