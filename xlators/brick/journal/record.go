package journal

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
)

// Link implements xlator.Entries.
func (j *Journal) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return record(ctx, j, q.Stamp, fop.Record{Link: fop.With(q, recordable(q.Req, 0))}, j.Child.Link, q)
}

// Unlink implements xlator.Entries.
func (j *Journal) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	reply, err := record(ctx, j, q.Stamp, fop.Record{Unlink: fop.With(q, recordable(q.Req, 0))}, j.Child.Unlink, q)
	if err == nil {
		j.noteRemoval(&q.Req, &reply.Iatt)
	}
	return reply, err
}

// Rmdir implements xlator.Entries.
func (j *Journal) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	reply, err := record(ctx, j, q.Stamp, fop.Record{Rmdir: fop.With(q, recordable(q.Req, 0))}, j.Child.Rmdir, q)
	if err == nil {
		j.noteRemoval(&q.Req, &reply.Iatt)
	}
	return reply, err
}

// Rename implements xlator.Entries.
func (j *Journal) Rename(ctx context.Context, q *fop.RenameReq) (_ *fop.RenameReply, err error) {
	r := fop.Record{Rename: fop.With(q, recordable(q.Req, 0))}
	if q.Stamp != nil && (q.Flags == fop.RenameExchange || q.Stamp.Prepare) {
		if r.Source, err = j.inodeAt(ctx, q.Caller.Client, r.Names()[0]); err != nil {
			return nil, err
		}
		if r.Source.IsZero() && q.Stamp.Prepare { // refusing it after the preparation would take a recovery
			return nil, syscall.ENOENT
		}
	}
	reply, err := record(ctx, j, q.Stamp, r, j.Child.Rename, q)
	if err == nil {
		j.noteRemoval(&q.Req, &reply.Iatt)
		j.noteRemoval(&q.Req, &reply.Replaced)
	}
	return reply, err
}

// recordable returns a request header without what belongs to its original delivery, as if client had sent it.
// Permissions have been checked by now, so the supplementary groups are not needed.
func recordable(h fop.Req, client uint64) fop.Req {
	c := &fop.Caller{}
	if h.Caller != nil {
		*c = *h.Caller
	}
	c.Client, c.Groups, c.Granted = client, nil, false
	h.Caller, h.Stamp, h.Session, h.ReadDelegation = c, nil, 0, false
	return h
}

// record applies request q, which r describes, and keeps track of its progress if it has a stamp or an ID.
func record[Q, R any](ctx context.Context, j *Journal, s *fop.Stamp, r fop.Record,
	apply func(context.Context, *Q) (*R, error), q *Q) (_ *R, err error) {
	if s == nil {
		end, late := j.beginAlone(ctx, clientOf(q), r)
		if late != nil {
			return nil, late
		}
		defer func() { end(err) }()
		return apply(ctx, q)
	}
	if s.Prepare && j.Vet != nil {
		if err := j.Vet(ctx, &r); err != nil {
			return nil, err
		}
	}
	e, prepared, err := j.begin(s, r)
	if err != nil {
		return nil, err
	}
	defer j.end(e)
	if s.Prepare {
		return new(R), nil
	}
	reply, err := apply(ctx, q)
	progress := j.progressAfter(ctx, e, &r, err)
	if prepared && progress == fop.Refused && (s.Final || j.isDiskError(ctx, &r, err)) {
		progress = fop.Prepared // this must not abort what another brick cannot take back
	}
	j.note(e, fop.Record{Seq: s.Seq, Progress: progress})
	return reply, err
}

// clientOf returns the connection over which a request has come, or 0.
func clientOf(q any) uint64 {
	if by := q.(interface{ Header() *fop.Req }).Header().Caller; by != nil {
		return by.Client
	}
	return 0
}

// isDiskError tells a failing disk from a refusal. Vet knows the reason for an EROFS that is not the disk's.
func (j *Journal) isDiskError(ctx context.Context, r *fop.Record, err error) bool {
	if fop.Errno(err) == syscall.EROFS {
		return j.Vet == nil || fop.Errno(j.Vet(ctx, r)) != syscall.EROFS
	}
	return fop.MayHaveChanged(err)
}

// begin stores the record, and reports whether it had been prepared. On success, end must follow.
func (j *Journal) begin(s *fop.Stamp, r fop.Record) (e *epoch, prepared bool, err error) {
	for _, at := range r.Names() {
		if len(at.Name) > syscall.NAME_MAX {
			return nil, false, syscall.ENAMETOOLONG
		}
	}
	if r.Seq, r.Targets, r.Progress = s.Seq, s.Targets, fop.Started; s.Prepare {
		r.Progress = fop.Prepared
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if e = j.epochs[s.Epoch]; e == nil || e.Phase != fop.EpochOpen {
		return nil, false, fop.ErrEpochFenced
	}
	j.keepAgreed(e, s.Done)
	if e.update(s.Done); s.Seq > e.Done+fop.MaxRecords {
		j.advance(e, fop.EpochFenced)
		return nil, false, fop.ErrEpochFenced
	}
	k, known := search(e.Records, r.Seq)
	prepared = known && e.Records[k].Progress == fop.Prepared
	e.update(0, r)
	j.save(&fop.EpochState{Epoch: e.Epoch, Done: e.Done, Records: []fop.Record{r}})
	if e.applying++; e.applying == 1 {
		e.exclusive <- struct{}{} // nobody else takes it while the epoch is open
	}
	return e, prepared, nil
}

func (j *Journal) end(e *epoch) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if e.applying--; e.applying == 0 {
		<-e.exclusive
	}
}

// note stores the progress of an operation.
func (j *Journal) note(e *epoch, r fop.Record) {
	j.mu.Lock()
	defer j.mu.Unlock()
	e.update(0, r)
	j.save(&fop.EpochState{Epoch: e.Epoch, Records: []fop.Record{r}})
}

// progressAfter returns the progress of an operation that has just returned err.
func (j *Journal) progressAfter(ctx context.Context, e *epoch, r *fop.Record, err error) fop.Progress {
	switch {
	case err == nil:
		return fop.Applied
	case fop.MayHaveChanged(err):
		return j.inspect(ctx, e.client, r)
	}
	return fop.Refused
}

// inspect finds out from the disk whether an operation took effect before an error or a crash. It returns Started if
// the disk does not answer.
func (j *Journal) inspect(ctx context.Context, client uint64, r *fop.Record) fop.Progress {
	found, err := j.inodeAt(ctx, client, r.Names()[0])
	applied := found.IsZero()
	switch {
	case err != nil:
		return fop.Started
	case r.Link != nil:
		applied = found == r.Link.GFID
	case r.Rename != nil && r.Rename.Flags == fop.RenameExchange:
		applied = found != r.Source
	}
	if applied {
		assert.Reached("apparent-after-disk-error")
		return fop.Apparent
	}
	return fop.Refused
}

// inodeAt returns the inode that has a name, or zero if there is none. It asks on behalf of the client that has locked
// the name, whose delegation would otherwise be recalled.
func (j *Journal) inodeAt(ctx context.Context, client uint64, at fop.Link) (fop.GFID, error) {
	h := fop.Req{Caller: &fop.Caller{Role: fop.Healer, Client: client}}
	found, err := j.Child.Lookup(ctx, &fop.LookupReq{Req: h, Parent: at.Parent, Name: at.Name})
	switch {
	case err == nil:
		return found.Iatt.GFID, nil
	case fop.IsGone(err):
		return fop.GFID{}, nil
	}
	return fop.GFID{}, err
}
