package crashes

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A label stands for an inode in workloads and messages. It is the name that the inode was created with, or root.
type label = string

const root label = "root"

// gfid returns the GFID of an inode, whose second half spells the label.
func gfid(l label) (g fop.GFID) {
	if l == root {
		return fop.RootGFID
	}
	sum := sha256.Sum256([]byte(l))
	copy(g[:8], sum[:])
	copy(g[8:], l)
	return g
}

func labelOf(g fop.GFID) label {
	if g == fop.RootGFID {
		return root
	}
	return string(bytes.TrimRight(g[8:], "\x00"))
}

// A state is all that a brick or a snapshot shows: the inodes that have names.
type state map[label]*inode

// An inode is what a brick shows of one.
type inode struct {
	fop.Iatt
	// facts has everything but the data, each under a key of its own: attributes, xattrs, marks, the entries of a
	// directory and those that its index lists as missed. Each may reach the disk by itself.
	facts map[string]string
	data  []byte     // with rotten for each byte that the brick calls corrupt
	names []fop.Link // under which it was found
}

const (
	block  = fop.ChecksumBlock
	rotten = '!'

	// The prefixes of some facts.
	nameFact   = "name "
	markFact   = "mark "
	missedFact = "missed "

	mtimeFact   = "mtime"
	refusedFact = "refused" // the file's data gives EIO
)

// hasMark reports whether the inode has a mark whose xattr begins with prefix.
func (in *inode) hasMark(prefix string) bool {
	for key := range in.facts {
		if strings.HasPrefix(key, markFact+prefix) {
			return true
		}
	}
	return false
}

var asHealer = fop.Req{Caller: &fop.Caller{Role: fop.Healer}}

// An observer reads a state through a connection.
type observer struct {
	xlator.Xlator
	ctx context.Context
}

// state walks the tree from its root.
func (o observer) state() (state, error) {
	s := state{}
	return s, o.add(s, fop.RootGFID, fop.Link{})
}

func (o observer) add(s state, g fop.GFID, name fop.Link) (err error) {
	l := labelOf(g)
	if s[l] == nil {
		if s[l], err = o.inode(g); err != nil {
			return fmt.Errorf("cannot read %s: %w", l, err)
		}
	}
	in := s[l]
	if in.names = append(in.names, name); !in.IsDir() || len(in.names) > 1 {
		return nil
	}
	entries, err := o.list(g)
	if err != nil {
		return fmt.Errorf("cannot list %s: %w", l, err)
	}
	for _, entry := range entries {
		found, err := o.Lookup(o.ctx, &fop.LookupReq{Req: asHealer, Parent: g, Name: entry})
		if err != nil {
			return fmt.Errorf("cannot look up %s in %s: %w", entry, l, err)
		}
		in.facts[nameFact+entry] = labelOf(found.Iatt.GFID)
		if err := o.add(s, found.Iatt.GFID, fop.Link{Parent: g, Name: entry}); err != nil {
			return err
		}
	}
	return nil
}

func (o observer) inode(g fop.GFID) (*inode, error) {
	stat, err := o.Stat(o.ctx, &fop.StatReq{Req: asHealer, GFID: g})
	if err != nil {
		return nil, err
	}
	a := stat.Iatt
	in := &inode{Iatt: a, facts: map[string]string{"mode": fmt.Sprintf("%o", a.Type.ModeBits()|a.Mode),
		"owner": fmt.Sprint(a.UID, ":", a.GID), mtimeFact: fmt.Sprint(a.Mtime)}}
	xattrs, err := o.Getxattr(o.ctx, &fop.GetxattrReq{Req: asHealer, GFID: g})
	if err != nil {
		return nil, err
	}
	// Asking for all internal xattrs would have the brick write the times that it has in memory, and hide their loss.
	marks, err := o.Lookup(o.ctx, &fop.LookupReq{Req: asHealer, GFID: g, Want: []string{fop.DirtyXattr,
		pendingPrefix + "client-0", pendingPrefix + "client-1", pendingPrefix + "client-2"}})
	if err != nil {
		return nil, err
	}
	for _, x := range slices.Concat(xattrs.Xattrs, marks.Xattrs) {
		if strings.HasPrefix(x.Name, fop.MarkPrefix) && slices.Max(x.Value) > 0 {
			in.facts[markFact+x.Name] = fmt.Sprintf("%x", x.Value)
		} else if !fop.XattrIs(x.Name, fop.XattrInternal) {
			in.facts["xattr "+x.Name] = string(x.Value)
		}
	}
	switch a.Type {
	case fop.TypeReg:
		if in.data, err = o.read(g, nil); err == nil {
			err = o.addVersions(in)
		} else if fop.Errno(err) == syscall.EIO {
			in.facts[refusedFact], err = err.Error(), nil
		}
	case fop.TypeLink:
		var r *fop.ReadlinkReply
		if r, err = o.Readlink(o.ctx, &fop.ReadlinkReq{Req: asHealer, GFID: g}); err == nil {
			in.facts["target"] = r.Target
		}
	case fop.TypeDir:
		var missed []string
		if missed, err = o.list(fop.IndexNames(g)); fop.IsGone(err) {
			err = nil
		}
		for _, name := range missed {
			in.facts[missedFact+name] = "listed"
		}
	}
	return in, err
}

// addVersions adds a fact for each version that a fragment offers. Clients fall back on the older ones.
func (o observer) addVersions(in *inode) error {
	r, err := o.Brick().Fragment(o.ctx, &fop.FragmentReq{Req: asHealer, GFID: in.GFID, Step: fop.FragmentQuery})
	if fop.Errno(err) == syscall.ENODATA { // the set is not dispersed
		return nil
	} else if err != nil {
		return err
	}
	for _, v := range r.Versions {
		data, err := o.read(in.GFID, &v)
		if err != nil {
			return err
		}
		in.facts[fmt.Sprint("version ", v.Number)] = fmt.Sprintf("size %d, CRC %x", v.Size, crc32.ChecksumIEEE(data))
	}
	return nil
}

// read returns the data of a file, or of a version of it. It takes smaller steps after it has met a corrupt block.
func (o observer) read(g fop.GFID, v *fop.Version) (data []byte, err error) {
	open, err := o.Open(o.ctx, &fop.OpenReq{Req: asHealer, GFID: g})
	if err != nil {
		return nil, err
	}
	defer open.File.Close()
	for buf := make([]byte, 128<<10); ; {
		r, err := open.File.Readv(o.ctx, &fop.ReadvReq{Req: asHealer, Off: int64(len(data)), Buf: buf, Version: v})
		switch {
		case fop.IsRotten(err) && len(buf) > block:
			buf = buf[:block]
		case fop.IsRotten(err):
			data = append(data, bytes.Repeat([]byte{rotten}, block)...)
		case err != nil:
			return nil, err
		default:
			if data = append(data, buf[:r.N]...); r.N < len(buf) {
				return data, nil
			}
		}
	}
}

// list returns the names in a directory or an index.
func (o observer) list(g fop.GFID) (names []string, err error) {
	open, err := o.Opendir(o.ctx, &fop.OpendirReq{Req: asHealer, GFID: g})
	if err != nil {
		return nil, err
	}
	defer open.Dir.Close()
	err = xlator.ListAll(o.ctx, open.Dir, fop.ReaddirpReq{Req: asHealer, Size: 64 << 10}, func(es []fop.Dirent) error {
		for _, e := range es {
			if e.Name != "." && e.Name != ".." {
				names = append(names, e.Name)
			}
		}
		return nil
	})
	return names, err
}
