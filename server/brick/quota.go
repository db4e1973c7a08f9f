package brick

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/internal/rules/tally"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// quota answers mgmt.AskQuota.
func (b *process) quota(_ context.Context, q *mgmt.QuotaAsk) (*mgmt.BrickQuota, error) {
	chosen := tally.Choice{Fullest: q.Fullest}
	for _, dir := range q.Dirs {
		if g, err := fop.ParseGFID(dir); err == nil {
			chosen.Also = append(chosen.Also, g)
		}
	}
	s := posix.Quota(b.stack.Posix, q.Recount, chosen)
	r := &mgmt.BrickQuota{Version: s.Version, Obeyed: s.Obeyed, Estimated: s.Estimated, Scanning: s.Scanning,
		Progress: s.Progress, Dirs: map[string]mgmt.DirUsage{}, Children: map[string][]string{}, Omitted: s.Omitted}
	if s.Failure != nil {
		r.Failure = s.Failure.Error()
	}
	for dir, path := range s.Paths {
		if parent, inherits := s.Parents[dir]; inherits {
			r.Children[parent.String()] = append(r.Children[parent.String()], dir.String())
		}
		u := s.Used[dir]
		r.Dirs[dir.String()] = mgmt.DirUsage{Path: shownPath(path, ""), Bytes: u.Bytes, Files: u.Files, Dirs: u.Dirs,
			Sole: u.Sole}
	}
	for _, l := range s.Inherited {
		r.Inherited = append(r.Inherited, mgmt.InheritedLimit{Dir: l.Dir.String(), Path: shownPath(l.Path, ""),
			Objects: l.Objects, Hard: l.Hard, Soft: l.Soft})
	}
	return r, nil
}

// directory answers mgmt.AskDirectory. It looks through the whole graph, which recalls a mkdir that is still buffered.
func (b *process) directory(ctx context.Context, q *mgmt.NameReq) (string, error) {
	a, err := xlator.Resolve(ctx, b.stack.Base, fop.OwnRequest(), mgmt.UnquotePath(q.Name))
	switch {
	case fop.IsGone(err) || a.GFID == fop.ShardDir || a.GFID.IsTrash():
		return "", &mgmt.Error{Code: mgmt.CodeNoFile, Message: "No such file or directory"}
	case fop.Errno(err) == syscall.ENOTDIR || err == nil && !a.IsDir():
		return "", &mgmt.Error{Code: mgmt.CodeNoFile, Message: "Not a directory"}
	}
	return a.GFID.String(), err
}
