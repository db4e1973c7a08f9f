package poolfile

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volumes"
)

// exported describes samplePool.
const exported = `servers:
  s1:
    zone: a
    tags: {rack: r1}
    devices:
      /dev/sdb: {}
  s2:
    devices:
      /dev/sdb: {}
  s3:
    devices:
      /dev/sdb: {}
options:
  cluster.server-quorum-ratio: '60'
volumes:
  named:
    replica: 3
    bricks:
      - s1:/brick/named
      - s2:/brick/named
      - s3:/brick/named
  vol:
    size: 10GiB
    replica: 3
    options:
      features.trash: 'on'
      features.trash-max-age: 30d
      storage.create-mask: '0700'
    quotas:
      /home:
        size: 1GiB
        each: {files: 1000}
    schedules:
      daily:
        when: '@daily'
        keep: 7
addresses:
  10.0.0.100/24: {}
webhooks:
  chat:
    url: $GOFS_CHAT_URL
    token: $GOFS_CHAT_TOKEN
    severity: notice
emails:
  ops:
    to: [ann@mail.test]
    server: mail.test:465
    user: ann
    password: $GOFS_OPS_PASSWORD
    severity: warning
`

func samplePool() (*store.State, *Facts) {
	vol := &store.Volume{Name: "vol", ID: "1", Replica: 3, Status: store.Started, Level: feature.Newest,
		Provision: &store.Provision{}, Schedules: []store.Schedule{{Name: "daily", When: "@daily", Keep: 7}},
		Snapshots: []*store.Snapshot{{Schedule: "daily"}, {Schedule: "ended"}, {Schedule: "ended"}}}
	named := &store.Volume{Name: "named", ID: "2", Replica: 3, Status: store.Started, Level: feature.Newest}
	claim := &store.Volume{Name: "pvc-1", ID: "3", Replica: 1, Options: []store.Option{{Key: "user.csi.volume"}}}
	volumes.SetFirstOptions(vol)
	volumes.SetFirstOptions(named)
	vol.SetOptions([]store.Option{{Key: "features.trash", Value: "on"}, {Key: "features.trash-max-age", Value: "30d"},
		{Key: "storage.create-mask", Value: "0700"}, {Key: mgmt.LoseChanges, Value: "s1:/x"}})
	vol.EnableQuota()
	vol.Quota.Dirs = map[string]store.LimitedDir{"gfid": {Path: "/home", Bytes: store.Limit{Hard: 1 << 30},
		DefaultInodes: store.Limit{Hard: 1000}}}
	s := &store.State{Level: feature.Newest, Nodes: map[string]store.Node{}, Devices: map[string]*store.Device{},
		Volumes:    map[string]*store.Volume{"vol": vol, "named": named, "pvc-1": claim},
		NodeLabels: map[string]store.Labels{"id-s1": {Zone: "a", Tags: map[string]string{"rack": "r1"}}},
		Options:    []store.Option{{Key: "cluster.server-quorum-ratio", Value: "60"}},
		Addresses:  []store.Address{{Prefix: netip.MustParsePrefix("10.0.0.100/24")}},
		Webhooks: map[string]store.Webhook{"chat": {Name: "chat", URL: "https://chat.test/SECRET", Token: "SECRET",
			Severity: "notice"}, "ops": {Name: "ops", Token: "SECRET", Severity: "warning",
			URL: mgmt.MailURL("mail.test:465", "ann", "", []string{"ann@mail.test"})}}}
	facts := &Facts{Nodes: map[string]string{"alias": "id-s1"}, Variables: map[string]string{"URL": "http://new.test"},
		BadBricks: map[string]string{"s1:/used": "it is not empty"},
		Dirs:      map[string]map[string]string{"vol": {"/home": "gfid", "/missing": ""}},
		Disks: map[string]Disk{"s2:/dev/sda": {Err: errors.New("it is not empty")},
			"s2:/dev/sdc": {DiskCheck: mgmt.DiskCheck{Raw: true, Identity: "c"}},
			"s2:/dev/too": {DiskCheck: mgmt.DiskCheck{Raw: true, Identity: "c"}},
			"s2:/dev/by":  {DiskCheck: mgmt.DiskCheck{Device: "s2"}}}}
	for _, host := range []string{"s1", "s2", "s3"} {
		id := "id-" + host
		s.Nodes[id], facts.Nodes[host] = store.Node{UUID: id, Hosts: []string{host}}, id
		s.Devices[host] = &store.Device{ID: host, Node: id, Host: host, Path: "/dev/sdb", Total: 1}
		facts.Devices = append(facts.Devices, mgmt.Device{ID: host, NodeID: id, Host: host, State: mgmt.Enabled,
			Size: 100 << 30, Free: 90 << 30, Promised: 10 << 30})
		vol.Bricks = append(vol.Bricks, store.Brick{Node: id, Host: host, Path: "/d/vol", Device: host, Size: 10 << 30})
		named.Bricks = append(named.Bricks, store.Brick{Node: id, Host: host, Path: "/brick/named"})
	}
	return s, facts
}

// outcome has a line for each step, note and refusal.
func outcome(text string, s *store.State, facts *Facts) string {
	r := &mgmt.Comparison{}
	if f, refusals := Read([]byte(text)); refusals != nil {
		r.Refusals = refusals
	} else {
		r = Compare(f, s, facts)
	}
	var lines []string
	for _, step := range r.Steps {
		lines = append(lines, strings.TrimSpace(step.Text+" "+step.Detail))
	}
	return strings.Join(append(append(lines, r.Notes...), r.Refusals...), "\n")
}

func TestExport(t *testing.T) {
	s, _ := samplePool()
	if text, err := Export(s, "", nil).Write(); err != nil || string(text) != exported {
		t.Errorf("%v\n%s", err, text)
	}
}

// Each case edits the exported file, and has the beginnings of the lines of its outcome.
func TestCompare(t *testing.T) {
	const s2, mask = "  s2:\n    devices:\n", "storage.create-mask: '0700'"
	newVolume := func(keys string) string { return "volumes:\n  new: {" + keys + "}\n" }
	for _, c := range [][3]string{
		{"", "", ""},
		{"\n", "\r\n", ""},
		{"servers:", "\ufeff---\nServers:", ""},
		{"10GiB", "10240 mb", ""},
		{"10GiB", "MAX", ""},
		{mask, "Create-Mask: 0700", ""},
		{"{rack: r1}", "[rack=r1]", ""},
		{s2 + "      /dev/sdb: {}", s2 + "      - /dev/by", ""},
		{s2 + "      /dev/sdb: {}", "  s2:\n    devices: /dev/sdb", ""},
		{"  s3:", "  <<: {}\n  s3:", "line 10: '<<' is not supported"},
		{"    zone: a", "\tzone: a", "line 3: this is not YAML: it is indented with a tab"},
		{"    zone: a", "    zoen: a", `line 3: a server has no key "zoen"; did you mean 'zone'?`},
		{"  s3:", "  s2:", `line 10: "s2" is already on line 7`},
		{"addresses:", "---\naddresses:", "line 38: a second document"},
		{exported, "# nothing\n", "line 1: the file is empty"},
		{exported, "servers: [t1, t2]", "line 1: none of the file's servers"},
		{"size: 10GiB", "size: 1,5T", "line 23: "},
		{"features.trash:", "features.trsh:",
			`line 26: there is no option "features.trsh". Did you mean features.trash?`},
		{"'0700'", "many", "line 28: "},

		{"servers:", "servers:\n  s4: {devices: [/dev/sdb]}", "add server s4\nadd device s4:/dev/sdb"},
		{"servers:", "servers:\n  alias:", "line 3: s1 is the same server as alias"},
		{"    tags: {rack: r1}\n", "", "label server s1: no tags"},
		{s2, s2 + "      /dev/sdc: {disabled: yes}\n", "add device s2:/dev/sdc\nlabel device s2:/dev/sdc: disabled"},
		{s2, s2 + "      /dev/sda:\n", "line 9: s2:/dev/sda: it is not empty"},
		{s2, s2 + "      /dev/by:\n", "line 9: s2:/dev/by is the disk that was added as s2:/dev/sdb"},
		{s2, s2 + "      /dev/sdc:\n      /dev/too:\n", "line 10: s2:/dev/too is on the same disk"},
		{s2 + "      /dev/sdb: {}\n", "", "Server s2 is not in the file\nDevice s2:/dev/sdb is not in the file"},

		{"volumes:\n", newVolume("size: 1G, options: {features.worm: on}, quotas: {}, started: no"),
			"create volume new: replica 3, size 1GiB, features.worm on\nenable quotas\nstop volume new"},
		{"volumes:\n", newVolume("bricks: [s1:/a, s2:/a, s3:/a], replica: 2, arbiter: 1, options: {auth.allow: '*'}"),
			"create volume new: replica 2 arbiter 1\nset on volume new: auth.allow *\nstart volume new"},
		{"volumes:\n", newVolume("size: max") + "  old: {size: 1G}\n", "create volume old\ncreate volume new"},
		{"volumes:\n", newVolume("size: max") + "  old: {size: max}\n", "line 17: volumes new and old cannot both"},
		{"volumes:\n", newVolume("size: 50G") + "  old: {size: 50G}\n", "line 17: volume old: No space"},
		{"volumes:\n", newVolume("bricks: s1:/used, replica: 1"), "line 16: brick s1:/used: it is not empty"},
		{"volumes:\n", newVolume("bricks: s9:/a, replica: 1"), "line 16: brick s9:/a is on none"},
		{"volumes:\n", newVolume("bricks: [s1:/a, s1:/b, s2:/a]"), "line 16: brick s1:/b would be lost"},
		{"volumes:\n", newVolume("bricks: [s1:/a, s2:/a]"), "line 16: new: its 2 bricks"},
		{"10GiB", "20G", "grow volume vol from 10GiB to 20GiB"},
		{"10GiB", "9G", "line 22: volume vol has the size 10GiB, and volumes cannot shrink"},
		{"10GiB\n    replica: 3", "10G\n    replica: 2", "line 22: volume vol has replica 3, not replica 2"},
		{"  named:\n", "  named:\n    size: 5G\n", "give volume named the size 5GiB (which cannot be taken away"},
		{"volumes:\n", newVolume("size: 1G, replica: 2"), "create volume new: replica 2, size 1GiB (in a pool of two"},
		{"volumes:\n", newVolume("size: 1G, options: {features.retention-mode: Enterprise}"),
			"create volume new: replica 3, size 1GiB, features.retention-mode enterprise (nobody can shorten"},
		{mask, mask + "\n      features.retention-mode: enterprise",
			"set on volume vol: features.retention-mode enterprise (nobody can shorten"},
		{"  vol:\n    size: 10GiB", "  other:\n    size: 10GiB",
			"create volume other\nenable\nlimit\nlimit\nschedule\nVolume vol is not in the file, and stays"},
		{"s3:/brick/named", "s3:/new/named", "line 16: volume named has the brick s3:/brick/named"},

		{mask, "", "reset on volume vol: storage.create-mask (was 0700)"},
		{"options:\n  cluster.server-quorum-ratio: '60'\n", "", "reset for the pool: cluster.server-quorum-ratio"},
		{"30d", "60d", "set on volume vol: features.trash-max-age 60d"},
		{"features.trash-max-age: 30d", "", "line 22: volume vol: the change of features.trash-max-age would delete"},
		{"features.trash: 'on'", "", "line 22: volume vol: the change of features.trash would turn the trash off"},
		{mask, "features.trash-max-size: 1G", "line 28: volume vol: the change of features.trash-max-size"},
		{mask, "features.bitrot: off", "line 28: volume vol: the change of features.bitrot would discard"},
		{mask, "cluster.favorite-child-policy: size", "line 28: volume vol: the change of cluster.favorite"},
		{mask, "user.lose-changes: s1:/x", "line 28: user.lose-changes is set by commands"},
		{"  named:\n", "  named:\n    options: {features.worm: on}\n", "line 16: volume named: the change of its WORM"},

		{"size: 1GiB", "size: 2G", "limit /home in volume vol to 2GiB"},
		{"size: 1GiB", "size: 60", "line 30: nothing fits into 60B"},
		{"each: {files: 1000}", "", "remove the default-objects of /home"},
		{"/home:", "/missing:", "/missing in volume vol gets its quota only\nVolume vol has quotas on 1 directory"},

		{"keep: 7", "keep: 8", "schedule snapshots of volume vol: daily at @daily, keep 8"},
		{"keep: 7", "keep: 6", "line 34: schedule daily of volume vol would delete"},
		{"'@daily'", "'@hourly'", "line 34: schedule daily of volume vol would delete"},
		{"'@daily'", "often", `line 34: "often" is not a valid schedule`},
		{"daily:", "nightly:", "end schedule daily of volume vol, and keep\nschedule snapshots of volume vol: nightly"},
		{"schedules:", "schedules:\n      ended: {when: '@daily', keep: 1}", "line 34: schedule ended of"},
		{"addresses:", "snapshots: {auto-delete: on}\naddresses:", "line 37: with these settings, auto-delete"},

		{"10.0.0.100/24", "10.0.0.101/24", "add floating address 10.0.0.101/24\nFloating address 10.0.0.100 is not"},
		{"10.0.0.100/24", "10.0.0.100/16", "line 38: 10.0.0.100 is a floating address with another"},
		{"    user: ann\n    password: $GOFS_OPS_PASSWORD\n", "", "remove e-mail alert ops\nadd e-mail alert ops"},
		{"  ops:", "  new:", "line 45: e-mail alert new needs its secrets"},
		{"notice", "critical", "line 40: webhook chat needs its secrets"},
		{"$GOFS_CHAT_TOKEN", "SECRET", "line 42: a secret does not belong in the file"},
		{"$GOFS_CHAT_URL\n    token: $GOFS_CHAT_TOKEN", "${URL}", "remove webhook chat\nadd webhook"},
	} {
		s, facts := samplePool()
		checkLines(t, c[1], outcome(strings.ReplaceAll(exported, c[0], c[1]), s, facts), c[2])
		if text, _ := Export(s, "", nil).Write(); string(text) != exported {
			t.Errorf("%q: comparing has changed the configuration", c[1])
		}
	}
}

func checkLines(t *testing.T, name, got, want string) {
	t.Helper()
	lines, beginnings := strings.Split(got, "\n"), strings.Split(want, "\n")
	ok := len(lines) == len(beginnings) && (got == "") == (want == "")
	for i := 0; ok && i < len(lines); i++ {
		ok = strings.HasPrefix(lines[i], beginnings[i])
	}
	if !ok {
		t.Errorf("%q gives\n%s\nwant\n%s", name, got, want)
	}
}

// The file stays as it was while the pool, or a person who attends to it, changes things.
func TestOutdatedFile(t *testing.T) {
	for want, change := range map[string]func(s *store.State){
		"The pool has rebuilt or moved s2:/brick/named": func(s *store.State) {
			s.Volumes["named"].Bricks[1] = store.Brick{Node: "id-s2", Host: "s2", Path: "/d/named", Device: "s2"}
		},
		"Volume vol is still growing": func(s *store.State) {
			s.Volumes["vol"].Split, s.Volumes["vol"].Bricks[0].Size = &store.Split{Size: 10 << 30}, 5<<30
		},
		"Volume vol is stopped, and stays so": func(s *store.State) { s.Volumes["vol"].Status = store.Stopped },
		"":                                    func(s *store.State) { s.Devices["s2"].State = mgmt.Emptying },
		"The e-mail alert more is not in the file, and stays; 'gofs email remove'": func(s *store.State) {
			s.Webhooks["more"] = s.Webhooks["ops"]
		},
		"start volume named": func(s *store.State) { s.Volumes["named"].Status = store.Created },
	} {
		s, facts := samplePool()
		change(s)
		checkLines(t, want, outcome(exported, s, facts), want)
	}
}

// A device loses the size of a named brick that a repair leaves behind on it.
func TestDeviceThatHasShrunk(t *testing.T) {
	s, facts := samplePool()
	d := s.Devices["s2"]
	d.Total, d.Size = 0, 100<<30
	old, _ := Export(s, "", nil).Write()
	for _, d.Size = range []uint64{60 << 30, 4096} {
		checkLines(t, "the old file", outcome(string(old), s, facts), "Device s2:/dev/sdb keeps its size")
		now, _ := Export(s, "", nil).Write()
		checkLines(t, "a new export", outcome(string(now), s, facts), "")
	}
}

func TestClaimsOfHeketiAreNotExported(t *testing.T) {
	s, _ := samplePool()
	s.Volumes["pvc-1"].Options[0].Key = "user.heketi.id"
	if Export(s, "", nil).Volumes["pvc-1"] != nil {
		t.Error("the file would bring the volume back after its claim was deleted")
	}
}

// A clone has never been started either, but it has files.
func TestTrashOfClone(t *testing.T) {
	s, facts := samplePool()
	clone := s.Volumes["named"]
	clone.Status = store.Created
	clone.SetOptions([]store.Option{{Key: "features.trash", Value: "on"}, {Key: "features.trash-max-age", Value: "0"}})
	checkLines(t, "clone", outcome(exported, s, facts), "line 16: volume named: the change of features.trash")
}

func TestFirstSizeNeedsItsLevel(t *testing.T) {
	s, facts := samplePool()
	s.Level = feature.OneKind - 1
	const file = "servers: [s1]\nvolumes: {new: {bricks: s1:/a, replica: 1, size: 1G}}"
	checkLines(t, file, outcome(file, s, facts), "line 2: volume new can have both bricks and a size only from")
}

func TestAliasesAreBounded(t *testing.T) {
	text := "servers:\n  s0: &server\n    devices:\n      /d0: &device {tags: [" + strings.Repeat("~,", 1000) + "]}\n"
	for i := range 1000 {
		text += fmt.Sprintf("      /e%d: *device\n", i)
	}
	if _, refusals := Read([]byte(text)); len(refusals) != 1 || !strings.Contains(refusals[0], "too many values") {
		t.Error(refusals)
	}
}

// Whatever can be read can be compared, and means the same after it was written again.
func FuzzRead(f *testing.F) {
	f.Add(exported)
	f.Add("servers: {s1: &a {devices: [/a, {/b: {size: 1T}}]}, s2: *a}\nvolumes: [{v: {size: max, quotas: {}}}]")
	f.Fuzz(func(t *testing.T, text string) {
		file, refusals := Read([]byte(text))
		if (file == nil) == (refusals == nil) {
			t.Fatal(file, refusals)
		} else if file == nil {
			return
		}
		written, err := file.Write()
		again, refusals := Read(written)
		if err != nil || refusals != nil {
			t.Fatalf("%v %q\n%s", err, refusals, written)
		}
		s, facts := samplePool()
		if a, b := Compare(file, s, facts), Compare(again, s, facts); fmt.Sprint(a.Steps) != fmt.Sprint(b.Steps) {
			t.Fatalf("the steps differ for\n%s", written)
		}
	})
}

func TestASizeAsStatusShowsIt(t *testing.T) {
	s, facts := samplePool()
	for i := range s.Volumes["vol"].Bricks {
		s.Volumes["vol"].Bricks[i].Size += 40 << 20
	}
	checkLines(t, "rounded down", outcome(exported, s, facts), "")
	for i := range s.Volumes["vol"].Bricks {
		s.Volumes["vol"].Bricks[i].Size += 40 << 20
	}
	checkLines(t, "rounded up", outcome(strings.Replace(exported, "10GiB", "10.1GiB", 1), s, facts), "")
}
