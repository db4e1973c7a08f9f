package replicas

import (
	"context"
	"fmt"
	"strings"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// LogSplitBrain logs that an application gets EIO because an inode is in split-brain for class, and who blames whom. It
// asks the bricks in the background.
func (g *Group) LogSplitBrain(gfid fop.GFID, class changes.Class) {
	g.LogIOError(gfid, "", class.String(), "split-brain: every copy has missed changes", func(
		ctx context.Context) []any {
		m := g.Matrix()
		for i, a := range members.Ask(g.View().Up, func(i int) (*fop.LookupReply, error) {
			return g.Children[i].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: members.Internal}, GFID: gfid,
				Want: g.Marks})
		}).Each {
			if a.Err == nil {
				g.EnterMarks(&m, i, a.Reply.Xattrs)
			}
		}
		return []any{"class", class, "bricks", g.blames(&m, class), "see", g.splitBrainCommand()}
	})
}

// blames tells which child blames which.
func (g *Group) blames(m *changelog.Matrix, class changes.Class) string {
	var out []string
	for i := range m.Replied.Each {
		var blamed []string
		for j := range g.All().Each {
			if m.Pending[i][j][class] != 0 {
				blamed = append(blamed, g.Names[j])
			}
		}
		switch {
		case m.Unread.Has(i):
			out = append(out, g.Names[i]+" has unreadable pending counters")
		case blamed != nil:
			out = append(out, g.Names[i]+" blames "+strings.Join(blamed, " and "))
		}
	}
	return strings.Join(out, ", ")
}

// Disagreement is the EIO of a name that leads to different inodes.
type Disagreement struct {
	Dir     fop.GFID
	Name    string
	Holders map[fop.GFID]quorum.Set // the children that have the name, by the inode that it leads to there
}

func (d *Disagreement) Error() string {
	return fmt.Sprintf("%q is a different file on each brick", d.Name)
}

func (d *Disagreement) Unwrap() error { return syscall.EIO }

// Disagreed returns the error for a name that refers to different inodes, which healing the directory usually fixes. It
// wraps ENOTCONN rather than EIO while a brick is offline, since that brick may complete a majority.
func (g *Group) Disagreed(dir fop.GFID, name string, holders map[fop.GFID]quorum.Set) error {
	if g.View().Up != g.All() {
		return &members.Unhealed{GFID: dir, Whole: true, Why: members.ErrDown}
	}
	return &members.Unhealed{GFID: dir, Whole: true, Why: &Disagreement{dir, name, holders}}
}

// LogDisagreement logs that an application gets EIO because a name refers to different inodes.
func (g *Group) LogDisagreement(d *Disagreement) {
	g.LogIOError(d.Dir, d.Name, "name", "split-brain: bricks have different files under the same name", func(
		context.Context) []any {
		var out []string
		for i := range g.All().Each {
			for inode, s := range d.Holders {
				if s.Has(i) {
					out = append(out, g.Names[i]+" has "+inode.String())
				}
			}
		}
		return []any{"bricks", strings.Join(out, ", "), "see", g.splitBrainCommand()}
	})
}

// splitBrainCommand returns the command that lists the volume's split-brains.
func (g *Group) splitBrainCommand() string {
	volume := g.Name
	if end := strings.LastIndex(volume, "-replicate-"); end > 0 {
		volume = volume[:end]
	}
	return "gofs volume heal " + volume + " info split-brain"
}
