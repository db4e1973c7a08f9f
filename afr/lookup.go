package afr

import (
	"context"
	"strings"

	"github.com/gofs/gofs/afr/read"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
)

func (r *replicate) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	return r.reader.Lookup(ctx, q)
}

func (r *replicate) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	return r.reader.Stat(ctx, q)
}

func (r *replicate) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	return read.From(ctx, r.reader, &q.Req, q.GFID, changes.Metadata, func(i int) (*fop.ReadlinkReply, error) {
		return r.group.Children[i].Readlink(ctx, q)
	})
}

// Getxattr hides the marks: they are bookkeeping between bricks.
func (r *replicate) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if strings.HasPrefix(q.Name, splitBrainPrefix) {
		return r.splitBrainGet(ctx, q)
	}
	if fop.IsPathinfo(q.Name) {
		return r.pathinfo(ctx, q)
	}
	class := changes.Metadata
	if fop.IsRealName(q.Name) {
		class = changes.Entry
	} else if q.Name == fop.ReceiptsXattr {
		class = changes.Data
	}
	return read.From(ctx, r.reader, &q.Req, q.GFID, class, func(i int) (*fop.GetxattrReply, error) {
		return r.group.Children[i].Getxattr(ctx, q)
	})
}

// pathinfo lists all reachable copies in GlusterFS's format.
func (r *replicate) pathinfo(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	answers := members.Ask(r.group.View().Up, func(i int) (*fop.GetxattrReply,
		error) {
		return r.group.Children[i].Getxattr(ctx, q)
	})
	if answers.OK() == 0 {
		return nil, answers.Worst()
	}
	text := "(<" + r.group.Format.Name() + ":" + r.group.Name + ">"
	for _, a := range answers.Each {
		if a.Err == nil {
			text += " " + a.Reply.Text()
		}
	}
	return fop.VirtualReply(q.Name, text+")"), nil
}
