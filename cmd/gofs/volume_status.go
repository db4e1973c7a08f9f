package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
)

const rule = "------------------------------------------------------------------------------"

// Things that status can show. Those of statusViews are in the bricks' memory.
const (
	showClients    = "clients"
	showClientList = "client-list"
	showTasks      = "tasks"
)

var statusViews = []string{mgmt.ViewMem, mgmt.ViewInode, mgmt.ViewFD, mgmt.ViewCallpool}

// statusKind returns what a keyword asks status to show, or "" for one that selects something else. The keyword may be
// an abbreviation.
func statusKind(keyword string) string {
	for _, kind := range append([]string{"detail", showClients, showClientList, showTasks}, statusViews...) {
		if strings.HasPrefix(kind, keyword) {
			return kind
		}
	}
	return ""
}

// statusRequest also returns what is to be shown.
func statusRequest(args grammar.Args) (q *mgmt.StatusReq, show string, err error) {
	q = &mgmt.StatusReq{Name: args.GetOr("<VOLNAME>", "all"),
		Brick: args.GetOr("<BRICK>", args.Which("nfs", "shd", "quotad"))}
	for _, keyword := range args.Keywords() {
		show = statusKind(keyword)
	}
	if q.Detail = show == "detail"; slices.Contains(statusViews, show) {
		q.View = show
	}
	if q.Brick != "" && q.Name == "all" {
		return nil, "", usage{brickOfAll}
	}
	return q, show, nil
}

const brickOfAll = `Cannot specify brick/nfs for "all"`

// refuseStatus has GlusterFS's words for a wrong third argument.
func refuseStatus(_ *cli, m *grammar.Mismatch) error {
	switch {
	case len(m.Words) != 3:
		return usage{m.Error()}
	case m.Words[0] == "all":
		return usage{brickOfAll}
	case m.Words[2] == showTasks:
		return usage{"Tasks status not available for bricks"}
	}
	return usage{m.Words[2] + " is not a valid status option"}
}

// service is the answer about a process that a volume does not have; nil: word is none.
func service(volume, word string, replicated bool) error {
	switch word {
	case "shd":
		if !replicated {
			return fmt.Errorf("Volume %s is not Self-heal compatible", volume)
		}
		return fmt.Errorf("No self-heal daemon is running for volume %s", volume)
	case "quotad":
		return fmt.Errorf("Volume %s does not have quota enabled", volume)
	case "bitd":
		return fmt.Errorf("Volume %s does not have bitrot enabled", volume)
	case "scrub":
		return fmt.Errorf("Volume %s does not have bitrot enabled. Scrubber will be enabled automatically if bitrot "+
			"is enabled", volume)
	case "snapd":
		return fmt.Errorf("Volume %s does not have uss enabled", volume)
	}
	return nil
}

// status asks the daemon. Words for processes that bricks are not take their places.
func (c *cli) status(ctx context.Context, q *mgmt.StatusReq) (*mgmt.StatusReply, error) {
	word := q.Brick
	switch word {
	case "nfs", "shd", "quotad", "bitd", "scrub", "snapd":
		q.Brick = ""
		r, err := mgmt.VolumeStatus.Call(mgmt.InAHurry(ctx), c.conn, q)
		if err != nil {
			return nil, err
		}
		if (word == "shd" || word == "nfs") && len(r.Volumes) == 1 && keepDaemons(&r.Volumes[0], word == "nfs") {
			return r, nil
		} else if word == "nfs" { // GlusterFS without its NFS server shows the bricks
			return r, nil
		}
		vols, err := mgmt.VolumeInfo.Call(ctx, c.conn, &mgmt.NameReq{Name: q.Name})
		if err != nil {
			return nil, err
		}
		feature := map[string]string{"bitd": "features.bitrot", "scrub": "features.bitrot", "quotad": "features.quota",
			"snapd": "features.uss"}[word]
		enables := func(o mgmt.Option) bool { return o.Key == feature && parse.IsOn(o.Value) }
		if len(vols) > 0 && slices.ContainsFunc(vols[0].Options, enables) {
			return r, nil // the bricks do the work of these daemons
		}
		reason := service(q.Name, word, len(vols) > 0 && vols[0].Replica > 1)
		return nil, &mgmt.Error{Code: mgmt.CodeInternal, Message: reason.Error()}
	}
	return mgmt.VolumeStatus.Call(mgmt.InAHurry(ctx), c.conn, q)
}

// keepDaemons leaves only a volume's NFS servers, or only its heal daemons, if it has any. It reports whether it has.
func keepDaemons(v *mgmt.VolumeProcesses, nfs bool) bool {
	kept := slices.DeleteFunc(slices.Clone(v.Daemons), func(p mgmt.ProcessState) bool {
		return p.Name == mgmt.S3ServerName || (p.Port != 0) != nfs
	})
	if len(kept) > 0 {
		v.Bricks, v.Daemons = nil, kept
	}
	return len(kept) > 0
}

func (c *cli) volumeStatus(ctx context.Context, args grammar.Args) error {
	q, show, err := statusRequest(args)
	if err != nil {
		return err
	}
	tasks := q.Brick == ""
	r, err := c.status(ctx, q)
	switch {
	case err != nil && !refused(err):
		return err
	case c.json:
		return c.printJSON(r, err)
	case c.xml && err != nil:
		x := newXML(err)
		x.leaf("cliOp", "volStatus")
		x.leaf("output", err)
		return x.print(c.stdout)
	case c.xml:
		return c.printStatusXML(r, tasks, show)
	case err != nil:
		return err
	}
	if len(r.Volumes) == 0 && len(r.NotStarted) == 0 {
		fmt.Fprintln(c.stderr, "No volumes present")
	}
	for _, a := range r.Away {
		state := "not connected"
		if a.Silent {
			state = "silent (not connected, frozen or overloaded)"
		} else if a.Since != "" {
			state += ", since " + a.Since
		}
		fmt.Fprintf(c.stderr, "Node %s is %s; its bricks are not shown\n", a.Host, state)
	}
	for _, name := range r.NotStarted {
		fmt.Fprintf(c.stderr, "Volume %s is not started\n", name)
	}
	for i := range r.Volumes {
		c.printVolumeStatus(&r.Volumes[i], show, tasks)
	}
	for _, v := range r.Volumes {
		for _, b := range v.Bricks {
			if b.Reason != "" { // the table has no room for it
				fmt.Fprintf(c.stderr, "Brick %s: %s\n", b.Name(), b.Reason)
			}
		}
	}
	return nil
}

func (c *cli) printVolumeStatus(v *mgmt.VolumeProcesses, show string, tasks bool) {
	switch show {
	case showClients:
		c.printClients(v)
	case showClientList:
		c.printClientList(v)
	case showTasks:
		c.printTasks(v)
	case "detail":
		c.printDetail(v)
	case "":
		c.printStatus(v, tasks)
	default:
		c.printView(v, show)
	}
}

// printStatus prints one volume's table. A brick asked for by name has no tasks.
func (c *cli) printStatus(v *mgmt.VolumeProcesses, tasks bool) {
	fmt.Fprintf(c.stdout, "Status of volume: %s\n%-43s %s\n%s\n", v.Name, "Gluster process",
		"TCP Port  RDMA Port  Online  Pid", rule)
	for _, b := range v.Bricks {
		name := "Brick " + b.Host + ":" + b.Path
		for len(name) > 43 {
			fmt.Fprintln(c.stdout, name[:43])
			name = name[43:]
		}
		port, rdma, online, pid := columns(&b)
		fmt.Fprintf(c.stdout, "%-43s %-10s%-11s%-8s%-5s\n", name, port, rdma, online, pid)
	}
	for _, p := range v.Daemons {
		port, rdma, online, pid := columns(&mgmt.BrickState{Online: p.Online, Port: p.Port, PID: p.PID})
		if p.Port == 0 {
			port, rdma = "N/A", "N/A"
		}
		fmt.Fprintf(c.stdout, "%-43s %-10s%-11s%-8s%-5s\n", p.Name+" on "+p.Host, port, rdma, online, pid)
	}
	fmt.Fprintln(c.stdout, " ")
	if tasks {
		c.printTasks(v)
	}
}

// printTasks prints the rebalances, and the bricks that are drained.
func (c *cli) printTasks(v *mgmt.VolumeProcesses) {
	fmt.Fprintf(c.stdout, "Task Status of Volume %s\n%s\n", v.Name, rule)
	if len(v.Tasks) == 0 {
		fmt.Fprintln(c.stdout, "There are no active volume tasks")
	}
	for i := range v.Tasks {
		j := &v.Tasks[i]
		_, status := jobStatus("", j.State)
		fmt.Fprintf(c.stdout, "%-20s : %-20s\n%-20s : %-20s\n", "Task", jobkind.Of(j.Kind).Task, "ID", j.ID)
		if len(j.Bricks) > 0 {
			fmt.Fprintf(c.stdout, "%-20s\n%s\n", "Removed bricks:", strings.Join(j.Bricks, "\n"))
		}
		fmt.Fprintf(c.stdout, "%-20s : %-20s\n", "Status", status)
	}
	fmt.Fprintln(c.stdout, " ")
}

// tasksXML prints the tasks of a volume.
func tasksXML(x *xmlText, v *mgmt.VolumeProcesses) {
	if len(v.Tasks) == 0 {
		x.leaf("tasks", "")
		return
	}
	x.open("tasks")
	for i := range v.Tasks {
		j := &v.Tasks[i]
		code, status := jobStatus("", j.State)
		x.open("task")
		x.leaf("type", jobkind.Of(j.Kind).Task)
		x.leaf("id", j.ID)
		x.leaf("status", code)
		x.leaf("statusStr", status)
		if len(j.Bricks) > 0 {
			x.open("params")
			for _, b := range j.Bricks {
				x.leaf("brick", b)
			}
			x.close("params")
		}
		x.close("task")
	}
	x.close("tasks")
}

// columns are the values of a brick in the table.
func columns(b *mgmt.BrickState) (port, rdma, online, pid string) {
	if !b.Online {
		return "N/A", "N/A", "N", "N/A"
	}
	return strconv.Itoa(b.Port), "0", "Y", strconv.Itoa(b.PID)
}

func (c *cli) printDetail(v *mgmt.VolumeProcesses) {
	fmt.Fprintf(c.stdout, "Status of volume: %s\n", v.Name)
	for _, b := range v.Bricks {
		port, rdma, online, pid := columns(&b)
		rows := [][2]string{{"Brick", "Brick " + b.Host + ":" + b.Path}, {"TCP Port", port}, {"RDMA Port", rdma},
			{"Online", online}, {"Pid", pid}}
		if d := b.Disk; d != nil {
			rows = append(rows, [][2]string{{"File System", d.FS}, {"Device", d.Device},
				{"Mount Options", d.Options}}...)
			if d.InodeSize > 0 {
				rows = append(rows, [2]string{"Inode Size", strconv.Itoa(d.InodeSize)})
			} else {
				rows = append(rows, [2]string{"Inode Size", "N/A"})
			}
			rows = append(rows, [][2]string{{"Disk Space Free", human(d.Free)}, {"Total Disk Space", human(d.Total)},
				{"Inode Count", fmt.Sprint(d.Inodes)}, {"Free Inodes", fmt.Sprint(d.FreeInodes)}}...)
		}
		fmt.Fprintln(c.stdout, rule)
		for _, r := range rows {
			fmt.Fprintf(c.stdout, "%-20s : %-20s\n", r[0], r[1])
		}
	}
	fmt.Fprintln(c.stdout, " ")
}

// human prints a size as GlusterFS does.
func human(n uint64) string {
	if n < 1024 {
		return fmt.Sprintf("%dBytes", n)
	}
	f := float64(n)
	for _, unit := range []string{"KB", "MB", "GB", "TB"} {
		f /= 1024
		if f < 1024 {
			return fmt.Sprintf("%.1f%s", f, unit)
		}
	}
	return fmt.Sprintf("%.1fPB", f/1024)
}

func (c *cli) printClients(v *mgmt.VolumeProcesses) {
	const short = "----------------------------------------------"
	const row = "%-48s %15s %15s %15s %15s\n"
	fmt.Fprintf(c.stdout, "Client connections for volume %s\n%s\n", v.Name, short)
	for _, b := range v.Bricks {
		fmt.Fprintf(c.stdout, "Brick : %s:%s\nClients connected : %d\n", b.Host, b.Path, len(b.Clients))
		fmt.Fprintf(c.stdout, row, "Hostname", "BytesRead", "BytesWritten", "OpVersion", "Mode")
		fmt.Fprintf(c.stdout, row, "--------", "---------", "------------", "---------", "----")
		for _, cl := range b.Clients {
			fmt.Fprintf(c.stdout, row, cl.Addr, fmt.Sprint(cl.Read), fmt.Sprint(cl.Wrote), "100000",
				cmp.Or(cl.Mode, "-"))
		}
		fmt.Fprintln(c.stdout, short)
	}
	for _, p := range v.Daemons {
		if p.NFS == nil {
			continue
		}
		fmt.Fprintf(c.stdout, "%s : %s\nClients connected : %d\n", p.Name, p.Host, len(p.NFS.Clients))
		fmt.Fprintf(c.stdout, row, "Hostname", "BytesRead", "BytesWritten", "Locks", "Address")
		fmt.Fprintf(c.stdout, row, "--------", "---------", "------------", "-----", "-------")
		for _, cl := range p.NFS.Clients {
			fmt.Fprintf(c.stdout, row, cl.Client, fmt.Sprint(cl.Read), fmt.Sprint(cl.Written), fmt.Sprint(cl.Locks),
				cl.Server)
		}
		fmt.Fprintln(c.stdout, short)
	}
	fmt.Fprintln(c.stdout)
}

func (c *cli) printStatusXML(r *mgmt.StatusReply, tasks bool, show string) error {
	x := newXML(nil)
	x.open("volStatus")
	if len(r.Volumes) == 0 {
		x.leaf("volumes", "")
	} else {
		x.open("volumes")
		for _, v := range r.Volumes {
			x.open("volume")
			x.leaf("volName", v.Name)
			if show != showTasks {
				x.leaf("nodeCount", len(v.Bricks)+len(v.Daemons))
				for i := range v.Bricks {
					brickXML(x, &v.Bricks[i], show)
				}
				for i := range v.Daemons {
					processXML(x, &v.Daemons[i], show)
				}
			}
			if tasks {
				tasksXML(x, &v)
			}
			x.close("volume")
		}
		x.close("volumes")
	}
	x.close("volStatus")
	return x.print(c.stdout)
}

func brickXML(x *xmlText, b *mgmt.BrickState, show string) {
	status, port, pid := 0, "N/A", -1
	if b.Online {
		status, port, pid = 1, strconv.Itoa(b.Port), b.PID
	}
	x.open("node")
	x.leaf("hostname", b.Host)
	x.leaf("path", b.Path)
	x.leaf("peerid", b.NodeID)
	x.leaf("status", status)
	x.leaf("port", port)
	x.open("ports")
	x.leaf("tcp", port)
	x.leaf("rdma", "N/A")
	x.close("ports")
	x.leaf("pid", pid)
	if d := b.Disk; d != nil {
		inode := "N/A"
		if d.InodeSize > 0 {
			inode = strconv.Itoa(d.InodeSize)
		}
		for _, l := range []struct {
			name  string
			value any
		}{{"sizeTotal", d.Total}, {"sizeFree", d.Free}, {"device", d.Device}, {"blockSize", d.BlockSize},
			{"mntOptions", d.Options},
			{"fsName", d.FS}, {"inodeSize", inode}, {"inodesTotal", d.Inodes}, {"inodesFree", d.FreeInodes}} {
			x.leaf(l.name, l.value)
		}
	}
	if b.Online {
		viewXML(x, b.View, show)
	}
	if (show == showClients || show == showClientList) && b.Online {
		x.open("clientsStatus")
		x.leaf("clientCount", len(b.Clients))
		for _, cl := range b.Clients {
			x.open("client")
			x.leaf("hostname", cl.Addr)
			x.leaf("bytesRead", cl.Read)
			x.leaf("bytesWrite", cl.Wrote)
			x.leaf("opVersion", 100000)
			if cl.Mode != "" {
				x.leaf("mode", cl.Mode)
			}
			x.close("client")
		}
		x.close("clientsStatus")
	}
	x.close("node")
}

// processXML prints a process of a node as one of the volume's.
func processXML(x *xmlText, p *mgmt.ProcessState, show string) {
	status, port, pid := 0, "N/A", -1
	if p.Online {
		status, pid = 1, p.PID
	}
	if p.Online && p.Port != 0 {
		port = strconv.Itoa(p.Port)
	}
	x.open("node")
	x.leaf("hostname", p.Name)
	x.leaf("path", p.Host)
	x.leaf("peerid", p.NodeID)
	x.leaf("status", status)
	x.leaf("port", port)
	x.open("ports")
	x.leaf("tcp", port)
	x.leaf("rdma", "N/A")
	x.close("ports")
	x.leaf("pid", pid)
	if show == showClients && p.NFS != nil {
		x.open("clientsStatus")
		x.leaf("clientCount", len(p.NFS.Clients))
		for _, cl := range p.NFS.Clients {
			x.open("client")
			x.leaf("hostname", cl.Client)
			x.leaf("bytesRead", cl.Read)
			x.leaf("bytesWrite", cl.Written)
			x.leaf("locks", cl.Locks)
			x.close("client")
		}
		x.close("clientsStatus")
	}
	x.close("node")
}
