package journal

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
)

// inspectStarted tries to find out what became of the operations that a crash or a disk error has left in doubt. One
// that had no effect counts as prepared, since the brick has not refused it.
func (j *Journal) inspectStarted(ctx context.Context, e *epoch) {
	s := j.snapshot(e)
	for _, r := range s.Records {
		if r.Progress == fop.Started && s.Phase < fop.EpochClosed {
			if r.Progress = j.inspect(ctx, e.client, &r); r.Progress == fop.Refused {
				r.Progress = fop.Prepared
			}
			j.note(e, r)
		}
	}
}

// A difference is an operation whose outcome on this brick is not what the verdict says.
type difference struct {
	fop.Record      // with its progress here, which is 0 if it never arrived
	replay     bool // it is committed, and may be replayed
	tentative  bool // no brick is known to have applied it
}

// differences compares the records of a decided epoch with its verdict.
func differences(s *fop.EpochState) (list []difference) {
	v := s.Verdict
	for _, r := range s.Records {
		_, committed := search(v.Commit, r.Seq)
		if !committed && v.Complete && (r.Progress.InEffect() || r.Progress == fop.Started) {
			list = append(list, difference{Record: r})
		}
	}
	for _, r := range v.Commit {
		if (r.Targets&s.Members)>>s.Self&1 == 0 || r.Seq <= s.Done || r.Names() == nil {
			continue
		}
		d := difference{Record: r, tentative: r.Progress != fop.Applied}
		d.Progress = 0
		if k, known := search(s.Records, r.Seq); known {
			d.Record = s.Records[k]
		}
		d.replay = !s.NoReplay && d.Progress != fop.Started
		if !d.Progress.InEffect() && d.Progress != fop.Overruled {
			list = append(list, d)
		}
	}
	return list
}

// follow waits for the operations of an epoch that is no longer open. If the epoch is decided, it then carries out the
// verdict and closes it. After an error, it can be called again.
func (j *Journal) follow(ctx context.Context, e *epoch) error {
	select {
	case e.exclusive <- struct{}{}:
		defer func() { <-e.exclusive }()
	case <-ctx.Done():
		return ctx.Err()
	}
	j.inspectStarted(ctx, e)
	s := j.snapshot(e)
	if s.Phase != fop.EpochDecided {
		return nil
	}
	for _, d := range differences(&s) {
		if d.replay && j.replay(ctx, e, d) {
			assert.Reached("committed-operation-is-replayed")
			continue
		}
		if err := ctx.Err(); err != nil { // that is no reason to give up on the replay
			return err
		}
		if d.tentative && d.Targets == 1<<s.Self { // no copy is better, and a stale one would become as good as this
			assert.Reached("only-target-is-not-stale")
			continue
		}
		if err := j.markStale(ctx, d.Names(), s.Stale); err != nil {
			return err
		}
		d.Progress = fop.Overruled
		assert.Reached("overruled-brick-is-stale")
		j.note(e, d.Record)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.keepDecided(e)
	j.advance(e, fop.EpochClosed)
	return nil
}

// replay executes a committed operation as if the writer had just sent it, and reports whether the brick now agrees
// with the others. A tentative operation may be one that all bricks refuse, like removing a directory that is not
// empty. After any other refusal, such as that of a read-only disk, another brick may have performed it.
func (j *Journal) replay(ctx context.Context, e *epoch, d difference) bool {
	r := d.Record
	r.Progress = fop.Started
	j.note(e, r)
	var err error
	switch {
	case r.Link != nil:
		_, err = j.Child.Link(ctx, fop.With(r.Link, recordable(r.Link.Req, e.client)))
	case r.Unlink != nil:
		_, err = j.Child.Unlink(ctx, fop.With(r.Unlink, recordable(r.Unlink.Req, e.client)))
	case r.Rmdir != nil:
		_, err = j.Child.Rmdir(ctx, fop.With(r.Rmdir, recordable(r.Rmdir.Req, e.client)))
	default:
		_, err = j.Child.Rename(ctx, fop.With(r.Rename, recordable(r.Rename.Req, e.client)))
	}
	r.Progress = j.progressAfter(ctx, e, &r, err)
	j.note(e, r)
	return r.Progress.InEffect() || d.tentative && followsFromNames(err)
}

// followsFromNames reports whether every good copy of an operation's directories refuses it with err.
func followsFromNames(err error) bool {
	switch fop.Errno(err) {
	case syscall.ENOENT, syscall.ESTALE, syscall.EEXIST, syscall.ENOTEMPTY, syscall.ENOTDIR, syscall.EISDIR,
		syscall.EINVAL:
		return true
	}
	return false
}

// markStale records that this brick is wrong about the names. From then on it is like a brick that has missed an
// operation: clients avoid its copies of the directories, and the healer repairs them.
func (j *Journal) markStale(ctx context.Context, names []fop.Link, delta []fop.Xattr) error {
	for _, at := range names {
		_, err := j.Child.Xattrop(ctx, &fop.XattropReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Healer}},
			GFID: at.Parent, Op: fop.XattropAdd32, Deltas: delta, EntryCreate: []string{at.Name}})
		if j.overruled.Add(1); err != nil && !fop.IsGone(err) {
			return err
		}
	}
	return nil
}

// outstanding returns the names on which the epoch's verdict is known and has yet to be carried out. mu is held.
func (e *epoch) outstanding() (names []fop.Link) {
	if e.Phase == fop.EpochDecided {
		for _, d := range differences(&e.EpochState) {
			names = append(names, d.Names()...)
		}
	}
	return names
}
