package georep

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/xlators/fop"
)

func (s *sender) readSmall(ctx context.Context, in *geo.Inode) ([]byte, error) {
	f, err := s.src.open(ctx, in.GFID, syscall.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	s.locked(func() { s.progress.Bytes += uint64(in.Size) })
	return f.read(ctx, fop.Span{End: in.Size})
}

// sendInode sets the attributes last, because writing changes the mtime and removes file capabilities.
func (s *sender) sendInode(ctx context.Context, a *fop.Iatt, c *geo.Copy) error {
	in, err := s.describe(ctx, a)
	if err == nil && in.Type == fop.TypeReg {
		err = s.sendData(ctx, c, in.Size)
	}
	if err != nil {
		return err
	}
	r, err := s.call(ctx, geo.Request{Op: geo.SetAttrs, Inode: in})
	if err == nil {
		s.noteUnstored(ctx, a.GFID, r)
	}
	return err
}

// bookmarkEvery is how often a long transfer records its position, before which the next attempt need not compare.
const bookmarkEvery = 10 * time.Second

func (s *sender) sendData(ctx context.Context, c *geo.Copy, size int64) error {
	id := geo.Inode{GFID: c.GFID, Size: size}
	old, err := s.call(ctx, geo.Request{Op: geo.Resize, Inode: id})
	if err != nil || len(c.Ranges) == 0 {
		return err
	}
	// A bookmark is an offset, and is valid only for the same ranges of the same round.
	key, rest := sha256.Sum256(fmt.Append(nil, s.task.Round, c.Ranges)), fop.Span{End: size}
	if off, ok := bytes.CutPrefix(old.Data, key[:8]); ok && len(off) == 8 {
		rest.Off = int64(binary.BigEndian.Uint64(off))
	}
	for long := false; rest.Off < rest.End; {
		rest.Off, err = s.eachPart(ctx, c, rest, func(ctx context.Context, q geo.Request) error {
			return s.sendPart(ctx, q, old.Off)
		})
		if long = long || rest.Off < rest.End; long && err == nil {
			mark := binary.BigEndian.AppendUint64(key[:8:8], uint64(rest.Off))
			err = s.do(ctx, geo.Request{Op: geo.Bookmark, Inode: id, Data: mark})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var errEnough = errors.New("enough for now")

// eachPart reads the ranges of c within a span, and calls f in parallel with a Write for each chunk and a Punch for
// each hole. It stops after about bookmarkEvery, and returns the offset up to which everything is done.
func (s *sender) eachPart(ctx context.Context, c *geo.Copy, span fop.Span,
	f func(context.Context, geo.Request) error) (reached int64, _ error) {
	src, err := s.src.open(ctx, c.GFID, syscall.O_RDONLY)
	if err != nil {
		return 0, err
	}
	defer src.Close()
	group, ctx := errgroup.WithContext(ctx)
	began, started, reached := time.Now(), int64(0), span.End
	visit := func(part fop.Span, isData bool) error {
		if started >= leastLarge && time.Since(began) > bookmarkEvery {
			reached = part.Off
			return errEnough
		}
		q := geo.Request{Op: geo.Punch, Inode: geo.Inode{GFID: c.GFID}, Off: part.Off, Len: part.End - part.Off}
		weight := int64(small)
		if isData {
			q.Op, weight = geo.Write, max(weight, q.Len)
		}
		if err := s.bytes.Acquire(ctx, weight); err != nil {
			return err
		}
		started += weight
		group.Go(func() (err error) {
			defer s.bytes.Release(weight)
			if isData {
				if q.Data, err = src.read(ctx, part); err != nil {
					return err
				}
			}
			defer s.locked(func() { s.progress.Bytes += uint64(len(q.Data)) })
			return f(ctx, q)
		})
		return nil
	}
	for i := 0; i < len(c.Ranges) && err == nil; i++ {
		err = src.scan(ctx, fop.Span{Off: max(c.Ranges[i].Off, span.Off), End: min(c.Ranges[i].End, span.End)}, visit)
	}
	if err == errEnough {
		err = nil
	}
	return reached, cmp.Or(group.Wait(), err)
}

// sendPart sends as much of a Write or Punch as a file needs that has only zeros from oldSize on.
func (s *sender) sendPart(ctx context.Context, q geo.Request, oldSize int64) error {
	switch isNew := q.Off >= oldSize; {
	case q.Op == geo.Punch && isNew:
		return nil
	case q.Op == geo.Punch || isNew:
		return s.do(ctx, q)
	}
	runs, err := s.compare(ctx, q)
	var writes errgroup.Group
	for _, r := range runs {
		writes.Go(func() error {
			return s.do(ctx, geo.Request{Op: geo.Write, Inode: q.Inode, Off: q.Off + r.Off, Data: q.Data[r.Off:r.End]})
		})
	}
	return cmp.Or(err, writes.Wait())
}

func checksums(data []byte) (sums []byte) {
	for block := range slices.Chunk(data, geo.Block) {
		sum := sha256.Sum256(block)
		sums = append(sums, sum[:]...)
	}
	return sums
}

// compare returns the parts of a Write's data that the secondary does not have.
func (s *sender) compare(ctx context.Context, q geo.Request) ([]fop.Span, error) {
	q.Op, q.Data = geo.Compare, checksums(q.Data)
	r, err := s.call(ctx, q)
	if err != nil {
		return nil, err
	} else if len(r.Data)*sha256.Size != len(q.Data) {
		return nil, errors.New("the secondary's reply is malformed")
	}
	var runs fop.Spans
	for i, differs := range r.Data {
		if off := int64(i) * geo.Block; differs != 0 {
			runs.Add(fop.Span{Off: off, End: min(off+geo.Block, q.Len)})
		}
	}
	return runs.All(), nil
}

// verify reports the differences at and below a name.
func (s *sender) verify(ctx context.Context, at fop.Link, a *fop.Iatt, depth int) error {
	in, err := s.describe(ctx, a)
	if err != nil {
		return err
	}
	r, err := s.ask(ctx, geo.Request{Op: geo.Check, At: at, Inode: in})
	if err != nil {
		return err
	} else if r.Differs != "" || r.Missing {
		if s.differs(ctx, at, cmp.Or(r.Differs, "is missing")); r.Missing || !a.IsDir() {
			return nil
		}
	}
	if !a.IsDir() {
		return s.verifyData(ctx, at, &in)
	}
	if err := s.eachStray(ctx, a.GFID, func(ctx context.Context, at fop.Link, _ geo.Entry) error {
		s.differs(ctx, at, "exists only")
		return nil
	}); err != nil {
		return err
	}
	return s.eachEntry(ctx, a.GFID, depth, s.verify)
}

func (s *sender) verifyData(ctx context.Context, at fop.Link, in *geo.Inode) (err error) {
	var differs atomic.Bool
	check := func(ctx context.Context, q geo.Request) error {
		if q.Op == geo.Write {
			runs, err := s.compare(ctx, q)
			differs.CompareAndSwap(false, len(runs) > 0)
			return err
		}
		q.Op = geo.CheckHole
		r, err := s.call(ctx, q)
		differs.CompareAndSwap(false, err == nil && r.Differs != "")
		return err
	}
	for rest := (fop.Span{End: in.Size}); rest.Off < rest.End && err == nil; {
		rest.Off, err = s.eachPart(ctx, &geo.Copy{GFID: in.GFID, Ranges: everything()}, rest, check)
	}
	if differs.Load() {
		s.differs(ctx, at, "has other contents")
	}
	return err
}

func (s *sender) differs(ctx context.Context, at fop.Link, how string) {
	const mostExamples = 100
	line := fmt.Sprintf("%s %.40s on the secondary", s.src.path(ctx, at), how)
	s.locked(func() {
		if s.progress.Differences++; s.progress.Differences <= mostExamples {
			s.progress.Examples = append(s.progress.Examples, line)
		}
	})
}
