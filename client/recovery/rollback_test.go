package recovery

import (
	"context"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A list that no sync shortens keeps the open files, and remembers that it is incomplete.
func TestUnsyncedListIsBounded(t *testing.T) {
	m, open := privateMemory(), fop.NewGFID()
	defer m.Close()
	m.NoteOpened(Opened{GFID: open})
	var l unsyncedList
	l.init(m)
	l.add(open, 0)
	for range mostUnsynced {
		l.add(fop.NewGFID(), 0)
	}
	all, _ := l.find(anyInode)
	if len(all) >= mostUnsynced || len(m.unsynced()) != len(all) || len(l.crowded) == 0 {
		t.Errorf("%d inodes, %d records, %d requests for a sync", len(all), len(m.unsynced()), len(l.crowded))
	}
	if !slices.Contains(all, open) || !slices.Contains(all, fop.GFID{}) {
		t.Error("the open file or the zero GFID is missing")
	}
}

// After a rollback, each unsynced file reports a loss once, however many there were, and also in the next process.
func TestRollbackOfManyFiles(t *testing.T) {
	s, m := newSite(t), privateMemory()
	defer m.Close()
	c := New(background, downDisk{s.top}, s, Options{Memory: m})
	synced, unsynced := fop.NewGFID(), make([]fop.GFID, 3*mostUnsynced)
	c.unsynced.add(synced, 0)
	for i := range unsynced {
		unsynced[i] = fop.NewGFID()
		c.unsynced.add(unsynced[i], 0)
		if i == mostUnsynced {
			all, last := c.unsynced.find(anyInode)
			c.unsynced.remove(last, all...)
		}
	}
	c.event(xlator.Event{Kind: xlator.Rollback})
	if m.mayHave(lostFilter, synced) && m.mayHave(lostFilter, unsynced[0]) { // one alone could be chance
		t.Error("synced files count as lost")
	}
	for i, g := range unsynced[mostUnsynced+1:] {
		if i == mostUnsynced/4 {
			c.Close()
			next, err := loadMemory(m.data)
			s.ok(err)
			c = New(background, s.top, s, Options{Memory: next})
		}
		if first, second := c.losses.tell(g), c.losses.tell(g); first != syscall.EIO || second != nil {
			t.Errorf("file %d reports %v, and then %v", i, first, second)
			break
		}
	}
	c.Close()
}

// downDisk syncs nothing.
type downDisk struct{ xlator.Xlator }

func (downDisk) Release(context.Context, *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	return nil, syscall.ENOTCONN
}

// failingDisk answers syncs with one error after the other, and then with success.
type failingDisk struct {
	xlator.Xlator
	errs chan error
}

func (d failingDisk) Release(context.Context, *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	return &fop.ReleaseReply{}, <-d.errs
}

// A disk reports a failure once. Whichever sync gets it, exactly one syncfs fails with it.
func TestDiskFailureReachesSyncFS(t *testing.T) {
	const eio, down = syscall.EIO, syscall.ENOTCONN
	for name, tc := range map[string]struct {
		idle       time.Duration // before the first syncfs
		disk, want []error
	}{
		"sync of every brick":         {0, []error{eio}, []error{eio, nil}},
		"sync of an inode":            {0, []error{down, eio}, []error{eio, nil}},
		"sync of our own changes":     {0, []error{nil, eio}, []error{eio, nil}},
		"before an outage":            {0, []error{eio, down, down}, []error{down, eio, nil}},
		"background, every brick":     {syncPeriod / 2, []error{eio}, []error{eio, nil}},
		"background, an inode":        {syncPeriod / 2, []error{down, eio}, []error{eio, nil}},
		"background, our own changes": {syncPeriod * 5 / 2, []error{nil, eio}, []error{eio, nil}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, m := newSite(t), privateMemory()
				defer m.Close()
				m.addUnsynced(fop.GFID{})
				disk := failingDisk{s.top, make(chan error, len(tc.disk))}
				for _, err := range tc.disk {
					disk.errs <- err
				}
				close(disk.errs)
				c := New(background, disk, s, Options{Memory: m})
				defer c.Close()
				c.Resume()
				c.beginChange().dataChanged(s.a.gfid)
				time.Sleep(tc.idle)
				for i, want := range tc.want {
					if err := c.SyncFS(); err != want {
						t.Errorf("syncfs %d: %v, want %v", i+1, err, want)
					}
				}
			})
		})
	}
}

// An append whose reply was lost is no more durable than any other.
func TestRollbackOfRepeatedAppend(t *testing.T) {
	s := newSite(t)
	h := &Handle{Inode: s.file(s.a, "log"), Flags: syscall.O_WRONLY}
	s.appended(h.Inode, s.c.appendID(1, 6), "record") // as the first attempt did
	q := &fop.WritevReq{Req: anyone(), Data: []byte("record")}
	_, err := s.c.Write(background, Attempt{Request: 1, Repeated: true}, h, q, WriteMode{Append: true})
	s.c.event(xlator.Event{Kind: xlator.Rollback})
	if loss := s.c.TakeLoss(h); err != nil || loss != syscall.EIO {
		t.Errorf("append: %v; after the power failure: %v, want EIO", err, loss)
	}
	_, err = s.c.Write(background, Attempt{Request: 1, Repeated: true}, h, q, WriteMode{Append: true})
	if err != ErrOutcomeUnknown {
		t.Errorf("a receipt from before the power failure gives %v", err)
	}
}

// forgetfulFile has a rollback between the bricks' reply to a write and its return.
type forgetfulFile struct {
	xlator.File
	c *Client
}

func (f forgetfulFile) Writev(_ context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	f.c.event(xlator.Event{Kind: xlator.Rollback})
	return &fop.WritevReply{N: len(q.Data)}, nil
}

func TestRollbackOvertakesWrite(t *testing.T) {
	s := newSite(t)
	h := &Handle{Inode: s.file(s.a, "f"), File: forgetfulFile{c: s.c}, Flags: syscall.O_WRONLY}
	_, err := s.c.Write(background, Attempt{}, h, &fop.WritevReq{Req: anyone(), Data: []byte("x")}, WriteMode{})
	if s.ok(err); s.c.TakeLoss(h) != syscall.EIO {
		t.Error("the write is not reported as lost")
	}
}

// slowSetattr calls meanwhile between the reply to a Setattr and its return.
type slowSetattr struct {
	xlator.Xlator
	meanwhile func()
}

func (x slowSetattr) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	defer x.meanwhile()
	return x.Xlator.Setattr(ctx, q)
}

// A rollback between a change's reply and its listing is reported for that inode, and for no file changed afterwards.
func TestRollbackOvertakesChange(t *testing.T) {
	s := newSite(t)
	overtaken := &Handle{Inode: s.file(s.a, "f"), Flags: syscall.O_WRONLY}
	later := &Handle{Inode: s.file(s.a, "g"), Flags: syscall.O_WRONLY}
	var c *Client
	c = New(background, slowSetattr{s.top, func() {
		c.event(xlator.Event{Kind: xlator.Rollback})
		c.beginChange().attrsChanged(later.Inode.gfid)
	}}, s, Options{})
	defer c.Close()
	_, err := c.Setattr(background, &fop.SetattrReq{Req: anyone(), GFID: overtaken.Inode.gfid, Valid: fop.SetMode})
	s.ok(err)
	if a, b := c.TakeLoss(overtaken), c.TakeLoss(later); a != syscall.EIO || b == syscall.EIO {
		t.Errorf("the overtaken change reports %v, and the later one %v", a, b)
	}
}

func TestRollbackSparesRefusal(t *testing.T) {
	s := newSite(t)
	s.file(s.a, "f")
	q := &fop.MkdirReq{Req: anyone(), Parent: s.a.gfid, Name: "f", GFID: fop.NewGFID()}
	_, err := s.c.Mkdir(background, Attempt{}, q)
	s.c.event(xlator.Event{Kind: xlator.Rollback})
	if loss := s.c.SyncFS(); fop.Errno(err) != syscall.EEXIST || loss != nil {
		t.Errorf("mkdir: %v; syncfs: %v, although nothing has changed", err, loss)
	}
}
