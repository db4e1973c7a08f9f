package main

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// healKeepBoth ends a file's split-brain in favour of one brick, after the other versions were copied beside it. It
// chooses and decides through the same virtual xattrs that a person would use on a mount.
func (c *cli) healKeepBoth(ctx context.Context, vol, brick, file string) error {
	text, err := c.conn.Volfile(ctx, vol)
	if err != nil {
		return c.healFailed(err)
	}
	g, err := volfile.Parse(text)
	if err != nil {
		return fmt.Errorf("the volfile of %s cannot be read: %w", vol, err)
	}
	source := clientOf(g, brick)
	if source == "" {
		return c.healFailed(&mgmt.Error{Code: mgmt.CodeInternal,
			Message: fmt.Sprintf("%s is not a brick of volume %s", brick, vol)})
	}
	v, err := volume.Connect(ctx, volume.Config{Volume: vol, Volfile: text,
		Recovery: &recovery.Options{WriteThrough: true, OutageTimeout: recovery.DefaultOutageTimeout}})
	if err != nil {
		return fmt.Errorf("cannot connect to the volume to inspect the file: %w", err)
	}
	defer v.Close()
	v.AwaitBricks(ctx) // a version on a brick that is still connecting would be overlooked
	s := &splitFile{vol: v, squashes: v.Squashes(), name: file}
	if err := s.begin(ctx, source); err != nil {
		return c.healFailed(&mgmt.Error{Code: mgmt.CodeInternal, Message: err.Error()})
	}
	kept, err := s.keepOthers(ctx, source)
	if err == nil {
		err = s.set(ctx, "heal-finalize", source)
	}
	if err != nil {
		return c.healFailed(&mgmt.Error{Code: mgmt.CodeInternal,
			Message: fmt.Sprintf("%s is still in split-brain: %v", file, err)})
	}
	// The copies are durable already. If this fails, a power failure can at worst bring the split-brain back.
	_ = xlator.SyncFS(ctx, v, s.req())
	if c.json {
		return c.printJSON(map[string]any{"file": file, "source": brick, "kept": kept}, nil)
	}
	fmt.Fprintf(c.stdout, "Healed %s from %s.\n", file, brick)
	for _, k := range kept {
		fmt.Fprintf(c.stdout, "The other version is kept as %s.\n", k)
	}
	return nil
}

// clientOf returns the name of the client translator of a brick, "" if there is none.
func clientOf(g *volfile.Graph, brick string) string {
	for _, n := range g.Nodes {
		host, _ := n.Get("remote-host")
		dir, _ := n.Get("remote-subvolume")
		if n.Type == "protocol/client" && host+":"+dir == brick {
			return n.Name
		}
	}
	return ""
}

// splitFile is a file in split-brain.
type splitFile struct {
	vol      xlator.Xlator
	squashes bool   // see volume.Settings
	name     string // in the volume, as the user gave it

	// These are set by begin.
	dir, gfid fop.GFID
	base      string // its name in dir
	choices   []string
}

const (
	splitAttr = "replica.split-brain-"
	// maxSymlinks is how many symbolic links a path may lead through, as in Linux.
	maxSymlinks = 40
)

// req is a request of root's, made now.
func (s *splitFile) req() fop.Req {
	return fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now()), Check: s.squashes}}
}

func (s *splitFile) set(ctx context.Context, what, value string) error {
	_, err := s.vol.Setxattr(ctx, &fop.SetxattrReq{Req: s.req(), GFID: s.gfid,
		Xattrs: []fop.Xattr{{Name: splitAttr + what, Value: []byte(value)}}})
	if err != nil {
		return fmt.Errorf("%s %s: %w", splitAttr+what, value, err)
	}
	return nil
}

// find looks the file up as lstat would, and reports whether it is a regular one. A symbolic link that leads out of the
// volume is EXDEV.
func (s *splitFile) find(ctx context.Context) (regular bool, err error) {
	dirs, rest := []fop.GFID{fop.RootGFID}, strings.Split(path.Clean("/"+s.name), "/")
	for links := 0; len(rest) > 0; {
		s.dir, s.base, rest = dirs[len(dirs)-1], rest[0], rest[1:]
		switch s.base {
		case "", ".":
			continue
		case "..":
			if dirs = dirs[:len(dirs)-1]; len(dirs) == 0 {
				return false, syscall.EXDEV
			}
			continue
		}
		r, err := s.vol.Lookup(ctx, &fop.LookupReq{Req: s.req(), Parent: s.dir, Name: s.base})
		switch {
		case err != nil:
			return false, err
		case len(rest) == 0:
			s.gfid = r.Iatt.GFID
			return r.Iatt.Type == fop.TypeReg, nil
		case r.Iatt.IsDir():
			dirs = append(dirs, r.Iatt.GFID)
			continue
		case r.Iatt.Type != fop.TypeLink:
			return false, syscall.ENOTDIR
		}
		link, err := s.vol.Readlink(ctx, &fop.ReadlinkReq{Req: s.req(), GFID: r.Iatt.GFID})
		switch links++; {
		case err != nil:
			return false, err
		case links > maxSymlinks:
			return false, syscall.ELOOP
		case path.IsAbs(link.Target):
			return false, syscall.EXDEV
		}
		rest = append(strings.Split(link.Target, "/"), rest...)
	}
	return false, nil // the root
}

// begin finds out what there is to choose from.
func (s *splitFile) begin(ctx context.Context, source string) error {
	switch regular, err := s.find(ctx); {
	case fop.IsGone(err):
		return fmt.Errorf("Lookup failed on %s:No such file or directory.", s.name)
	case err != nil:
		return fmt.Errorf("Lookup failed on %s:%w.", s.name, err)
	case !regular:
		return fmt.Errorf("%s is not a regular file, so keep-both does not apply; use source-brick", s.name)
	}
	r, err := s.vol.Getxattr(ctx, &fop.GetxattrReq{Req: s.req(), GFID: s.gfid, Name: splitAttr + "status"})
	if err != nil {
		return fmt.Errorf("%s: cannot check whether it is in split-brain: %w", s.name, err)
	}
	status, _ := fop.XattrOf(r.Xattrs, splitAttr+"status")
	_, list, found := strings.Cut(string(status), "Choices:")
	if !found {
		return fmt.Errorf("File %s not in split-brain", s.name)
	}
	s.choices = strings.Split(list, ",")
	if !slices.Contains(s.choices, source) {
		return fmt.Errorf("%s: this brick has no copy to use as the source; choose one of: %s", s.name, list)
	}
	return nil
}

// keepOthers copies all versions but source's beside the file, and returns their names.
func (s *splitFile) keepOthers(ctx context.Context, source string) (kept []string, err error) {
	for _, choice := range s.choices {
		if choice == source {
			continue
		}
		if err := s.set(ctx, "choice", choice); err != nil {
			return kept, err
		}
		if err := s.copyBeside(ctx, s.base+"."+choice); err != nil {
			return kept, fmt.Errorf("cannot save %s.%s: %w", s.name, choice, err)
		}
		kept = append(kept, s.name+"."+choice)
	}
	return kept, s.set(ctx, "choice", "none")
}

// copyBeside copies the chosen version to a name that does not exist yet. An incomplete copy is removed.
func (s *splitFile) copyBeside(ctx context.Context, name string) error {
	g := fop.NewGFID()
	out, err := s.vol.Create(ctx, &fop.CreateReq{Req: s.req(), Parent: s.dir, Name: name, GFID: g, Mode: 0o600,
		Flags: syscall.O_WRONLY | syscall.O_EXCL})
	if err != nil {
		return err
	}
	if err = errors.Join(s.copyTo(ctx, out.File, g), out.File.Close()); err == nil {
		return nil
	}
	remove := &fop.UnlinkReq{Req: s.req(), Parent: s.dir, Name: name, GFID: g}
	if _, left := s.vol.Unlink(context.WithoutCancel(ctx), remove); left != nil && !fop.IsGone(left) {
		return fmt.Errorf("%w; delete the incomplete copy, which could not be removed (%w)", err, left)
	}
	return err
}

// copyTo gives out, whose GFID is g, the content, owner and permissions of the chosen version, and syncs it.
func (s *splitFile) copyTo(ctx context.Context, out xlator.File, g fop.GFID) error {
	in, err := s.vol.Open(ctx, &fop.OpenReq{Req: s.req(), GFID: s.gfid, Flags: syscall.O_RDONLY})
	if err != nil {
		return err
	}
	defer in.File.Close()
	st, err := s.vol.Stat(ctx, &fop.StatReq{Req: s.req(), GFID: s.gfid})
	if err != nil {
		return err
	}
	for buf, off := make([]byte, 128<<10), int64(0); ; {
		r, err := in.File.Readv(ctx, &fop.ReadvReq{Req: s.req(), Off: off, Buf: buf})
		if err != nil {
			return err
		} else if r.N == 0 {
			break
		}
		if _, err := xlator.WriteAll(ctx, out, &fop.WritevReq{Req: s.req(), Off: off, Data: buf[:r.N]}); err != nil {
			return err
		}
		off += int64(r.N)
	}
	_, err = s.vol.Setattr(ctx, &fop.SetattrReq{Req: s.req(), GFID: g, Valid: fop.SetUID | fop.SetGID | fop.SetMode,
		UID: st.Iatt.UID, GID: st.Iatt.GID, Mode: st.Iatt.Mode & 0o777})
	if err == nil {
		_, err = out.Fsync(ctx, &fop.FsyncReq{Req: s.req()})
	}
	return err
}
