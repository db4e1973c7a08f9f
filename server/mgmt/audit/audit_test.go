package audit

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

func TestAbout(t *testing.T) {
	for _, c := range []struct {
		method  string
		request any
		want    string // "-": it does not belong in the audit log
	}{
		{mgmt.VolumeSet.Name, mgmt.SetReq{Name: "v", Options: []mgmt.Option{{Key: "a", Value: "1"},
			{Key: "b", Value: "x y"}}}, "v a=1 b=x y"},
		{mgmt.VolumeReset.Name, mgmt.ResetReq{Name: "v", Key: "a"}, "v a"},
		{mgmt.VolumeCreate.Name, mgmt.CreateReq{Name: "v", Bricks: []string{"s:/b", "s:/c"}}, "v s:/b s:/c"},
		{mgmt.VolumeReplaceBrick.Name, mgmt.ReplaceReq{Name: "v", What: "replace", Brick: "s:/b", New: "s:/c"},
			"v replace s:/b s:/c"},
		{mgmt.VolumeRemoveBrick.Name, mgmt.RemoveReq{Name: "v", What: "status"}, "-"},
		{mgmt.VolumeInfo.Name, mgmt.NameReq{Name: "v"}, "-"},
		{mgmt.PeerDetach.Name, mgmt.DetachReq{Host: "s2"}, "s2"},
		{mgmt.ClientRevoke.Name, mgmt.NameReq{Name: "laptop"}, "laptop"},
		{mgmt.VolumeBarrier.Name, mgmt.BarrierReq{Name: "v", Op: "enable"}, "v enable"},
		{mgmt.VolumeClearLocks.Name, mgmt.ClearReq{Name: "v", ClearAsk: mgmt.ClearAsk{Path: "/f", Kind: "posix"}},
			"v /f posix"},
		{mgmt.VolumeRebalance.Name, mgmt.RebalanceReq{Name: "v", What: mgmt.OrderStart}, "v start"},
		{mgmt.VolumeRebalance.Name, mgmt.RebalanceReq{Name: "v", What: "status"}, "-"},
		{mgmt.VolumeHeal.Name, mgmt.HealReq{Name: "v", What: "full"}, "v full"},
		{mgmt.VolumeHeal.Name, mgmt.HealReq{Name: "v", What: "info"}, "-"},
		{mgmt.TrashChange.Name, mgmt.TrashReq{Name: "v", What: "empty", Path: "/d", Until: time.Unix(0, 0)},
			"v empty /d until 1970-01-01T00:00:00Z"},
		{mgmt.JobControl.Name, mgmt.JobReq{Name: "v", What: mgmt.OrderStatus}, "-"},
		// These have secrets.
		{mgmt.PeerUseInvitation.Name, mgmt.UseInvitationReq{Host: "s1", Token: "secret"}, "s1"},
		{mgmt.ClientAdmit.Name, mgmt.AdmitReq{Secret: "secret"}, ""},
		{mgmt.PeerJoin.Name, mgmt.JoinReq{Pool: "uuid", Key: []byte("secret"), Hosts: []string{"s2"}}, "uuid"},
	} {
		text, err := json.Marshal(c.request)
		if err != nil {
			t.Fatal(err)
		}
		about, belongs := About(c.method, text)
		if !belongs {
			about = "-"
		}
		if about != c.want {
			t.Errorf("%s %s is about %q, want %q", c.method, text, about, c.want)
		}
	}
}

// TestLog: each change is noted, and a client that is refused again and again is noted once. What logrotate has moved
// away last is still listed.
func TestLog(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	auditLog, err := Open(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer auditLog.Close()
	set := mgmt.AuditEntry{Event: "volume set", From: "root", About: "v a=1"}
	refused := mgmt.AuditEntry{Event: mgmt.AuditMount, From: "10.0.0.1", About: "v", Refused: "it matches auth.reject"}
	for range 3 {
		auditLog.Add(set)
		auditLog.Add(refused)
	}
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	if err := auditLog.Reopen(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("{\"event\":\"cut sh\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	auditLog.Add(mgmt.AuditEntry{Event: mgmt.AuditMount, From: "10.0.0.1", About: "v"})
	list, err := auditLog.List()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range list {
		if e.Time.IsZero() {
			t.Errorf("no time in %+v", e)
		}
		got = append(got, fmt.Sprint(e.Event, " ", e.Refused != ""))
	}
	const want = "volume set false, mount true, volume set false, volume set false, mount false"
	if s := strings.Join(got, ", "); s != want {
		t.Errorf("the audit log is %s", s)
	}
	counts := auditLog.Counts()
	if len(counts) != 3 || counts[Kind{"volume set", false}] != 3 || counts[Kind{mgmt.AuditMount, true}] != 1 {
		t.Errorf("counts are %v", counts)
	}
}

func TestFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit.log")
		auditLog, err := Open(path, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer auditLog.Close()
		flood := func(addresses int, text string) {
			for i := range 200 {
				from := fmt.Sprint("10.0.0.", i%addresses)
				auditLog.Add(mgmt.AuditEntry{Event: "join", From: from, Refused: fmt.Sprint(i, text)})
			}
		}
		auditLog.Add(mgmt.AuditEntry{Event: "volume delete", From: "root"})
		flood(1, "\x1b"+strings.Repeat("9", 6000))
		auditLog.Add(mgmt.AuditEntry{Event: "join", From: "10.1.1.1", Refused: "another address"})
		text, _ := os.ReadFile(path)
		if s := string(text); len(s) > 5000 || !strings.Contains(s, "another address") || strings.Contains(s, "u001b") {
			t.Errorf("after a flood from one address, the log has %d bytes: %.300s", len(s), s)
		}
		for range 20 {
			time.Sleep(time.Minute)
			flood(200, "")
		}
		auditLog.Add(mgmt.AuditEntry{Event: "volume stop", From: "root", Refused: "it is not started"})
		text, _ = os.ReadFile(path)
		if lines := strings.Count(string(text), "\n"); lines < 2000 || lines > 2500 {
			t.Errorf("a flood of 20 minutes from many addresses left %d lines", lines)
		}
		list, err := auditLog.List()
		if err != nil || list[0].Event != "volume delete" || list[len(list)-1].Event != "volume stop" {
			t.Errorf("the flood displaced root's commands (%v)", err)
		}
	})
}
