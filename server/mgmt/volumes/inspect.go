package volumes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Options that are set while a volume is profiled, as in GlusterFS. The bricks count always;
// these say that the profile may be shown.
const (
	countHits = "diagnostics.count-fop-hits"
	measure   = "diagnostics.latency-measurement"
)

// Profiled tells whether volume profile is started.
func Profiled(v *store.Volume) bool {
	for _, key := range []string{measure, countHits} {
		value, _ := v.Option(key)
		if !parse.IsOn(value) {
			return false
		}
	}
	return true
}

func (vs *Volumes) profile(ctx context.Context, q *mgmt.ProfileReq) (*mgmt.ProfileReply, error) {
	v, err := vs.pool.Volume(q.Name)
	if err != nil {
		return nil, err
	}
	switch r := (&mgmt.ProfileReply{Name: v.Name}); {
	case q.Op == mgmt.ProfileStart && Profiled(v):
		return nil, mgmt.Errorf("Profile on Volume %s is already started", v.Name)
	case q.Op == mgmt.ProfileStart:
		on := []store.Option{{Key: measure, Value: "on"}, {Key: countHits, Value: "on"}}
		_, err := vs.pool.Commit(ctx, &store.Command{SetOptions: &store.SetOptions{Name: v.Name, Options: on}})
		return r, err
	case !Profiled(v):
		return nil, mgmt.Errorf("Profile on Volume %s is not started", v.Name)
	case q.Op == mgmt.ProfileStop:
		_, err := vs.pool.Commit(ctx, &store.Command{ResetOptions: &store.ResetOptions{Name: v.Name,
			Keys: []string{measure, countHits}}})
		return r, err
	case q.Op == mgmt.ProfileInfo:
		return vs.profileInfo(ctx, v, &q.ProfileAsk)
	}
	return nil, mgmt.Errorf("unknown profile operation %q", q.Op)
}

func (vs *Volumes) profileInfo(
	ctx context.Context, v *store.Volume, args *mgmt.ProfileAsk) (*mgmt.ProfileReply, error) {

	if v.Status != store.Started {
		return nil, mgmt.Errorf("Volume %s is not started.", v.Name)
	}
	r := &mgmt.ProfileReply{Name: v.Name}
	for _, a := range ask(ctx, vs, v, "", mgmt.AskProfile, args) {
		b := mgmt.BrickProfiles{Brick: a.Brick}
		if a.Err != nil {
			b.Error = a.Err.Error()
		} else {
			b.ProfileReport = *a.Reply
		}
		r.Bricks = append(r.Bricks, b)
	}
	return r, nil
}

func (vs *Volumes) top(ctx context.Context, q *mgmt.TopReq) (*mgmt.TopReply, error) {
	v, err := vs.started(q.Name, "Volume %s is not started.")
	if err != nil {
		return nil, err
	}
	q.Brick = brickName(q.Brick)
	if !hasBrick(v, q.Brick) {
		return nil, mgmt.Errorf("Incorrect brick %s for volume %s", q.Brick, v.Name)
	}
	r := &mgmt.TopReply{Name: v.Name, Bricks: []mgmt.BrickTop{}}
	for _, a := range ask(ctx, vs, v, q.Brick, mgmt.AskTop, &q.TopAsk) {
		b := mgmt.BrickTop{Brick: a.Brick}
		if a.Err != nil {
			b.Error = a.Err.Error()
		} else {
			b.TopReport = *a.Reply
		}
		r.Bricks = append(r.Bricks, b)
	}
	return r, nil
}

// statedump makes the bricks that run, or one client, write their state to files.
func (vs *Volumes) statedump(ctx context.Context, q *mgmt.StatedumpReq) (*mgmt.FilesReply, error) {
	v, err := vs.started(q.Name, "Volume %s is not in the started state")
	switch {
	case err != nil:
		return nil, err
	case q.Client != "":
		return vs.dumpClient(ctx, v, q)
	case q.Daemon == "quotad" && v.Quota.On:
		return nil, mgmt.Errorf("gofs enforces quotas without a quota daemon")
	case q.Daemon == "quotad":
		return nil, mgmt.Errorf("Quota is not enabled on volume %s", v.Name)
	case q.Daemon != "":
		return nil, mgmt.Errorf("To dump the NFS server's state, send its process SIGUSR1")
	}
	r := &mgmt.FilesReply{Files: []string{}}
	for _, a := range ask(ctx, vs, v, "", mgmt.AskDump, &mgmt.DumpAsk{Parts: q.Parts}) {
		if a.Err == nil {
			r.Files = append(r.Files, a.Host+":"+a.Reply.File)
		} else if a.Online {
			return nil, mgmt.Errorf("brick %s: %v", a.Name(), a.Err)
		}
	}
	return r, nil
}

// dumpClient asks a mount on this machine, by its process number.
func (vs *Volumes) dumpClient(ctx context.Context, v *store.Volume, q *mgmt.StatedumpReq) (*mgmt.FilesReply, error) {
	host, number, _ := strings.Cut(q.Client, ":")
	pid, err := strconv.Atoi(number)
	if err != nil || pid <= 0 || host == "" {
		return nil, mgmt.Errorf("%s is not a valid client; use <hostname:process-id>", q.Client)
	}
	if own, _ := os.Hostname(); host != "localhost" && host != own && !vs.pool.IsSelf(ctx, host) {
		return nil, mgmt.Errorf("Process %d is not on this node: run the command on %s, or send the process SIGUSR1",
			pid, host)
	}
	ctx, cancel := context.WithTimeout(ctx, bricks.AnswerTime)
	defer cancel()
	c, err := mgmt.Dial(ctx, filepath.Join(vs.runDir, mgmt.MountSocket(pid)))
	if err != nil {
		return nil, mgmt.Errorf("Process %d is not a mount of volume %s on this node", pid, v.Name)
	}
	defer c.Close()
	m, err := mgmt.AskMetrics.Call(ctx, c, nil)
	if err != nil {
		return nil, err
	}
	if m.Volume != v.Name {
		return nil, mgmt.Errorf("Process %d is not a mount of volume %s on this node", pid, v.Name)
	}
	report, err := mgmt.AskDump.Call(ctx, c, nil)
	if err != nil {
		return nil, err
	}
	return &mgmt.FilesReply{Files: []string{host + ":" + report.File}}, nil
}

func (vs *Volumes) clearLocks(ctx context.Context, q *mgmt.ClearReq) (*mgmt.ClearReply, error) {
	v, err := vs.started(q.Name, "Volume %s is not started")
	if err != nil {
		return nil, err
	}
	r := &mgmt.ClearReply{Bricks: []mgmt.BrickCleared{}}
	missing := 0
	var failed error
	for _, a := range ask(ctx, vs, v, "", mgmt.AskClear, &q.ClearAsk) {
		switch {
		case a.Err == nil:
			r.Bricks = append(r.Bricks, mgmt.BrickCleared{Brick: a.Brick, ClearReport: *a.Reply})
		case a.Code == mgmt.CodeNoFile:
			missing++
		default:
			failed = mgmt.Errorf("brick %s: %v", a.Name(), a.Err)
		}
	}
	switch {
	case len(r.Bricks) > 0:
		return r, nil
	case missing > 0:
		return nil, &mgmt.Error{Code: mgmt.CodeNoFile,
			Message: "clear-locks getxattr command failed. Reason: No such file or directory"}
	}
	return nil, failed
}

// barrier raises or lowers the barrier of all bricks that run. If one brick cannot raise it, those that did lower it
// again.
func (vs *Volumes) barrier(ctx context.Context, q *mgmt.BarrierReq) error {
	v, err := vs.started(q.Name, "Volume %s is not started")
	if err != nil {
		return err
	}
	if q.Op != "enable" && q.Op != "disable" {
		return mgmt.Errorf("Failed to reconfigure barrier.")
	}
	var failed error
	var done []string
	for _, a := range ask(ctx, vs, v, "", mgmt.AskBarrier, &mgmt.BarrierAsk{Up: q.Op == "enable"}) {
		switch {
		case a.Error == "":
			done = append(done, a.Name())
		case a.Online || failed == nil:
			failed = &mgmt.Error{Code: a.Code, Message: a.Error}
		}
	}
	if failed == nil || q.Op == "disable" && len(done) > 0 {
		return nil
	}
	if q.Op == "enable" {
		for _, brick := range done {
			ask(ctx, vs, v, brick, mgmt.AskBarrier, &mgmt.BarrierAsk{})
		}
	}
	return failed
}

func (vs *Volumes) rotateLog(ctx context.Context, q *mgmt.RotateReq) error {
	v, err := vs.started(q.Name, "Volume %s needs to be started before log rotate.")
	if err != nil {
		return err
	}
	q.Brick = brickName(q.Brick)
	if !hasBrick(v, q.Brick) {
		return mgmt.Errorf("Incorrect brick %s for volume %s", q.Brick, v.Name)
	}
	var failed []error
	for _, a := range ask(ctx, vs, v, q.Brick, mgmt.AskRotate, &mgmt.None{}) {
		if a.Error != "" && (a.Online || q.Brick != "") {
			failed = append(failed, fmt.Errorf("brick %s: %s", a.Name(), a.Error))
		}
	}
	if err := errors.Join(failed...); err != nil {
		return mgmt.Errorf("%v", err)
	}
	return nil
}

// sync is volume sync. All nodes of a pool have the same configuration, so that there is nothing to take from another
// one.
func (vs *Volumes) sync(ctx context.Context, q *mgmt.SyncReq) error {
	if vs.pool.IsSelf(ctx, q.Host) || q.Host == "localhost" {
		return mgmt.Errorf("sync from localhost not allowed")
	}
	if _, ok := vs.pool.Find(ctx, q.Host); !ok {
		return mgmt.Errorf("%s, is not a friend", q.Host)
	}
	if q.Name != "" && q.Name != all && vs.pool.State().Volumes[q.Name] == nil {
		return mgmt.Errorf("Volume %s does not exist", q.Name)
	}
	return nil
}
