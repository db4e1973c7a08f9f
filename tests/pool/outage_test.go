package pool

import (
	"bytes"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"
)

// TestOutageLosesNothingClosed: a program writes files while its machine's link is down for longer than the ping
// timeout. Every file that it closed without an error is whole, on both data bricks.
func TestOutageLosesNothingClosed(t *testing.T) {
	t.Parallel()
	p := newPool(t, 3)
	p.probeAll()
	p.create("vol")
	p.nodes[0].must("volume", "set", "vol", "cluster.heal-timeout", "5")
	p.mount("vol")
	p.sh("mkdir %s/d", p.mnt)
	data := bytes.Repeat([]byte("data"), 1000)
	var closed []string
	attempts := 0
	write := func(n int) {
		for end := time.Now().Add(time.Minute); len(closed) < n; time.Sleep(20 * time.Millisecond) {
			attempts++
			name := fmt.Sprint("d/f", attempts)
			if err := os.WriteFile(p.mnt+"/"+name, data, 0o644); err == nil {
				closed = append(closed, name)
			} else if time.Now().After(end) {
				t.Errorf("the mount does not recover: %v", err)
				return
			}
		}
	}
	write(120) // long enough to be granted a delegation
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() { write(160) })
	p.sh("ip -n %s-sw link set v100 down && sleep 12 && ip -n %[1]s-sw link set v100 up", p.name)
	writer.Wait()
	for _, name := range closed {
		if got, err := os.ReadFile(p.mnt + "/" + name); !bytes.Equal(got, data) {
			t.Fatalf("%s was closed without an error, and has %d bytes: %v", name, len(got), err)
		}
		p.nodes[0].getsCopy(name, string(data))
		p.nodes[1].getsCopy(name, string(data))
	}
}
