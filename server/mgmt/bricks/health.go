package bricks

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/usagefile"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

// Health looks at this node's bricks of a started volume, and lists the mounts of each. A frozen brick takes
// AnswerTime, and counts as offline. If ctx ends first, the supervisor's last knowledge counts.
func (b *Bricks) Health(ctx context.Context, v *store.Volume) (out []mgmt.BrickHealth, mounts []mgmt.Mount) {
	hasTrash := volgen.HasTrash(volfiles.Definition(v))
	for _, a := range b.Ask(ctx, v, mgmt.AskStatus.Question(v.Name, "", &mgmt.None{})) {
		h := mgmt.BrickHealth{Brick: a.Brick, State: mgmt.BrickOffline, Room: SpaceOf(a.Path)}
		h.Exposed = isExposed(a.Path)
		online := false
		end, limited := ctx.Deadline()
		switch status, err := mgmt.AskStatus.Read(&a); {
		case err == nil:
			online, h.Reason, h.Used, h.Traffic = status.Serving, status.Reason, status.Used, status.Traffic
			h.Newest, h.Outdated, h.Unfit = &status.Newest, outdatedAmong(status.Clients, v.Name), status.Unfit
			h.Hang = status.Hang
			connected := mountsAmong(b.pool.State(), status.Clients, v.Name)
			mounts, h.Mounts = append(mounts, connected...), len(connected)
			if online && hasTrash {
				h.Available = b.available(ctx, v, a.Name())
			}
		case a.Silent && ctx.Err() == nil && (!limited || time.Now().Before(end)): // Err may come a little late
			h.Reason = a.Error
		default:
			known := b.procs.State(ctx, a.Path)
			online, h.Reason = known.Online, known.Reason
		}
		if why := b.whyStopped(v, a.ID); why != "" {
			h.Reason = why
		} else if !b.mayRun(v) {
			h.Reason = "its node has lost the server quorum"
		}
		if h.Misaddressed = b.pool.Misaddressed(a.Host); h.Misaddressed {
			online, h.Reason = false, misaddressed(a.Host)
		}
		if !online && v.Provision != nil {
			h.Used = usagefile.Total(a.Path)
		}
		if online {
			h.State = mgmt.BrickOnline
		} else if !a.Silent && (!a.Online || strings.HasPrefix(h.Reason, mgmt.DiskFailed)) { // a disk may hang
			h.Directory, h.Reason = examineDirectory(&v.Bricks[v.BrickCalled(a.Name())], h.Reason)
		}
		out = append(out, h)
	}
	if v.Quota.On && slices.ContainsFunc(out, func(h mgmt.BrickHealth) bool { return h.State == mgmt.BrickOnline }) {
		q := mgmt.AskQuota.Question(v.Name, "", &mgmt.QuotaAsk{Fullest: mgmt.FullestQuotas})
		for i, a := range b.Ask(ctx, v, q) {
			out[i].Quota, _ = mgmt.AskQuota.Read(&a)
		}
	}
	return out, mounts
}

// available returns nil if the brick does not answer.
func (b *Bricks) available(ctx context.Context, v *store.Volume, brick string) *mgmt.Available {
	for _, a := range b.Ask(ctx, v, mgmt.AskAvailable.Question(v.Name, brick, &mgmt.None{})) {
		if r, err := mgmt.AskAvailable.Read(&a); err == nil {
			return r
		}
	}
	return nil
}

// mountsAmong leaves heal daemons and rebalances out.
func mountsAmong(s *store.State, clients []mgmt.ClientInfo, volume string) (out []mgmt.Mount) {
	for _, c := range clients {
		if !c.Mount {
			continue
		}
		m := processOf(&c, volume)
		if invited := s.ClientWith(c.Key); invited != nil {
			m.Machine = invited.Name
		}
		out = append(out, m)
	}
	return out
}

// outdatedAmong returns the clients that support less than this daemon.
func outdatedAmong(clients []mgmt.ClientInfo, volume string) (out []mgmt.OutdatedClient) {
	for _, c := range clients {
		if c.Newest < feature.Supported().Newest {
			out = append(out, mgmt.OutdatedClient{Mount: processOf(&c, volume), Label: c.Label, Newest: c.Newest})
		}
	}
	return out
}

// processOf names a client of a volume. Those call themselves HOST-PID-VOLUME-client-N.
func processOf(c *mgmt.ClientInfo, volume string) mgmt.Mount {
	m := mgmt.Mount{Process: c.Name, Address: c.Addr}
	if at := strings.LastIndex(c.Name, "-"+volume+"-client-"); at > 0 {
		m.Process = c.Name[:at]
	}
	if host, _, err := net.SplitHostPort(c.Addr); err == nil {
		m.Address = host
	}
	return m
}

// SpaceOf is the part of DiskOf that is cheap enough for thousands of bricks. It is zero if dir cannot be had.
func SpaceOf(dir string) mgmt.Room {
	var fs unix.Statfs_t
	var st unix.Stat_t
	if unix.Statfs(dir, &fs) != nil || unix.Stat(dir, &st) != nil {
		return mgmt.Room{}
	}
	size := uint64(fs.Bsize)
	return mgmt.Room{Filesystem: st.Dev, Total: fs.Blocks * size, Free: min(fs.Bfree, fs.Blocks) * size,
		Inodes: fs.Files, FreeInodes: min(fs.Ffree, fs.Files)}
}
