package afr

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// GlusterFS's virtual xattrs for inspecting and resolving a split-brain from a mount.
const (
	splitBrainPrefix = "replica.split-brain-"
	// splitBrainStatus reads which classes are in split-brain and what there is to choose from.
	splitBrainStatus = splitBrainPrefix + "status"
	// splitBrainChoice sets which brick (the name of its client translator) this client reads the
	// inode from while it is in split-brain; "none" ends that.
	splitBrainChoice = splitBrainPrefix + "choice"
	// splitBrainTimeout sets after how many minutes choices made from now on end.
	splitBrainTimeout = splitBrainPrefix + "choice-timeout"
	// splitBrainFinalize names the copy that overwrites the others.
	splitBrainFinalize = splitBrainPrefix + "heal-finalize"
)

// splitBrainGet answers for splitBrainStatus.
func (r *replicate) splitBrainGet(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if q.Name != splitBrainStatus {
		return nil, syscall.ENODATA
	}
	s, err := r.reader.SurveyFrozen(ctx, &fop.LookupReq{Req: q.Req, GFID: q.GFID})
	if err != nil {
		return nil, err
	}
	data := s.Iatt.Type == fop.TypeReg &&
		s.Marks.Direct(changes.Data).Doubt == changelog.SplitBrain
	meta := s.Marks.Direct(changes.Metadata).Doubt == changelog.SplitBrain
	text := "The file is not under data or metadata split-brain"
	if data || meta {
		var names []string
		for i := range (s.Present & r.group.Storing()).Each {
			if !s.Marks.ChangesLost() || s.Replies[i].Iatt.Size > 0 { // an empty copy of a lost file is no version
				names = append(names, r.group.Names[i])
			}
		}
		text = fmt.Sprintf("data-split-brain:%s    metadata-split-brain:%s    Choices:%s", yes(data), yes(meta),
			strings.Join(names, ","))
	}
	return &fop.GetxattrReply{Xattrs: []fop.Xattr{{Name: q.Name, Value: []byte(text)}}}, nil
}

func yes(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// splitBrainSet carries out the command in a virtual xattr, which is not stored.
func (r *replicate) splitBrainSet(ctx context.Context, q *fop.SetxattrReq, x fop.Xattr) (*fop.InodeReply, error) {
	value := strings.TrimRight(string(x.Value), "\x00")
	var err error
	switch x.Name {
	case splitBrainTimeout:
		err = r.reader.Chosen.SetTimeout(value)
	case splitBrainChoice:
		child := -1
		if value != "none" {
			child, err = r.storing(value)
		}
		if err == nil {
			err = r.reader.Chosen.Choose(q.GFID, child)
		}
	case splitBrainFinalize:
		err = r.finalize(ctx, q.GFID, value)
	default:
		err = syscall.EOPNOTSUPP
	}
	if err != nil {
		return nil, err
	}
	r.reread(q.GFID)
	l, err := r.Lookup(ctx, &fop.LookupReq{Req: q.Req, GFID: q.GFID})
	if err != nil {
		return nil, err
	}
	return &fop.InodeReply{Post: l.Iatt}, nil
}

// storing returns the child of that name, which must store data.
func (r *replicate) storing(name string) (int, error) {
	i := slices.Index(r.group.Names, name)
	if i < 0 || !r.group.Storing().Has(i) {
		return -1, syscall.EINVAL
	}
	return i, nil
}

// finalize resolves a split-brain in favour of the named child.
func (r *replicate) finalize(ctx context.Context, g fop.GFID, name string) error {
	child, err := r.storing(name)
	if err != nil {
		return err
	}
	switch err := r.reader.Healer.Resolve(ctx, g, heal.Resolution{How: heal.SourceChild, Child: child}); {
	case errors.Is(err, heal.ErrNoSplitBrain):
		return syscall.EINVAL
	case errors.Is(err, heal.ErrOffline):
		return members.ErrDown
	case err != nil:
		r.group.Log.Error("a split-brain was not resolved", "gfid", g, "source", name, "error", err)
		return syscall.EIO
	}
	return r.reader.Chosen.Choose(g, -1)
}

// reread makes this client, and the translators above, forget what they know of an inode.
func (r *replicate) reread(g fop.GFID) {
	r.leases.Forget(g)
	r.group.Tell(xlator.Event{Kind: xlator.Invalidate, GFID: g})
}
