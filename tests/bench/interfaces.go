package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"strings"
	"time"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/tests/nfsclient"
)

// The rows "interfaces" of make bench-all are the workloads of storage.go through each way into one volume. sqlite
// needs a mount, and gofs fs can only copy files.

const (
	interfaceRows = "interfaces, "
	mountRows     = interfaceRows + "mount: "
	treeByCp      = mountRows + "cp -r"
	treeByRsync   = mountRows + "rsync -a"
)

// A way is an interface. use calls measure while it is connected. The directory that steps are given is on a mount of
// the same volume, through which they are prepared and checked.
type way struct {
	name string
	use  func(g *grown, measure func(...step) error) error
}

func ways(scale float64) []way {
	o, mib, period := localOriginals, scaled(imageMiB, scale), time.Duration(scale*float64(2*atLeast))
	all := func(via access) []step {
		s := o.storage(via, mib, period)
		return []step{s.overwrites, s.maildir, s.scattered, s.read, s.write}
	}
	sqlite := sqliteCommits(scaled(10*transactions, scale))
	return []way{
		{"mount", func(_ *grown, measure func(...step) error) error {
			cp, rsync := copyWith("cp -r", o.project(), scale), copyWith("rsync -a", o.project(), scale)
			return measure(append(all(throughMount), sqlite, cp, rsync)...)
		}},
		{"NFS", func(g *grown, measure func(...step) error) error {
			return withNFSClient(g, func(c *nfsclient.Client) error {
				return measure(all(func(dir string) store { return nfsStore{c, g.nameOf(dir)} })...)
			})
		}},
		{"library", func(g *grown, measure func(...step) error) error {
			v, err := gofs.Dial(context.Background(), "gofs://"+address+"/g", nil)
			if err != nil {
				return err
			}
			err = measure(all(func(dir string) store { return libraryStore{v, g.nameOf(dir)} })...)
			return cmp.Or(err, v.Close())
		}},
		{"gofs fs", func(g *grown, measure func(...step) error) error {
			s, bin := o.storage(throughMount, mib, period), g.replicated.(*gofsSystem).bin
			url := func(dir string) string { return fmt.Sprintf("gofs://%s/g/%s/image", address, g.nameOf(dir)) }
			s.read.run = counted(mib, func(dir string) error { return sh("%s fs cat %s >/dev/null", bin, url(dir)) })
			s.write.run = counted(mib, func(dir string) error { return sh("%s fs cp %s %s", bin, o.image(), url(dir)) })
			return measure(s.read, s.write)
		}},
		{"gateway", func(g *grown, measure func(...step) error) error {
			top := work + "/gateway"
			if err := cmp.Or(sh("mkdir -p %s; %s volume set g gluster-clients on auth.allow '*'", top, g.cli()),
				(&gluster{}).mount("g", top)); err != nil {
				return err
			}
			defer sh("umount %s", top)
			inDB := sqlite
			inDB.run = func(dir string) (float64, error) { return sqlite.run(path.Join(top, g.nameOf(dir))) }
			return measure(append(all(func(dir string) store { return directory(path.Join(top, g.nameOf(dir))) }),
				inDB)...)
		}},
	}
}

// nameOf returns the name that a directory on the volume's first mount has in the volume.
func (g *grown) nameOf(dir string) string { return strings.TrimPrefix(dir, g.dir()+"/") }

// copyWith copies a tree ten times with a command like cp.
func copyWith(command string, t tree, scale float64) step {
	const times = 10
	return step{name: command, unit: "files/s", writes: true,
		run: counted(times*scaled(projectFiles, scale),
			script("for i in $(seq -f %%04g 0 %d); do %s %s/ tree$i; done", times-1, command, t)),
		check: func(dir string) error { return t.checkCopies(dir, times) }}
}

// measureInterfaces adds the wanted rows.
func measureInterfaces(s *gofsSystem, d *disks, o options, wanted func(string) bool, res *results) error {
	for _, w := range ways(o.scale) {
		if !wanted(interfaceRows + w.name) {
			continue
		}
		if err := w.measure(s, d, o, res); err != nil {
			return fmt.Errorf("%s%s: %w", interfaceRows, w.name, err)
		}
	}
	return nil
}

// measure times the way's steps on a new volume.
func (w way) measure(s *gofsSystem, d *disks, o options, res *results) error {
	g, err := newGrown(s, copies, 1)
	defer g.remove()
	if err == nil && !exists(localOriginals.image()) {
		err = localOriginals.write(o.scale)
	}
	if err != nil {
		return err
	}
	return w.use(g, func(steps ...step) error {
		for i, st := range steps {
			dir := fmt.Sprintf("%s/row%d", g.dir(), i)
			st.name = interfaceRows + w.name + ": " + st.name
			err := cmp.Or(os.Mkdir(dir, 0o755), st.prepare.in(dir), eventually("umount %s", g.dir()),
				g.mount("g", g.dir()), d.dropCaches())
			if err == nil {
				_, err = measure(g, st, []string{dir}, o.profile, res)
			}
			if err = cmp.Or(err, st.check.in(dir)); err != nil {
				return fmt.Errorf("%s: %w", st.name, err)
			}
		}
		return nil
	})
}

func withNFSClient(g *grown, use func(*nfsclient.Client) error) error {
	server, err := exportWithNFS(g.replicated)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	c, err := server.mount(ctx, 1)
	if err != nil {
		return err
	}
	defer c.Close()
	return use(c)
}

type nfsStore struct {
	client *nfsclient.Client
	dir    string
}

func (s nfsStore) rename(from, to string) error { return s.client.Rename(s.dir+"/"+from, s.dir+"/"+to) }

func (s nfsStore) open(name string, flags int) (handle, error) {
	return s.client.Open(s.dir+"/"+name, flags&os.O_CREATE)
}

type libraryStore struct {
	volume *gofs.Volume
	dir    string
}

func (s libraryStore) rename(from, to string) error {
	return s.volume.Rename(s.dir+"/"+from, s.dir+"/"+to)
}

func (s libraryStore) open(name string, flags int) (handle, error) {
	return s.volume.OpenFile(s.dir+"/"+name, flags, 0o644)
}
