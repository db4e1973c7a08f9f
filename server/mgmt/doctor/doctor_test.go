package doctor

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A scene is a healthy pool of three nodes with one volume, and short ways to its parts.
type scene struct {
	*mgmt.Health
	v *mgmt.VolumeHealth
	b []mgmt.BrickHealth
}

func healthy() scene {
	h := &mgmt.Health{Time: time.Unix(1e9, 0), Quorum: true}
	var bricks []mgmt.BrickHealth
	for _, host := range []string{"a", "b", "c"} {
		h.Nodes = append(h.Nodes, mgmt.NodeHealth{Peer: mgmt.Peer{UUID: host, Host: host, Voter: true, Version: "1"},
			Answers: true, Healer: true})
		bricks = append(bricks, mgmt.BrickHealth{Brick: mgmt.Brick{Host: host, NodeID: host, Path: "/v"},
			State: mgmt.BrickOnline, Heal: &mgmt.HealInfo{}, Room: mgmt.Room{Total: 100, Free: 60}})
	}
	h.Volumes = []mgmt.VolumeHealth{{Name: "v", Status: "Started", Replica: 3, SelfHeal: true,
		Sets: []mgmt.SetHealth{{Bricks: bricks}}}}
	return scene{h, &h.Volumes[0], bricks}
}

func (s scene) unreachable(i int) { s.Nodes[i].Answers, s.b[i].State = false, mgmt.BrickUnknown }

func (s scene) twoDown() { s.b[0].State, s.b[1].State = mgmt.BrickOffline, mgmt.BrickOffline }

// moving has a brick be offline while it is being moved.
func (s scene) moving() {
	s.b[0].State = mgmt.BrickOffline
	s.Plan = []mgmt.PlanItem{{Live: true, State: mgmt.ItemRunning, Brick: s.b[0].Name()}}
}

// withS3 gives the volume a bucket, and the first node this S3 server.
func withS3(server mgmt.S3Server, more ...func(scene)) func(scene) {
	return func(s scene) {
		s.Buckets, s.Nodes[0].S3 = []mgmt.S3Bucket{{Name: "photos", Volume: "v"}}, &server
		for _, harm := range more {
			harm(s)
		}
	}
}

func TestExamine(t *testing.T) {
	const twoDown = "warning brick-down, warning brick-down"
	cutOff := mgmt.S3Server{Online: true, Status: &mgmt.S3Status{Unreachable: map[string]string{"photos": "EIO"}}}
	tests := []struct {
		name, want string
		harm       func(scene)
	}{
		{"healthy", "", func(scene) {}},
		{"stopped", "", func(s scene) { s.twoDown(); s.v.Status = "Stopped" }},
		{"S3 serves", "", withS3(mgmt.S3Server{Online: true, Status: &mgmt.S3Status{}})},
		{"S3 is not installed", "warning s3-missing", withS3(mgmt.S3Server{Missing: "/usr/sbin/gofs-s3"})},
		{"S3 is down", "warning s3-down", withS3(mgmt.S3Server{Problem: "it does not answer"})},
		{"S3 has no port", "warning s3-not-listening", withS3(mgmt.S3Server{Problem: "x", Status: &mgmt.S3Status{}})},
		{"S3 is cut off", "warning s3-unreachable", withS3(cutOff)},
		{"S3 is not to blame", "critical set-quorum, " + twoDown, withS3(cutOff, scene.twoDown)},
		{"a bucket is stopped", "warning s3-volume-stopped", withS3(cutOff, func(s scene) { s.v.Status = "Stopped" })},
		{"bricks join", "", func(s scene) { s.b[1].State, s.b[2].State = mgmt.BrickJoining, mgmt.BrickJoining }},
		{"a move's last step", "notice moves", func(s scene) { s.moving(); s.b[0].Held = true }},
		{"a crash during a move", "warning brick-down, notice moves", scene.moving},
		{"reset", "warning brick-down", func(s scene) { s.b[0].State = mgmt.BrickReset }},
		{"two bricks", "critical set-quorum, " + twoDown, scene.twoDown},
		{"one is enough", twoDown, func(s scene) { s.twoDown(); s.v.QuorumType = "none" }},
		{"an arbiter is not", "critical set-quorum, " + twoDown,
			func(s scene) { s.twoDown(); s.v.QuorumType, s.b[2].Arbiter = "none", true }},
		{"a node is named once", "warning node-away",
			func(s scene) { s.unreachable(1); s.Devices = []mgmt.Device{{NodeID: "b", Problem: "away"}} }},
		{"two nodes", "critical set-quorum, critical pool-quorum, warning node-away, warning node-away",
			func(s scene) { s.unreachable(1); s.unreachable(2); s.Quorum = false }},
		{"worst first", "critical split-brain, warning clock, notice heal-pending",
			func(s scene) { s.b[0].Heal, s.Nodes[0].Skew = &mgmt.HealInfo{Total: 3, Split: 1}, -time.Hour }},
		{"repairs", "warning repair-blocked, warning repair-stalled, notice repair-running, notice repair-planned",
			func(s scene) {
				s.Plan = []mgmt.PlanItem{{State: mgmt.ItemDelayed}, {State: mgmt.ItemQueued}, {State: mgmt.ItemRunning},
					{State: mgmt.ItemStalled}, {State: mgmt.ItemBlocked}}
			}},
		{"a second loss during a rebuild", "critical set-unfilled, warning brick-down",
			func(s scene) { s.b[0].Filling, s.b[1].State = true, mgmt.BrickOffline }},
		{"a fragment is being rebuilt", "warning no-redundancy",
			func(s scene) { s.b[0].Filling, s.v.Redundancy = true, 1 }},
		{"maintenance", "notice maintenance", func(s scene) { s.Nodes[0].Maintenance = true }},
		{"webhooks", "warning webhook-failing",
			func(s scene) { s.Webhooks = []mgmt.Webhook{{Pending: 1}, {Pending: 1, Error: "it hangs"}} }},
		{"a refused address", "warning webhook-failing",
			func(s scene) { s.Webhooks = []mgmt.Webhook{{Server: "smtp://mx", Error: "it refused one"}} }},
		{"only copy", "critical only-copy, warning brick-down", func(s scene) {
			s.b[0].State = mgmt.BrickOffline
			s.v.Sets[0].OnlyCopy = &mgmt.OnlyCopy{Bricks: []string{"a:/v"}, Entries: 1, Snapshots: []string{"s"}}
		}},
		{"perhaps the only copy", "critical only-copy", func(s scene) {
			s.v.Sets[0].OnlyCopy = &mgmt.OnlyCopy{Bricks: []string{"a:/v", "b:/v"}, Unknown: true}
		}},
		{"given up and back", "warning unused-consent", func(s scene) { s.v.GivenUp = []string{"a:/v"} }},
		{"after a loss", "notice lost-shards", func(s scene) { s.v.LostShards = true }},
		{"an SD card", "notice state-disk-slow", func(s scene) { s.Nodes[0].StateDisk.CommitTime = time.Second / 4 }},
		{"an old ZFS", "critical brick-unfit", func(s scene) { s.b[0].Unfit = "its filesystem cannot" }},
		{"a disk hangs", "warning disk-hung", func(s scene) { s.b[0].Hang = &mgmt.Hang{} }},
		{"a disk has hung", "", func(s scene) { s.b[0].Hang = &mgmt.Hang{Over: true} }},
		{"healing off", "warning heal-off", func(s scene) { s.b[0].Heal.Total, s.v.SelfHeal = 1, false }},
		{"stuck", "warning heal-stuck", func(s scene) { s.b[0].Heal = &mgmt.HealInfo{Total: 1, Stuck: 1} }},
		{"no healer", "warning healer-down", func(s scene) { s.b[0].Heal, s.Nodes[0].Healer = nil, false }},
		{"no count", "notice heal-unknown", func(s scene) { s.b[0].Heal = nil }},
		{"a disk is named once", "warning disk-full",
			func(s scene) { s.b[0].Room.Free = 10; s.v.Sets = append(s.v.Sets, s.v.Sets[0]) }},
		{"conflict", "warning conflict-files", func(s scene) { s.b[1].Conflicts.Files = []mgmt.Conflict{{}} }},
		{"exposed", "warning brick-exposed", func(s scene) { s.b[0].Exposed = true }},
		{"system disk", "critical state-disk-full, warning node-behind",
			func(s scene) { s.Nodes[1].Behind, s.Nodes[1].StateDisk.Room.Total = true, 1<<30 }},
		{"inodes", "critical disk-full", func(s scene) { s.b[0].Room.Inodes = 10 }},
		{"size", "critical volume-full", func(s scene) { s.v.Size, s.b[1].Used = 10, 10 }},
		{"two copies", "notice two-copies", func(s scene) { s.v.Replica, s.v.Sets[0].Bricks = 2, s.b[:2] }},
		{"one node", "notice same-node", func(s scene) { s.b[2].NodeID = "a" }},
		{"2+1 without a brick", "warning brick-down, warning no-redundancy",
			func(s scene) { s.v.Redundancy, s.b[0].State = 1, mgmt.BrickOffline }},
		{"2+1 without two", "critical set-quorum, " + twoDown, func(s scene) { s.twoDown(); s.v.Redundancy = 1 }},
		{"4+2 on three nodes", "",
			func(s scene) { s.v.Replica, s.v.Redundancy, s.v.Sets[0].Bricks = 6, 2, append(s.b, s.b...) }},
		{"adopted", "notice no-checksums", func(s scene) { s.v.BitrotUnset = true }},
		{"NFS", "warning nfs-down", func(s scene) { s.Nodes[1].NFSDown = true }},
		{"NFS cut off", "warning nfs-cut-off", func(s scene) { s.Nodes[1].NFSCutOff = "vol" }},
		{"an address without a node", "critical address-unserved", func(s scene) {
			s.Addresses = []mgmt.Address{{State: mgmt.AddressUnserved, Unfit: map[string]string{"a": "x"}}}
		}},
		{"an address with one", "warning address-alone", func(s scene) {
			s.Addresses = []mgmt.Address{{State: mgmt.AddressServed, Unfit: map[string]string{"a": "x", "b": "x"}}}
		}},
		{"gateway", "warning gateway-down", func(s scene) { s.Nodes[1].GatewayDown = true }},
		{"rot", "critical rot-lost, warning rot-unchecked, warning rot-pending, warning rot-snapshot, " +
			"warning rot-repaired", func(s scene) {
			s.b[0].Rot = &mgmt.Rot{Corrupt: 2, Lost: 1, Files: []mgmt.CorruptFile{{Lost: true}}, Evidence: 1}
			s.b[1].Rot, s.b[2].Rot = &mgmt.Rot{Off: true}, &mgmt.Rot{InSnapshots: []string{"/f"}}
		}},
		{"snapshots, after the cause", "warning disk-full, warning snapshot-space, warning snapshot-restore, " +
			"warning snapshot-degraded, warning snapshot-schedule, warning snapshot-limit", func(s scene) {
			s.b[0].Room.Free, s.v.Snapshots = 10, mgmt.SnapshotHealth{Count: 1, HardLimit: 1, Degraded: 1,
				Restoring: []string{"a:/v"}, Schedules: []mgmt.Schedule{{Error: "full"}}}
		}},
		{"quotas", "warning quota-reached, warning quota-count-failed, notice quota-soft-limit, notice quota-orphaned",
			func(s scene) {
				s.v.Quotas = &mgmt.Quotas{Failures: []string{"EIO"}, Limits: []mgmt.Quota{{Missing: true},
					{Bytes: mgmt.QuotaLimit{Reached: true}}, {Inodes: mgmt.QuotaLimit{Hard: 9, Soft: 7, Used: 8}}}}
			}},
		{"default quotas", "warning quota-default-orphaned", func(s scene) {
			s.v.Quotas = &mgmt.Quotas{Defaults: []mgmt.Quota{{Path: "/here"}, {Path: "/gone", Missing: true}}}
		}},
		{"migration", "critical feature-level", func(s scene) { s.Nodes[2].Levels.Oldest = 1 }},
		{"versions", "notice versions", func(s scene) { s.Nodes[2].Version = "2" }},
		{"certificates", "critical certificate, warning certificate", func(s scene) {
			for i, days := range []int{30, 3, -1} {
				s.Nodes[i].Certificate = &mgmt.WebCertificate{Ends: s.Time.AddDate(0, 0, days)}
			}
		}},
		{"device", "warning device-unusable, notice device-strays",
			func(s scene) { s.Devices = []mgmt.Device{{NodeID: "a", Problem: "gone", Strays: []string{"/x"}}} }},
		{"jobs", "warning job-failed, notice job-waits", func(s scene) {
			s.Jobs = []mgmt.Job{{Kind: "drain", Bricks: []string{"a:/%d"}, State: mgmt.JobCompleted},
				{Kind: "rebalance", State: mgmt.JobFailed}, {Kind: "rebalance", State: mgmt.JobCompleted}}
		}},
	}
	all := ""
	for _, test := range tests {
		s := healthy()
		test.harm(s)
		Examine(s.Health)
		var found []string
		for _, f := range s.Findings {
			found = append(found, string(f.Severity)+" "+f.Check)
			if len(f.Remedies) == 0 {
				t.Errorf("%s: %s has no remedy", test.name, f.Check)
			}
			for _, r := range f.Remedies {
				if strings.Contains(r.Command, "%!") {
					t.Errorf("%s: %s", test.name, r.Command)
				}
				asksFirst := []mgmt.ActionKind{"", mgmt.ActionReplaceBrick, mgmt.ActionResetBrick,
					mgmt.ActionDrainDevice}
				if strings.Contains(r.When, "lost") && !slices.Contains(asksFirst, r.Action.Kind) ||
					f.Check == "only-copy" && r.Action.Kind != "" {
					t.Errorf("%s: %q can lose data, and has the action %s", test.name, r.Command, r.Action.Kind)
				}
			}
		}
		if got := strings.Join(found, ", "); got != test.want {
			t.Errorf("%s: found %q, want %q", test.name, got, test.want)
		}
		all += test.want
	}
	for _, check := range checks {
		if !strings.Contains(all, check) {
			t.Errorf("no test finds %s", check)
		}
	}
}

// If all bricks were restored from backups, reset-brick refuses. Pasting doctor's commands must not empty them then.
func TestOldCopyGoesOnlyAfterReset(t *testing.T) {
	for mountPoint, want := range map[string]string{
		"/v": "gofs volume reset-brick v a:/v start && find /v -xdev -mindepth 1 -delete",
		"/":  `gofs volume reset-brick v a:/v start && mv -T /v /v."$(date +%s)"`,
	} {
		s := healthy()
		s.b[0].State, s.b[0].Directory = mgmt.BrickOffline, mgmt.DirectoryOutdated
		s.b[0].Filesystem.MountPoint = mountPoint
		Examine(s.Health)
		if got := s.Findings[0].Remedies; len(got) != 2 || got[0].Command != want {
			t.Errorf("doctor advises %q, want %q and the commit", got, want)
		}
	}
}

// The commit of a drain is refused while a node of its bricks is offline. Other nodes do not matter.
func TestDrainThatCannotBeCommitted(t *testing.T) {
	for leaving, want := range map[string]string{
		"a:/v": "gofs volume remove-brick v a:/v commit",
		"b:/v": "systemctl restart gofsd",
	} {
		s := healthy()
		s.unreachable(1)
		s.Jobs = []mgmt.Job{{Volume: "v", Kind: "drain", Bricks: []string{leaving}, State: mgmt.JobCompleted}}
		Examine(s.Health)
		if f := s.Findings[len(s.Findings)-1]; f.Check != "job-waits" || f.Remedies[0].Command != want {
			t.Errorf("%s leaves: %+v, want first %q", leaving, f, want)
		}
	}
}

func TestConflictsAreMergedAndBounded(t *testing.T) {
	s := healthy()
	for i := range s.b {
		for k := range mgmt.MaxConflicts {
			s.b[i].Conflicts.Files = append(s.b[i].Conflicts.Files, mgmt.Conflict{Path: "/" + string(rune('a'+i+k))})
		}
	}
	Examine(s.Health)
	if got := s.Findings[0].Problem; !strings.Contains(got, "more than 10 ") || strings.Count(got, `"/c"`) != 1 {
		t.Error(got)
	}
}

func TestSetsOnOneDiskCountOnce(t *testing.T) {
	s := healthy()
	s.v.Sets = append(s.v.Sets, s.v.Sets[0])
	if Examine(s.Health); s.v.Total != 100 || s.v.Used != 40 {
		t.Errorf("%d of %d bytes are used, want 40 of 100", s.v.Used, s.v.Total)
	}
}

// A snapshot that geo-replication is sending cannot be deleted, and a brick that it needs cannot be replaced.
func TestLostSnapshotOfGeoReplication(t *testing.T) {
	s := healthy()
	s.v.Sets[0].OnlyCopy = &mgmt.OnlyCopy{Bricks: []string{"a:/v"}, Snapshots: []string{"s"},
		Secondaries: []string{"far::copy"}}
	Examine(s.Health)
	var got []string
	for _, r := range s.Findings[0].Remedies {
		got = append(got, r.Command)
	}
	const want = "gofs volume geo-replication v far::copy stop, gofs snapshot delete s"
	if strings.Join(got, ", ") != want {
		t.Errorf("doctor advises %q, want %q", got, want)
	}
}

func TestRemediesCanBePasted(t *testing.T) {
	const path = "a:/b;echo$(echo x)'y"
	out, err := exec.Command("sh", "-c", remedy("", "echo %s", path).Command).Output()
	if string(out) != path+"\n" {
		t.Errorf("the shell makes %q of %q: %v", out, path, err)
	}
}

func TestSplitBrainRemedies(t *testing.T) {
	file := mgmt.HealEntry{Split: true, Path: "/f"}
	name := mgmt.HealEntry{Split: true, Path: "/d/x", Directory: "/d"}
	for want, problems := range map[string][]mgmt.HealEntry{
		"keep-both BRICK FILE": {file},
		"source-brick BRICK FILE": {file,
			{Split: true, Path: "/.shard/g.1", ShardOf: "/f"}},
		"source-brick BRICK DIRECTORY":                       {name},
		"source-brick BRICK DIRECTORY, keep-both BRICK FILE": {name, file},
	} {
		s := healthy()
		s.b[0].Heal = &mgmt.HealInfo{Total: len(problems), Split: len(problems), Problems: problems}
		Examine(s.Health)
		var got []string
		for _, r := range s.Findings[0].Remedies[1:] {
			got = append(got, strings.TrimPrefix(r.Command, "gofs volume heal v split-brain "))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("doctor advises %q, want %q", got, want)
		}
	}
}

// A disk that has died may not be mounted at all, and is replaced like one that is.
func TestActionsForAnOfflineBrick(t *testing.T) {
	replace := mgmt.Action{Kind: mgmt.ActionReplaceBrick, Volume: "v", Subject: "a:/v"}
	for _, test := range []struct {
		directory  mgmt.DirectoryState
		mountPoint string
		want       []mgmt.Action
	}{
		{"", "/v", []mgmt.Action{{Kind: mgmt.ActionStartBricks, Volume: "v"}, replace}},
		{mgmt.DirectoryFailed, "/v", []mgmt.Action{{}, replace}},
		{mgmt.DirectoryEmpty, "/v", []mgmt.Action{{Kind: mgmt.ActionResetBrick, Volume: "v", Subject: "a:/v"}, {}}},
		{mgmt.DirectoryEmpty, "/", []mgmt.Action{{}, {}, {}, replace}},
		{mgmt.DirectoryOutdated, "/v", []mgmt.Action{{}, {}}},
	} {
		s := healthy()
		s.b[0].State, s.b[0].Directory = mgmt.BrickOffline, test.directory
		s.b[0].Filesystem.MountPoint = test.mountPoint
		Examine(s.Health)
		if got := s.Findings[0].Remedies; !slices.EqualFunc(got, test.want,
			func(r mgmt.Remedy, a mgmt.Action) bool { return r.Action == a }) {
			t.Errorf("%q on %s: doctor advises %+v, want %+v", test.directory, test.mountPoint, got, test.want)
		}
	}
}

// Its directory is empty, but nothing is wrong with its disk.
func TestNewBrickWaitsForMount(t *testing.T) {
	s := healthy()
	s.b[0].State, s.b[0].Directory, s.b[0].Reason = mgmt.BrickOffline, mgmt.DirectoryEmpty, mgmt.Unstarted+"after c-7"
	Examine(s.Health)
	if f := s.Findings[0]; !strings.Contains(f.Problem, "c-7") || len(f.Remedies) != 1 ||
		!strings.Contains(f.Remedies[0].Command, "status v clients") {
		t.Errorf("doctor says %+v", f)
	}
}

// A full arbiter needs a larger disk, and not another set.
func TestFullArbiterRemedies(t *testing.T) {
	s := healthy()
	s.b[2].Arbiter, s.b[2].Room.Free = true, 10
	Examine(s.Health)
	if got := s.Findings[0].Remedies; len(got) != 2 || !strings.Contains(got[1].Command, "replace-brick v c:/v") {
		t.Errorf("doctor advises %+v", got)
	}
}

// Bricks outlive their daemon, so its silence proves no outage.
func TestSilentDaemonLeavesQuorumUnknown(t *testing.T) {
	for want, harm := range map[string]func(scene){
		"may be unavailable": func(s scene) { s.v.Replica, s.v.Sets[0].Bricks = 1, s.b[2:] },
		"are unavailable":    scene.twoDown,
	} {
		s := healthy()
		s.unreachable(2)
		harm(s)
		if Examine(s.Health); !strings.Contains(s.Findings[0].Problem, want) {
			t.Errorf("%q lacks %q", s.Findings[0].Problem, want)
		}
	}
}

// Until gossip agrees that a node is gone, its silence may be a moment of overload.
func TestMomentOfSilenceIsNotCritical(t *testing.T) {
	for _, silent := range []bool{true, false} {
		s := healthy()
		s.v.Replica, s.v.Sets[0].Bricks = 1, s.b[2:]
		s.unreachable(2)
		s.Nodes[2].Silent = silent
		Examine(s.Health)
		if critical := s.Findings[0].Severity == mgmt.Critical; critical == silent {
			t.Errorf("silent: %v, but the worst finding is %+v", silent, s.Findings[0])
		}
	}
}

// A server that has missed a raise reaches no other. "cluster recover" would split the pool in two.
func TestWrongReleaseIsNoLoss(t *testing.T) {
	s := healthy()
	s.Quorum = false
	for i := 1; i <= 2; i++ {
		s.unreachable(i)
		s.Nodes[i].Incompatible = "this gofs is too old"
	}
	Examine(s.Health)
	for _, f := range s.Findings {
		if len(f.Remedies) != 1 || f.Remedies[0] != wrongRelease {
			t.Errorf("%s has the remedies %v", f.Check, f.Remedies)
		}
		if f.Check == "node-away" && !strings.Contains(f.Problem, "too old") {
			t.Errorf("%q lacks the reason", f.Problem)
		}
	}
}

// Starting the brick would make its move begin anew.
func TestMoveOfTheOnlyCopyIsLeftAlone(t *testing.T) {
	s := healthy()
	s.v.Replica, s.v.Sets[0].Bricks = 1, s.b[:1]
	s.moving()
	s.b[0].Held = true
	Examine(s.Health)
	f := s.Findings[0]
	if f.Check != "set-quorum" || len(f.Remedies) != 1 || f.Remedies[0].Command != "gofs pool plan" {
		t.Errorf("the first finding is %+v", f)
	}
}
