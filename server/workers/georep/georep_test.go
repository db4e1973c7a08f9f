package georep

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func emptyVolume() volume { return volume{must(mem.New(xlator.Env{}, nil, nil))} }

// A state is everything about a volume that has to be replicated.
type state struct {
	names  map[fop.Link]fop.GFID
	inodes map[fop.GFID]string
	dirs   []fop.GFID
}

func (v volume) state(ctx context.Context) state {
	s := state{map[fop.Link]fop.GFID{}, map[fop.GFID]string{}, nil}
	var visit func(a fop.Iatt)
	visit = func(a fop.Iatt) {
		in := must(v.describe(ctx, &a))
		in.Atime = fop.Time{}
		if s.inodes[a.GFID] = fmt.Sprint(in, a.Nlink); a.Type == fop.TypeReg {
			f := must(v.open(ctx, a.GFID, syscall.O_RDONLY))
			defer f.Close()
			s.inodes[a.GFID] += string(must(f.read(ctx, fop.Span{End: in.Size})))
		} else if a.IsDir() {
			s.dirs = append(s.dirs, a.GFID)
			must(0, v.list(ctx, a.GFID, 0, func(page []fop.Dirent) error {
				for _, e := range page {
					s.names[fop.Link{Parent: a.GFID, Name: e.Name}] = e.Iatt.GFID
					visit(e.Iatt)
				}
				return nil
			}))
		}
	}
	visit(must(v.inode(ctx, fop.RootGFID)))
	return s
}

// scramble tries random operations on very few names, so that swaps and inverted directories are common.
func (v volume) scramble(ctx context.Context, r *rand.Rand, n int) {
	dirs := v.state(ctx).dirs
	pick := func() fop.Link { return fop.Link{Parent: dirs[r.IntN(len(dirs))], Name: fmt.Sprint(r.IntN(3))} }
	for range n {
		time.Sleep(time.Second)
		at, to, h, fresh := pick(), pick(), asRoot(), fop.NewGFID()
		switch g := must(v.named(ctx, at)).GFID; r.IntN(12) {
		case 0:
			_, err := v.Mkdir(ctx, &fop.MkdirReq{Req: h, Parent: at.Parent, Name: at.Name, GFID: fresh})
			if err == nil {
				dirs = append(dirs, fresh)
			}
		case 1:
			v.Mknod(ctx, &fop.MknodReq{Req: h, Parent: at.Parent, Name: at.Name, GFID: fresh, Type: fop.TypeReg})
		case 2:
			v.Link(ctx, &fop.LinkReq{Req: h, GFID: g, Parent: to.Parent, Name: to.Name})
		case 3:
			v.Unlink(ctx, &fop.UnlinkReq{Req: h, Parent: at.Parent, Name: at.Name})
			v.Rmdir(ctx, &fop.RmdirReq{Req: h, Parent: at.Parent, Name: at.Name})
		case 4, 5:
			if f, err := v.open(ctx, g, syscall.O_RDWR); err == nil {
				v.Truncate(ctx, &fop.TruncateReq{Req: h, GFID: g, Size: r.Uint64N(small)})
				f.write(ctx, r.Int64N(3*small), fresh[:])
				f.Close()
			}
		case 6:
			v.Setxattr(ctx, &fop.SetxattrReq{Req: h, GFID: g, Xattrs: []fop.Xattr{{Name: "user." + to.Name}}})
			v.Removexattr(ctx, &fop.RemovexattrReq{Req: h, GFID: g, Names: []string{"user." + at.Name}})
		case 7:
			v.Setattr(ctx, &fop.SetattrReq{Req: h, GFID: g, Valid: fop.SetMode | fop.SetUID, Mode: r.Uint32N(0o7777),
				UID: r.Uint32N(3)})
		default:
			v.Rename(ctx, &fop.RenameReq{Req: h, OldParent: at.Parent, OldName: at.Name, NewParent: to.Parent,
				NewName: to.Name, Flags: r.Uint32N(3)})
		}
	}
}

// delta answers as a daemon would, with no more than what really differs.
func delta(old, now state) mgmt.Routes {
	routes, names := mgmt.Routes{}, map[fop.GFID][]string{}
	for _, at := range slices.AppendSeq(slices.Collect(maps.Keys(old.names)), maps.Keys(now.names)) {
		if old.names[at] != now.names[at] && !slices.Contains(names[at.Parent], at.Name) {
			names[at.Parent] = append(names[at.Parent], at.Name)
		}
	}
	var page geo.Page
	for g, text := range now.inodes {
		if text != old.inodes[g] {
			page.Changes = append(page.Changes, geo.Change{GFID: g, Ranges: everything()})
		}
	}
	all := func(context.Context, *snap.Query) (geo.Page, error) { return page, nil }
	geo.Directories.Answer(routes, all)
	geo.Inodes.Answer(routes, all)
	geo.Names.Answer(routes, func(_ context.Context, q *snap.Query) ([]string, error) {
		if q.After != "" {
			return nil, nil
		}
		return names[q.Inode], nil
	})
	return routes
}

// A mortal volume fails after some lookups, with which most steps of a receiver begin.
type mortal struct {
	xlator.Xlator
	left atomic.Int64
}

func (m *mortal) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	if m.left.Add(-1) < 0 {
		return nil, syscall.ENOSPC
	}
	return m.Xlator.Lookup(ctx, q)
}

// attempt runs a sender and a receiver.
func attempt(ctx context.Context, t geo.Task, from, to xlator.Xlator, routes mgmt.Routes) (geo.Progress, error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	near, far := net.Pipe()
	asks, answers := net.Pipe()
	daemon := mgmt.NewMember(asks)
	defer daemon.Close()
	wg.Go(func() { mgmt.Serve(ctx, answers, routes, mgmt.Root, nil) })
	wg.Go(func() {
		top := recovery.NewTranslator(keptOpen{to}, Recovery())
		defer top.Close()
		receive(ctx, &t, top, far)
	})
	s := newSender(&t, from, daemon)
	err := s.run(ctx, near)
	return s.report(), err
}

// keptOpen is a volume that outlasts the translators above it.
type keptOpen struct{ xlator.Xlator }

func (keptOpen) Close() error { return nil }

// troubled returns a volume whose requests follow a rule.
func troubled(v xlator.Xlator, rule faults.Rule) xlator.Xlator {
	x := must(faults.New(xlator.Env{}, nil, []xlator.Xlator{v})).(*faults.Faults)
	x.SetRule(rule)
	return x
}

// One attempt is enough although the secondary loses requests and replies all the time.
func TestRoundOutlastsOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, from, to := t.Context(), emptyVolume(), emptyVolume()
		from.scramble(ctx, rand.New(rand.NewPCG(0, 1)), 150)
		var requests atomic.Int64
		flaky := troubled(to, func(fop.Fop, any) (a faults.Action) {
			if n := requests.Add(1); n%13 == 0 {
				a.Err, a.After = syscall.ENOTCONN, n%2 == 0
			}
			return a
		})
		must(attempt(ctx, geo.Task{Mode: geo.SendAll, Ticket: geo.Ticket{Epoch: 1}}, from, flaky, nil))
		if !maps.Equal(from.state(ctx).inodes, to.state(ctx).inodes) {
			t.Error("the secondary differs")
		}
	})
}

// A loss is reported to one sync only. If that is a bookmark's, the round must fail all the same.
func TestFailedSyncIsNotRetried(t *testing.T) {
	errno := syscall.EIO
	r := receiver{volume: volume{troubled(emptyVolume(), func(fop.Fop, any) (a faults.Action) {
		a.Err, errno = errno, 0
		return a
	})}}
	if first, second := r.sync(t.Context()), r.sync(t.Context()); first == nil || second == nil {
		t.Errorf("the syncs returned %v and %v, want two errors", first, second)
	}
}

func TestInterruptedRounds(t *testing.T) {
	for range tier.Size(3, 100) {
		synctest.Test(t, func(t *testing.T) {
			ctx, r := t.Context(), rand.New(rand.NewPCG(0, rand.Uint64()))
			from, to := emptyVolume(), emptyVolume()
			for round := range 6 {
				task, old := geo.Task{Mode: geo.SendChanges, Ticket: geo.Ticket{Epoch: 1}}, from.state(ctx)
				if from.scramble(ctx, r, 150); round%3 == 0 {
					task.Mode = geo.SendAll
					to.scramble(ctx, r, r.IntN(2)*150)
				}
				want, dying := from.state(ctx), &mortal{Xlator: to}
				for life := r.Int64N(40) + 1; ; life *= 3 {
					dying.left.Store(life)
					if _, err := attempt(ctx, task, from, dying, delta(old, want)); err == nil {
						break
					} else if task.Resumed = true; dying.left.Load() >= 0 {
						t.Fatalf("round %d: %v", round, err)
					}
				}
				if got := to.state(ctx); !maps.Equal(got.names, want.names) || !maps.Equal(got.inodes, want.inodes) {
					found, err := attempt(ctx, geo.Task{Mode: geo.Verify}, from, to, nil)
					t.Fatalf("round %d differs: %q, %v", round, found.Examples, err)
				}
			}
		})
	}
}

// A slowDisk takes a second for each write, and is full after some of them.
type slowDisk struct {
	xlator.Xlator
	left int
}

type slowFile struct {
	xlator.File
	disk *slowDisk
}

func (d *slowDisk) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r := must(d.Xlator.Open(ctx, q))
	r.File = slowFile{r.File, d}
	return r, nil
}

func (f slowFile) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	if f.disk.left--; f.disk.left < 0 {
		return nil, syscall.ENOSPC
	}
	time.Sleep(time.Second)
	return f.File.Writev(ctx, q)
}

func TestResumesAtBookmark(t *testing.T) {
	tier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, from, to := t.Context(), emptyVolume(), emptyVolume()
		must(from.Mknod(ctx, &fop.MknodReq{Req: asRoot(), Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(),
			Type: fop.TypeReg, Copy: &fop.Copy{Content: bytes.Repeat([]byte{1}, 50<<20)}}))
		task := geo.Task{Mode: geo.SendAll, Ticket: geo.Ticket{Epoch: 1}, Resumed: true}
		if _, err := attempt(ctx, task, from, &slowDisk{to, 48}, nil); !strings.Contains(fmt.Sprint(err),
			`"/f": on the secondary: the volume is full`) {
			t.Fatal(err)
		}
		if p := must(attempt(ctx, task, from, to, nil)); p.Bytes > 10<<20 {
			t.Errorf("the second attempt read %d bytes", p.Bytes)
		}
		if !maps.Equal(from.state(ctx).inodes, to.state(ctx).inodes) {
			t.Error("the file differs")
		}
		if task.Round = fop.NewGFID(); must(attempt(ctx, task, from, to, nil)).Bytes != 50<<20 {
			t.Error("another round has believed the bookmark")
		}
	})
}

// A recording is a stream that was written beforehand.
type recording struct {
	io.Reader
	io.Writer
}

func (recording) Close() error { return nil }

func encode(list ...geo.Request) []byte {
	var b bytes.Buffer
	requests := make(chan *geo.Request, len(list))
	for i := range list {
		requests <- &list[i]
	}
	close(requests)
	must(0, geo.WriteAll(&b, requests))
	return b.Bytes()
}

func replay(t *testing.T, token uint64, stream []byte) error {
	return receive(t.Context(), &geo.Task{Ticket: geo.Ticket{Epoch: token}}, emptyVolume(),
		recording{bytes.NewReader(stream), io.Discard})
}

func TestRefusesMalformedStreams(t *testing.T) {
	in, end := geo.Inode{GFID: fop.NewGFID()}, geo.Request{Op: geo.End}
	for name, q := range map[string]geo.Request{
		"operation": {Op: 99},
		"path":      {Op: geo.Bind, Inode: in, At: fop.Link{Parent: fop.RootGFID, Name: "../x"}},
		"trash":     {Op: geo.Park, Inode: in, At: fop.Link{Parent: fop.RootGFID, Name: ".gofs-geo-"}},
		"shard":     {Op: geo.Unlink, Inode: in, At: fop.Link{Parent: fop.ShardDir, Name: "x"}},
		"length":    {Op: geo.Compare, Inode: in, Len: 1 << 40},
		"overflow":  {Op: geo.Punch, Inode: in, Off: 1 << 62, Len: 1 << 62},
		"xattr":     {Op: geo.SetAttrs, Inode: geo.Inode{GFID: in.GFID, Xattrs: []fop.Xattr{{Name: fop.DirtyXattr}}}},
	} {
		if err := replay(t, 1, encode(q, end)); !strings.Contains(fmt.Sprint(err), "is malformed") {
			t.Errorf("%s: %v", name, err)
		}
	}
	good := encode(geo.Request{Op: geo.Purge}, end)
	if replay(t, 1, good) != nil || replay(t, 0, good) == nil || replay(t, 1, good[:len(good)-1]) == nil {
		t.Error("a stream must be accepted only if it is whole, and may change something only with a fencing token")
	}
}

// The input becomes a raw block of a Zstandard frame, so that the fuzzer reaches the messages.
func FuzzReceive(f *testing.F) {
	f.Add(append([]byte{0, 0, 0, 160, 15: byte(geo.Purge)}, make([]byte, 148)...))
	f.Add([]byte{255, 255, 255, 255})
	f.Fuzz(func(t *testing.T, data []byte) {
		n := min(len(data), 1<<12) << 3
		frame := append([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, 0x30, byte(n), byte(n >> 8), 0}, data...)
		_ = cmp.Or(replay(t, 1, frame), replay(t, 1, data))
	})
}

// A smallXattrs volume has bricks like ext4.
type smallXattrs struct{ xlator.Xlator }

func (v smallXattrs) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	if len(q.Xattrs[0].Value) > 4096 {
		return nil, syscall.E2BIG
	}
	return v.Xlator.Setxattr(ctx, q)
}

// An unlistable volume is the snapshot of a file that had more xattrs than can be listed.
type unlistable struct {
	xlator.Xlator
	file fop.GFID
}

func (v unlistable) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if q.GFID == v.file && q.Name == "" {
		return nil, syscall.E2BIG
	}
	return v.Xlator.Getxattr(ctx, q)
}

func TestUnlistedXattrsAreReported(t *testing.T) {
	ctx, from, g := t.Context(), emptyVolume(), fop.NewGFID()
	must(from.Mknod(ctx, &fop.MknodReq{Req: asRoot(), Parent: fop.RootGFID, Name: "f", GFID: g, Type: fop.TypeReg,
		Xattrs: []fop.Xattr{{Name: "user.x"}}}))
	task := geo.Task{Mode: geo.SendAll, Ticket: geo.Ticket{Epoch: 1}}
	got, err := attempt(ctx, task, unlistable{from, g}, emptyVolume(), nil)
	if err != nil || !slices.Equal(got.LeftOut, []string{`"/f" has too many xattrs, so only its ACLs are sent`}) {
		t.Errorf("the round leaves out %q: %v", got.LeftOut, err)
	}
}

func TestOneFileDoesNotStopARound(t *testing.T) {
	ctx, from, to := t.Context(), emptyVolume(), emptyVolume()
	add := func(dir fop.GFID, name string) fop.GFID {
		return must(from.Mknod(ctx, &fop.MknodReq{Req: asRoot(), Parent: dir, Name: name, GFID: fop.NewGFID(),
			Type: fop.TypeReg})).Iatt.GFID
	}
	for round, mode := range []geo.Mode{geo.SendAll, geo.SendChanges} {
		old, n := from.state(ctx), fmt.Sprint(round)
		reserved := must(from.Mkdir(ctx, &fop.MkdirReq{Req: asRoot(), Parent: fop.RootGFID, Name: ".gofs-dht-" + n,
			GFID: fop.NewGFID()})).Iatt.GFID
		add(reserved, "below")
		must(from.Setxattr(ctx, &fop.SetxattrReq{Req: asRoot(), GFID: add(fop.RootGFID, "xattr"+n),
			Xattrs: []fop.Xattr{{Name: "user.large", Value: make([]byte, 5000)}}}))
		task := geo.Task{Mode: mode, Ticket: geo.Ticket{Epoch: 1},
			Split: []fop.GFID{add(fop.RootGFID, "split"+n)}}
		add(fop.RootGFID, "plain"+n)
		got, err := attempt(ctx, task, from, smallXattrs{to}, delta(old, from.state(ctx)))
		slices.Sort(got.LeftOut)
		if want := []string{`"/.gofs-dht-` + n + `" has a reserved name`,
			`"/xattr` + n + `" has xattrs that the secondary's bricks cannot store`}; err != nil ||
			!slices.Equal(got.LeftOut, want) {
			t.Fatalf("round %d leaves out %q: %v", round, got.LeftOut, err)
		}
		if names := to.state(ctx).names; len(names) != 2*(round+1) {
			t.Errorf("after round %d the secondary has %v", round, names)
		}
	}
}
