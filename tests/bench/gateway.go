package main

import (
	"fmt"

	"golang.org/x/sync/errgroup"
)

// gatewayMemory measures the most that a gateway needs while 50 of GlusterFS's mounts use large and small files.
func gatewayMemory(s replicated, row func(string, float64, string)) error {
	if s.name() != "gateway" {
		return nil
	}
	g, err := newGrown(s, copies, 1)
	defer g.remove()
	if err != nil {
		return err
	}
	dirs, err := g.mounts(50)
	if err != nil {
		return err
	}
	var clients errgroup.Group
	for i, dir := range dirs {
		clients.Go(func() error {
			return shell(dir, fmt.Sprintf(`mkdir d%d && cd d%[1]d && dd if=/dev/zero of=large bs=1M count=8 conv=fsync &&
				head -c 800K large | split -b 4K && cat * >/dev/null && ls -lR .. >/dev/null`, i))
		})
	}
	err = clients.Wait()
	row("", peakMemory(pidWith(g, []string{"gateway"})), "MiB")
	return err
}
