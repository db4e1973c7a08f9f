package gluster

import (
	"math"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A Result has what any file operation returns. Call.Reply shows which fields each procedure has. The attributes of
// parent directories are always sent as unknown, since only a client's cache translators would use them.
type Result struct {
	Pre, Attr fop.Iatt
	FD        int64
	Uncached  bool // a mount is to open the file past its kernel's cache
	Written   int
	Data      []byte // is not copied
	Target    string
	Off       int64
	Xattrs    Dict
	Entries   []fop.Dirent
	EOF       bool
	Space     fop.StatfsReply
	Lock      fop.LkReply
}

// Reply encodes the result of a call of Fops. Clients decode all fields even after an error.
func (c *Call) Reply(r *Result, errno syscall.Errno) Record {
	var fields []any
	var extra Dict
	head, unknown := outcome(r.Written+len(r.Data)+len(r.Target)+len(r.Entries), errno), &fop.Iatt{}
	switch c.Procedure {
	case Read:
		return c.record(success, []any{head, &r.Attr, len(r.Data), extra}, r.Data)
	case Flush, Fsyncdir, Access, Setxattr, Fsetxattr, Removexattr, Fremovexattr, Release, Releasedir:
	case Lookup:
		extra, fields = r.Xattrs, []any{&r.Attr, unknown}
	case Stat, Fstat:
		fields = []any{&r.Attr}
	case Setattr, Fsetattr, Truncate, Ftruncate, Write, Fsync, Fallocate, Discard, Zerofill:
		fields = []any{&r.Pre, &r.Attr}
	case Readlink:
		fields = []any{&r.Attr, r.Target}
	case Create:
		fields = []any{&r.Attr, r.FD, unknown, unknown}
	case Mknod, Mkdir, Symlink, Link:
		fields = []any{&r.Attr, unknown, unknown}
	case Unlink, Rmdir:
		fields = []any{unknown, unknown}
	case Open, Opendir:
		fields = []any{r.FD}
	case Seek:
		fields = []any{r.Off}
	case Getxattr, Fgetxattr:
		fields = []any{append(Dict{}, r.Xattrs...), unknown, unknown}
	case Statfs:
		s := &r.Space
		fields = []any{s.Bsize, s.Frsize, s.Blocks, s.Bfree, s.Bavail, s.Files, s.Ffree, s.Favail,
			[2]uint64{}, s.Namemax}
	case Lk:
		fields = lockFields(&r.Lock)
	case Readdir, Readdirp:
		if fields = listing(r.Entries, c.Procedure == Readdirp); r.EOF {
			head[1] = int(syscall.ENOENT)
		}
	default: // Rename; its zeros also decode as the empty reply of any procedure that we refuse
		fields = []any{&r.Attr, unknown, unknown, unknown, unknown}
	}
	if r.Uncached {
		extra = Dict{{Name: "direct-io-mode", Value: []byte{1}}}
	}
	return c.record(success, []any{head, extra, fields}, nil)
}

func lockFields(l *fop.LkReply) []any {
	var length uint64
	if l.End < math.MaxInt64 {
		length = l.End - l.Start + 1
	}
	return []any{int(max(l.Type, fop.LkRead) - fop.LkRead), 0, l.Start, length, l.PID, ""}
}

func listing(entries []fop.Dirent, plus bool) (fields []any) {
	for i := range entries {
		e := &entries[i]
		fields = append(fields, 1, e.Iatt.GFID.Ino(), e.Off, len(e.Name), int(e.Iatt.Type), e.Name)
		if plus && e.Iatt.Nlink > 0 {
			fields = append(fields, &e.Iatt, Dict(e.Xattrs))
		} else if plus { // the client then looks the name up
			fields = append(fields, &fop.Iatt{}, Dict(nil))
		}
	}
	return append(fields, 0)
}
