package mgmt

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/user"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/audit"
	"github.com/gofs/gofs/server/mgmt/pool"
)

// auditTime is how long a node may take to answer with its audit log.
const auditTime = 5 * time.Second

// handleAudit adds what the daemon answers about the audit log.
func (d *daemon) handleAudit() {
	mgmt.AuditList.Handle(d.routes, d.auditList)
	mgmt.MemberAudit.Handle(d.routes, func(context.Context, *mgmt.None) ([]mgmt.AuditEntry, error) {
		return d.auditLog.List()
	})
	mgmt.BrickVisit.Handle(d.routes, mgmt.Done(func(_ context.Context, q *mgmt.Visit) error {
		d.auditLog.Add(mgmt.AuditEntry{Event: mgmt.AuditMount, From: q.From, About: q.Volume, Refused: q.Refused})
		return nil
	}))
}

// note adds a request that came through nc to the audit log, if it belongs there.
func (d *daemon) note(nc net.Conn, method string, request json.RawMessage, answer any, err error) {
	about, belongs := audit.About(method, request)
	if method == mgmt.Volfile.Name && mgmt.ErrorCode(err) == mgmt.CodeNotAdmitted {
		method, belongs = mgmt.AuditMount, true
	}
	if !belongs {
		return
	}
	e := mgmt.AuditEntry{Event: method, From: callerName(nc), About: about}
	if err != nil {
		e.Refused = err.Error()
		if _, tcp := nc.(*net.TCPConn); tcp {
			e.About = "" // with words of his own a stranger could fill the disk; see audit.Log.Add
		}
	} else if c, ok := answer.(*mgmt.Admitted); ok {
		e.About = c.Name
	}
	d.auditLog.Add(e)
}

// callerName names the other end in the audit log: its address, or root if it is the Unix socket, with the name under
// which the user has logged in.
func callerName(nc net.Conn) string {
	if host, _, err := net.SplitHostPort(nc.RemoteAddr().String()); err == nil {
		return host
	}
	pid, err := local.ProcessOf(nc)
	if err != nil {
		return "root"
	}
	id, err := os.ReadFile(fmt.Sprintf("/proc/%d/loginuid", pid))
	if err != nil {
		return "root"
	}
	who, err := user.LookupId(strings.TrimSpace(string(id)))
	if err != nil || who.Username == "root" { // a service has none
		return "root"
	}
	return "root (" + who.Username + ")"
}

// auditList answers mgmt.AuditList.
func (d *daemon) auditList(ctx context.Context, _ *mgmt.None) (*mgmt.AuditReply, error) {
	nodes := d.pool.State().NodeIDs()
	lists, errs := pool.Each(ctx, d.pool, nodes, auditTime, mgmt.MemberAudit, &mgmt.None{})
	r := &mgmt.AuditReply{Entries: []mgmt.AuditEntry{}}
	for _, id := range nodes {
		if errs[id] != nil {
			r.Missing = append(r.Missing, d.pool.NameOf(id))
		}
		for _, e := range lists[id] {
			e.Node = d.pool.NameOf(id)
			r.Entries = append(r.Entries, e)
		}
	}
	slices.SortStableFunc(r.Entries, func(a, b mgmt.AuditEntry) int { return a.Time.Compare(b.Time) })
	return r, nil
}
