package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

// changed prints the outcome of a command that changes a volume's bricks. good is printed after success, and bad before
// the reason of a failure. result fills in the XML of success.
func (c *cli) changed(good, bad string, result func() *xmlText, r *mgmt.VolumeReply, err error) error {
	if done, err := c.report(r, err, func() error { return result().print(c.stdout) }); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("%s: failed: %w", bad, err)
	}
	fmt.Fprintln(c.stdout, good)
	fmt.Fprint(c.stderr, r.Warning)
	if r.Note != "" {
		fmt.Fprintln(c.stderr, r.Note)
	}
	return nil
}

func (c *cli) volumeReplaceBrick(ctx context.Context, args grammar.Args) error {
	q := &mgmt.ReplaceReq{Name: args.Get("<VOLNAME>"), What: "replace", Brick: args.Get("<SOURCE-BRICK>"),
		New: args.Get("<NEW-BRICK>"), Force: true}
	return c.replaceBrick(ctx, q, "replace-brick", "replace-brick commit force operation successful")
}

func refuseResetBrick(_ *cli, m *grammar.Mismatch) error {
	if len(m.Words) != 3 {
		return usage{m.Error()}
	}
	return usage{fmt.Sprintf("Invalid option '%s' for reset-brick. Please enter valid reset-brick command", m.Words[2])}
}

func (c *cli) volumeResetBrick(ctx context.Context, args grammar.Args) error {
	q := &mgmt.ReplaceReq{Name: args.Get("<VOLNAME>"), What: args.Verb(), Brick: args.Get("<SOURCE-BRICK>"),
		New: args.Get("<NEW-BRICK>"), Force: args.Has("force")}
	what := "reset-brick " + strings.Join(args.Keywords(), " ")
	return c.replaceBrick(ctx, q, "reset-brick", what+" operation successful")
}

func (c *cli) replaceBrick(ctx context.Context, q *mgmt.ReplaceReq, word, good string) error {
	if q.New != "" {
		if err := c.checkNew(ctx, []string{q.New}); err != nil {
			return err
		}
	}
	stop := c.watchCopying(ctx, q.Name, func(j *mgmt.Job) bool { return j.From == q.Brick })
	r, err := mgmt.VolumeReplaceBrick.Call(ctx, c.conn, q)
	if stop(); err != nil && ctx.Err() != nil {
		err = mgmt.Errorf("it was interrupted. If the brick has begun to move, that goes on; see 'gofs job list'")
	}
	result := func() *xmlText { return newXMLCode(0, 0, good) }
	return c.changed("volume "+word+": success: "+good, "volume "+word, result, r, err)
}

// checkNew is checkBricks with the daemon's address.
func (c *cli) checkNew(ctx context.Context, bricks []string) error {
	node, err := mgmt.NodeInfo.Call(ctx, c.conn, nil)
	if err != nil {
		return err
	}
	return checkBricks(bricks, node.Host)
}

func (c *cli) volumeAddBrick(ctx context.Context, args grammar.Args) error {
	q, err := addRequest(args)
	if err != nil {
		return err
	}
	if err := c.checkNew(ctx, q.Bricks); err != nil {
		return err
	}
	if q.Replica == 2 && q.Arbiter == 0 && !q.Force && !c.ask(replica2Warning) {
		return usage{errDeclined.Error()}
	}
	r, err := mgmt.VolumeAddBrick.Call(ctx, c.conn, q)
	result := func() *xmlText {
		x := newXML(nil)
		x.leaf("cliOp", "volAddBrick")
		x.leaf("output", "Add Brick successful")
		return x
	}
	return c.changed("volume add-brick: success", "volume add-brick", result, r, err)
}

func addRequest(args grammar.Args) (*mgmt.AddReq, error) {
	q := &mgmt.AddReq{Name: args.Get("<VOLNAME>"), Bricks: args.All("<NEW-BRICK>"), Force: args.Has("force")}
	if q.Replica, _ = strconv.Atoi(args.Get("replica")); args.Has("replica") && q.Replica < 2 {
		return nil, usage{"replica count should be greater than 1"}
	}
	if args.Has("arbiter") {
		if args.Get("arbiter") != "1" || q.Replica > 3 {
			return nil, usage{"For arbiter configuration, replica count must be 3 and arbiter count must be 1. " +
				"The 3rd brick of the replica will be the arbiter\n" +
				"Use 'replica 2 arbiter 1' or 'replica 3 arbiter 1'; both mean two copies and an arbiter."}
		}
		q.Arbiter = 1
	}
	return q, nil
}

const removeWarning = "Remove-brick force will not migrate files from the removed bricks, so they will no longer be " +
	"available on the volume.\nDo you want to continue?"

func (c *cli) volumeRemoveBrick(ctx context.Context, args grammar.Args) error {
	q, err := removeRequest(args)
	if err != nil {
		return err
	}
	if q.What == "force" && !c.ask(removeWarning) {
		return errDeclined
	}
	what := q.What
	if what == "force" {
		what = "commit force"
	}
	r, err := mgmt.VolumeRemoveBrick.Call(hurryIf(ctx, q.What == mgmt.OrderStatus), c.conn, q)
	if done, err := c.report(r, err, func() error { return removalXML(what, r.Job).print(c.stdout) }); done {
		return err
	}
	if err != nil {
		return fmt.Errorf("volume remove-brick %s: failed: %w", what, err)
	}
	success := "volume remove-brick " + what + ": success"
	switch what {
	case "start":
		fmt.Fprintf(c.stdout, "%s\nID: %s\n", success, r.Job.ID)
	case "status":
		c.printJob(r.Job)
	case "stop":
		c.printJob(r.Job)
		fmt.Fprintln(c.stdout, stopText("remove-brick"))
	case "commit":
		fmt.Fprintf(c.stdout, "%s\n%s\n", success, commitText)
	default:
		fmt.Fprintln(c.stdout, success)
	}
	fmt.Fprint(c.stderr, r.Warning)
	return nil
}

// commitText replaces GlusterFS's advice to look for files that were left behind: gofs refuses the commit if any are.
const commitText = "No files are left on the removed bricks, so their directories can be deleted."

// removalXML is the XML of volume remove-brick; j is nil if the command has no job to show.
func removalXML(what string, j *mgmt.Job) *xmlText {
	if j == nil {
		x := newXMLCode(0, 0, "Remove Brick "+what+" successful")
		x.leaf("volRemoveBrick", "")
		return x
	}
	x := newXML(nil)
	x.open("volRemoveBrick")
	x.leaf("task-id", j.ID)
	if what != "start" {
		jobXML(x, j)
	}
	x.close("volRemoveBrick")
	return x
}

func removeRequest(args grammar.Args) (*mgmt.RemoveReq, error) {
	q := &mgmt.RemoveReq{Name: args.Get("<VOLNAME>"), Bricks: args.All("<BRICK>"),
		What: args.Which("start", "stop", "status", "commit", "force")}
	if q.Replica, _ = strconv.Atoi(args.Get("replica")); args.Has("replica") && q.Replica < 1 {
		return nil, usage{"replica count should be greater than 0 in case of remove-brick"}
	}
	for _, b := range q.Bricks {
		if strings.LastIndex(b, ":/") <= 0 {
			return nil, usage{fmt.Sprintf("wrong brick type: %s, use <HOSTNAME>:<export-dir-abs-path>", b)}
		}
	}
	return q, nil
}
