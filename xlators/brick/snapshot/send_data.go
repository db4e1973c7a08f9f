package snapshot

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/blocksum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// How a Sender reads an inode. Without snapshots, changes take no lock here, so a live file may shrink or vanish at any
// moment. What is missing then is simply left out: the tracker has that change.

// readInode takes the next part from an inode's work.
func (x *Sender) readInode(g fop.GFID, w *work, room *int) (*fop.Update, error) {
	defer x.s.readLockInode(g)()
	c := x.layers()
	in, err := x.readState(c, g)
	u := &fop.Update{}
	for of := range fop.Streams {
		if err == nil && in.Length(of) > 0 && len(w.spans[of]) > 0 && w.spans[of][0].Off < in.Length(of) {
			err = x.readStream(c, in, of, w, u, room)
		} else {
			w.spans[of] = nil
		}
	}
	if fop.IsGone(err) && len(c) == 0 {
		in, u.Extents, w.spans = noInode(g), nil, [fop.Streams][]fop.Span{}
	} else if err != nil {
		return nil, err
	}
	u.State, u.Last = *in, len(w.spans[fop.DataStream])+len(w.spans[fop.LogStream]) == 0
	u.State.Links = nil
	*room -= u.State.Weight()
	return u, nil
}

var errTooManyXattrs = errors.New("it has more xattrs than can be listed; remove some")

// readState is inodeIn, except that the present includes files that are deleted but open.
func (x *Sender) readState(c chain, g fop.GFID) (*fop.InodeState, error) {
	if len(c) > 0 {
		in, _, err := x.s.inodeIn(x.ctx, c, g)
		return in, err
	}
	st, err := x.s.disk.Stat(x.ctx, &fop.StatReq{Req: own(), GFID: g})
	if err != nil {
		return nil, err
	} else if st.Iatt.Nlink == 0 && st.Iatt.Type != fop.TypeReg {
		return nil, syscall.ESTALE
	}
	in, err := x.s.describeLive(x.ctx, st.Iatt)
	if err == nil && in.Links == nil { // as when its xattrs cannot be listed
		_, err := x.s.disk.Getxattr(x.ctx, &fop.GetxattrReq{Req: own(), GFID: g, Internal: true})
		if tooManyXattrs(err) {
			return nil, errTooManyXattrs
		}
	}
	return in, err
}

// readStream moves spans from the work to the update for as long as there is room.
func (x *Sender) readStream(c chain, in *fop.InodeState, of fop.Stream, w *work, u *fop.Update, room *int) error {
	r, err := x.openReader(c, in, of)
	if err != nil {
		return err
	}
	defer r.close()
	for spans := &w.spans[of]; len(*spans) > 0 && *room > 0; {
		s := fop.Span{Off: (*spans)[0].Off, End: min((*spans)[0].End, in.Length(of))}
		e := fop.Extent{Stream: of}
		if s.Off < s.End {
			if e, err = r.next(s, w); err != nil {
				return err
			}
		}
		if e.Off == e.End { // the file ends here
			*spans = nil
			break
		}
		u.Extents, *room = append(u.Extents, e), *room-len(e.Data)-100
		if (*spans)[0].Off = e.End; e.End == s.End {
			*spans = (*spans)[1:]
		}
	}
	return nil
}

// A reader reads one stream of an inode whose lock is held.
type reader struct {
	s      *Store
	ctx    context.Context
	in     *fop.InodeState
	stream fop.Stream
	exact  bool // it belongs to a snapshot, and so cannot have shrunk

	// At most one of these is set. The live data is read through the Disk, which verifies it.
	live xlator.File
	file *os.File
}

func (x *Sender) openReader(c chain, in *fop.InodeState, of fop.Stream) (*reader, error) {
	r := &reader{s: x.s, ctx: x.ctx, in: in, stream: of, exact: len(c) > 0}
	path, err := x.s.streamIn(c, in.GFID, of)
	if err != nil {
		return nil, err
	} else if path == x.s.livePath(in.GFID, fop.DataStream) {
		o, err := x.s.disk.Open(x.ctx, &fop.OpenReq{Req: own(), GFID: in.GFID})
		if err == nil {
			r.live = o.File
		}
		return r, err
	}
	if r.file, err = openStream(path); !r.exact && errors.Is(err, errDamaged) {
		err = nil // the redo log has just been deleted
	}
	return r, err
}

func (r *reader) close() {
	if r.live != nil {
		r.live.Close()
	} else if r.file != nil {
		r.file.Close()
	}
}

// next returns the extent with which a span begins. It is empty if the stream has ended before.
func (r *reader) next(s fop.Span, w *work) (e fop.Extent, err error) {
	if e.Stream = r.stream; r.stream == fop.DataStream {
		if s.Off >= w.dataEnd { // finding the next hole can mean walking all extents of the file
			data, err := r.seekData(s)
			if data -= data % blockSize; err != nil || data > s.Off {
				e.Span, e.Allocated = fop.Span{Off: s.Off, End: min(data, s.End)}, r.in.Blocks*512 >= r.in.Size
				return e, err
			}
			if w.dataEnd, err = r.seek(s.Off, unix.SEEK_HOLE); err != nil {
				return e, err
			}
			w.dataEnd = max(w.dataEnd, s.Off+1)
		}
		s.End = min(s.End, union([]fop.Span{{End: w.dataEnd}})[0].End)
	}
	e.Data = make([]byte, min(s.End-s.Off, batchSize))
	n, err := r.readAt(e.Data, s.Off)
	for isUnreadable(err) && len(e.Data) > blockSize { // stop short of the bad block
		e.Data = e.Data[:max(len(e.Data)/2/blockSize, 1)*blockSize]
		n, err = r.readAt(e.Data, s.Off)
	}
	if isUnreadable(err) && r.stream == fop.DataStream && r.s.disk.KeepsChecksums() {
		n, e.Checksum, err = len(e.Data), r.readCorrupt(e.Data, s.Off), nil
	}
	if err == nil && n < len(e.Data) && r.exact {
		err = errDamaged
	}
	e.Span, e.Data = fop.Span{Off: s.Off, End: s.Off + int64(n)}, e.Data[:n]
	return e, err
}

func isUnreadable(err error) bool {
	return err != nil && (fop.IsRotten(err) || errors.Is(err, syscall.EIO))
}

// seekData returns where the hole ends with which a span begins. A block that was lost counts as data, so that reading
// it fails. The Disk does the same for a live file.
func (r *reader) seekData(s fop.Span) (int64, error) {
	data, err := r.seek(s.Off, unix.SEEK_DATA)
	if err != nil || r.file == nil || data == s.Off {
		return data, err
	} else if sums := sumsOf(r.file); sums != nil {
		if lost, err := sums.lostIn(s.Off, min(data, s.End)); err != nil || lost < min(data, s.End) {
			return lost, err
		}
	}
	return data, nil
}

// seek is lseek(2) for data or a hole, and returns endless if there is none.
func (r *reader) seek(off int64, whence int) (found int64, err error) {
	if r.live == nil {
		found, err = r.file.Seek(off, whence)
	} else if at, failed := r.live.Seek(r.ctx, &fop.SeekReq{Req: own(), Off: off, Whence: whence}); failed == nil {
		found = at.Off
	} else {
		err = failed
	}
	if errors.Is(err, syscall.ENXIO) {
		return endless, r.checkLength()
	}
	return found, err
}

// checkLength keeps a snapshot's file that has lost its end from passing for one that ends with a hole.
func (r *reader) checkLength() error {
	if r.file == nil {
		return nil
	}
	size, err := r.file.Seek(0, io.SeekEnd)
	if err == nil && size < r.in.Length(r.stream) {
		return errDamaged
	}
	return err
}

// readAt returns a short count only at the end.
func (r *reader) readAt(b []byte, off int64) (n int, err error) {
	switch {
	case r.live != nil:
		reply, err := r.live.Readv(r.ctx, &fop.ReadvReq{Req: own(), Off: off, Buf: b})
		if err != nil {
			return 0, err
		}
		return reply.N, nil
	case r.file == nil:
	case sumsOf(r.file) != nil:
		n, err = sumsOf(r.file).read(b, off)
	default:
		n, err = r.file.ReadAt(b, off)
	}
	if err == io.EOF {
		err = nil
	}
	return n, err
}

// readCorrupt reads what there is of a bad block, and returns a checksum that this contradicts. If that is the original
// one, the copy can be repaired from any brick that has the right bytes.
func (r *reader) readCorrupt(b []byte, off int64) uint32 {
	f, block := r.file, fop.Span{Off: off / blockSize, End: off/blockSize + 1}
	var sums []uint32
	if r.live != nil {
		sums, _ = r.s.disk.Checksums(r.in.GFID, r.in.Length(fop.DataStream), block)
		if f, _ = openStream(r.s.livePath(r.in.GFID, fop.DataStream)); f != nil {
			defer f.Close()
		}
	} else if saved := sumsOf(f); saved != nil {
		sums, _ = saved.truncatedTo(r.in.Length(fop.DataStream), block)
	}
	if clear(b); f != nil {
		_, _ = f.ReadAt(b, off) // zeros will do
	}
	return cmp.Or(cmp.Or(sums...), blocksum.Corrupt)
}
