package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
)

// A client gets the same answer for a volume that refuses it as for one that does not exist, so that it cannot try out
// names. The log says which it was.

// handshake answers a call that is not a file operation.
func (c *conn) handshake(ctx context.Context, call *gluster.Call) error {
	is := func(p gluster.Program, procedure uint32) bool {
		return call.Program == p && call.Procedure == procedure
	}
	switch {
	case is(gluster.Dump, gluster.DumpPrograms):
		c.send(call.Programs())
	case is(gluster.Dump, gluster.DumpPing), is(gluster.Handshake, gluster.HandshakePing):
		c.send(call.Pong())
	case is(gluster.Handshake, gluster.GetSpec):
		return c.getSpec(ctx, call)
	case is(gluster.Handshake, gluster.GetVolume):
		return c.getVolume(ctx, call)
	case is(gluster.Handshake, gluster.SetVolume):
		return c.setVolume(ctx, call)
	default:
		c.send(call.Unavailable())
	}
	return nil
}

// welcome lets an admitted client stay connected.
func (c *conn) welcome() {
	c.visit.Proven()
	c.nc.SetReadDeadline(time.Time{})
}

func (c *conn) getSpec(ctx context.Context, call *gluster.Call) error {
	id, err := call.VolfileID()
	if err != nil {
		return err
	}
	name := strings.TrimSuffix(strings.TrimPrefix(id, "/"), ".tcp")
	if _, _, err := c.admit(c.nc.RemoteAddr(), name); err != nil {
		c.visit.Log(c.log, slog.LevelWarn, "refused a client", "volume", name, "reason", err)
		c.send(call.Volfile("", syscall.ENOENT))
		return nil
	}
	c.welcome()
	c.redirect.Do(func() { c.tasks.Go(func() { c.endWhenRedirected(ctx) }) })
	c.send(call.Volfile(clientVolfile(name, c.nc.LocalAddr()), 0, c.gate.wayBack(c.nc.LocalAddr())...))
	return nil
}

// clientVolfile points a client to the address at which it has reached us, which may be a floating one.
//
// It has no write-behind, which silently drops acknowledged writes when the client moves on from a dead gateway, and no
// quiesce, which ignores O_APPEND.
func clientVolfile(name string, at net.Addr) string {
	host, port, _ := net.SplitHostPort(at.String())
	family := "inet"
	if strings.Contains(host, ":") {
		family = "inet6"
	}
	g := &volfile.Graph{}
	g.Add(&volfile.Node{Name: name + "-gateway", Type: "protocol/client", Options: []volfile.Option{
		{Key: "remote-host", Value: host}, {Key: "remote-port", Value: port}, {Key: "remote-subvolume", Value: name},
		{Key: "transport-type", Value: "socket"}, {Key: "transport.address-family", Value: family},
		{Key: "strict-locks", Value: "on"}}})
	return g.String()
}

func (c *conn) getVolume(ctx context.Context, call *gluster.Call) error {
	asked, err := call.Settings()
	if err != nil {
		return err
	}
	var v *volume
	if _, _, err = c.admit(c.nc.RemoteAddr(), asked["volname"]); err == nil {
		v, err = c.use(ctx, asked["volname"])
	}
	if err != nil {
		c.send(call.VolumeInfo("", syscall.ENOENT))
		return nil
	}
	defer c.release(v)
	c.send(call.VolumeInfo(v.graph.VolumeID(), 0))
	return nil
}

// A finalRefusal makes a client give up, and unmount if it has mounted. After any other refusal it tries again.
type finalRefusal struct{ error }

func (c *conn) setVolume(ctx context.Context, call *gluster.Call) error {
	asked, err := call.Settings()
	if err != nil {
		return err
	} else if c.attached != nil {
		return errors.New("the client has repeated its handshake")
	}
	name := asked["remote-subvolume"]
	if path.IsAbs(name) { // a graph from before the adoption, which goes on looking for its bricks
		c.send(call.Attached(gluster.Settings{"ERROR": "gofs has taken over this brick"}, syscall.ENOENT))
		return io.EOF
	}
	reply := gluster.Settings{"ERROR": "Success", "process-uuid": fop.NewGFID().String(), "child_up": "1"}
	if _, _, err = c.admitTo(asked); err == nil {
		c.welcome()
		c.attached = make(chan struct{})
		attach := func() error { return c.attach(ctx, asked) }
		if c.gate.arrive(c, mgmt.GlusterClient{ID: asked["process-uuid"], Volume: name}) {
			record := call.Attached(reply, 0)
			c.tasks.Go(func() { c.attachLater(ctx, record, attach) })
			return nil
		}
		err = attach()
	}
	if err != nil {
		text, errno := "the volume is not available; see the gateway's log", syscall.EAGAIN
		if errors.As(err, new(finalRefusal)) {
			text, errno = err.Error(), syscall.EACCES
		}
		c.send(call.Attached(gluster.Settings{"ERROR": text}, errno))
		return fmt.Errorf("volume %.64s: %w", name, err)
	}
	reply["volume-id"] = c.session.volume.contentsID()
	c.send(call.Attached(reply, 0))
	return nil
}

// admitTo is admit for the volume and directory that a handshake asks for.
func (c *conn) admitTo(asked gluster.Settings) (permit.Rights, <-chan struct{}, error) {
	rights, changed, err := c.admit(c.nc.RemoteAddr(), asked["remote-subvolume"])
	if err == nil && !rights.Covers(path.Join("/", asked["subdir-mount"])) {
		err = finalRefusal{fmt.Errorf("auth.allow admits this client only to %s", strings.Join(rights.Dirs, ", "))}
	}
	return rights, changed, err
}

// attach begins the session that a handshake asks for, and keeps its rights up to date.
func (c *conn) attach(ctx context.Context, asked gluster.Settings) error {
	name, dir := asked["remote-subvolume"], path.Join("/", asked["subdir-mount"])
	rights, changed, err := c.admitTo(asked)
	if err != nil {
		return err
	}
	v, err := c.use(ctx, name)
	if err != nil {
		return err
	}
	if known := asked["volume-id"]; known != "" && known != v.contentsID() {
		c.release(v)
		return errors.New("it was restored to a snapshot or created anew since this client mounted it; stop the " +
			"client's programs, and mount it again")
	}
	if c.session, err = newSession(ctx, v, c.account, rights, dir); err != nil {
		c.release(v)
		return err
	}
	if c.session.fuse = strings.HasPrefix(asked["process-name"], "fuse"); !c.session.fuse {
		c.tasks.Go(func() { c.expireCaches(ctx) })
	}
	c.visit.Log(c.log, slog.LevelInfo, "a client has connected", "volume", name, "program", asked["process-name"])
	close(c.attached)
	c.tasks.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-changed:
			}
			if rights, changed, err = c.admit(c.nc.RemoteAddr(), name); err != nil {
				c.end(err)
				return
			}
			c.session.view.Set(rights)
		}
	})
	return nil
}
