package pool

import (
	"errors"
	"slices"
)

// The promise test's servers that lose their system disks, and come back through gofs pool import.

// reinstalls returns how many servers the episode installs anew.
func (e episode) reinstalls() int {
	return len(slices.DeleteFunc(slices.Clone(e.faults), func(f fault) bool { return f.name != "system-disk" }))
}

// checkImports refuses a plan that needs more than an import, or what an isolated server cannot do: see a disk that is
// mounted while it runs, or run another build.
func (p plan) checkImports() error {
	if !p.causes("system-disk") {
		return nil
	}
	if p.hasTraits() || slices.ContainsFunc([]string{"dead-disk", "lost-disk", "upgrade"}, p.causes) ||
		p.has("sd-cards") {
		return errors.New("system-disk excludes dead-disk, lost-disk, upgrade, sd-cards, and other clocks or kernels")
	}
	for _, e := range p.episodes {
		if n := e.reinstalls(); n == 2 || n == 1 && e.outages() > 1 {
			return errors.New("system-disk has to hit all servers, or one while the others are well")
		}
	}
	return nil
}

// backup is where the administrator keeps what gofs pool backup has written.
func (t *trial) backup() string { return t.nodes[0].Path("backup") }

// loseSystemDisk cuts a server's power, and installs it anew. When the episode's last such server is back, the
// administrator does what the guide says.
func (t *trial) loseSystemDisk(i int) func() {
	n := t.nodes[i]
	boot := t.cutPower(i)
	n.eraseSystemDisk()
	return func() {
		boot()
		if t.reinstalled++; t.reinstalled < t.episode.reinstalls() {
			return
		}
		if t.reinstalled == 1 {
			n.Do("peer accept")
			t.note("%s", t.healthy().Do("pool import server %s", n.Addr))
		} else {
			t.probeAll()
			t.note("%s", t.nodes[0].Do("pool import"))
			t.note("%s", t.nodes[0].Do("pool restore %s", t.backup()))
		}
		t.reinstalled = 0
	}
}
