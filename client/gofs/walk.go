package gofs

import (
	"path"
	"strings"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// maxSymlinks is how many symbolic links a path may lead through, as in Linux.
const maxSymlinks = 40

// A lastLink says what a walk does if the path ends in a symbolic link.
type lastLink bool

const follow, noFollow lastLink = true, false

// A place is where a path leads.
type place struct {
	dirs    []fop.GFID // from the top down to the directory that has name
	name    string     // "" if the path ends in "." or "..", or is the top; it then leads to the last of dirs
	inode   fop.Iatt   // unknown if name does not exist
	dirOnly bool       // the path ends in a slash
}

func (p *place) dir() fop.GFID { return p.dirs[len(p.dirs)-1] }

// walk resolves a path below top. Its last name need not exist. md-cache answers most of the lookups.
func (c call) walk(top fop.GFID, name string, last lastLink) (*place, error) {
	if name == "" {
		return nil, syscall.ENOENT
	}
	p := &place{dirs: []fop.GFID{top}}
	for rest, links := name, 0; rest != ""; {
		p.name, rest, p.dirOnly = strings.Cut(rest, "/")
		rest = strings.TrimLeft(rest, "/")
		if p.name == ".." {
			if p.dirs = p.dirs[:len(p.dirs)-1]; len(p.dirs) == 0 {
				return nil, errEscapes
			}
		}
		if p.name == "" || p.name == "." || p.name == ".." {
			continue
		}
		var err error
		switch p.inode, err = c.lookup(p.dir(), p.name); {
		case fop.Errno(err) == syscall.ENOENT && rest == "":
			return p, nil
		case err != nil:
			return nil, err
		case p.inode.Type == fop.TypeLink && (rest != "" || last == follow):
			if links++; links > maxSymlinks || c.noLinks {
				return nil, syscall.ELOOP
			}
			if rest, err = c.expand(p, rest); err != nil {
				return nil, err
			}
		case p.dirOnly && !p.inode.IsDir():
			return nil, syscall.ENOTDIR
		case rest == "":
			return p, nil
		default:
			p.dirs = append(p.dirs, p.inode.GFID)
		}
	}
	a, err := c.stat(p.dir())
	p.name, p.inode = "", a
	return p, err
}

// expand returns the path that remains of a walk after the symbolic link at p.
func (c call) expand(p *place, rest string) (string, error) {
	target, err := c.readlink(p.inode.GFID)
	if path.IsAbs(target) {
		return "", errEscapes
	} else if p.dirOnly {
		target += "/"
	}
	return target + rest, err
}

// find is walk for a file that has to exist.
func (c call) find(top fop.GFID, name string, last lastLink) (*place, error) {
	p, err := c.walk(top, name, last)
	if err == nil && !p.inode.Known() {
		return nil, syscall.ENOENT
	}
	return p, err
}

func (c call) lookup(dir fop.GFID, name string) (fop.Iatt, error) {
	if err := fop.CheckName(name); err != nil {
		return fop.Iatt{}, err
	}
	r, err := c.view.Lookup(c.ctx, &fop.LookupReq{Req: c.req(), Parent: dir, Name: name})
	if err != nil {
		return fop.Iatt{}, err
	}
	return r.Iatt, nil
}

func (c call) stat(g fop.GFID) (fop.Iatt, error) {
	r, err := c.view.Stat(c.ctx, &fop.StatReq{Req: c.req(), GFID: g})
	if err != nil {
		return fop.Iatt{}, err
	}
	return r.Iatt, nil
}

func (c call) readlink(g fop.GFID) (string, error) {
	r, err := c.view.Readlink(c.ctx, &fop.ReadlinkReq{Req: c.req(), GFID: g})
	if err != nil {
		return "", err
	}
	return r.Target, nil
}

// An action is what a call does with an inode, which it has reached by a name or through an open file.
type action func(call, *fop.Iatt) error

// onInode makes a call about the file that a name leads to.
func (v *Volume) onInode(op, name string, last lastLink, act action) error {
	return pathError(op, name, v.do(func(c call) error {
		p, err := c.find(v.top, name, last || lastLink(strings.HasSuffix(name, "/")))
		if err != nil {
			return err
		}
		return act(c, &p.inode)
	}))
}
