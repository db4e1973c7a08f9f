package volgen

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
)

// Every option of GlusterFS acts, is moot or fixed, is one of the whole cluster or is refused; never more than one of
// these. What does not act has its reason.
func TestEveryOptionIsDecided(t *testing.T) {
	keys := slices.Clone(unlisted)
	for _, r := range table {
		keys = append(keys, r.key)
	}
	for _, key := range keys {
		n := 0
		for _, a := range acting {
			if a.key == key {
				n++
			}
		}
		idle := isMoot(key)
		for _, f := range fixed {
			if f.key == key && !idle {
				n++
			}
		}
		if isGlobal(key) {
			n++
		}
		if n == 0 && reason(key) == "" {
			t.Errorf("option %s does nothing, without a reason", key)
		}
		if idle {
			n++
		}
		if n > 1 {
			t.Errorf("option %s is decided %d times", key, n)
		}
	}
}

// Scripts set these by habit. What asks only for speed, or for what gofs does anyway, must not end them.
func TestHabits(t *testing.T) {
	v := volume(3, 3, 0, nil)
	v.Level = feature.Newest
	for _, r := range table { // what GlusterFS would do without the command
		if isGlobal(r.key) || r.def == unset || r.def == "" || strings.HasPrefix(r.def, "{{") ||
			r.key == "cluster.server-quorum-type" {
			continue
		}
		if _, _, err := Check(v, r.key, r.def); err != nil {
			t.Errorf("the default of %s: %v", r.key, err)
		}
	}
	for _, c := range []struct {
		options string
		idle    bool // the user is told that they change nothing
	}{
		{"performance.quick-read=off performance.io-cache=on performance.open-behind=off",
			true},
		{"performance.flush-behind=off performance.client-io-threads=on performance.io-thread-count=64", true},
		{"performance.cache-size=1GB performance.md-cache-timeout=600 performance.parallel-readdir=on " +
			"performance.nl-cache=on", true},
		{"features.cache-invalidation=on features.cache-invalidation-timeout=600 client.event-threads=8 " +
			"server.event-threads=8", true},
		{"cluster.data-self-heal=on cluster.metadata-self-heal=on cluster.entry-self-heal=enable " +
			"cluster.data-self-heal-algorithm=diff", true},
		{"cluster.eager-lock=off cluster.readdir-optimize=on cluster.lookup-unhashed=off " +
			"cluster.force-migration=on", true},
		{"server.keepalive-time=10 server.tcp-user-timeout=20 client.tcp-user-timeout=30 network.remote-dio=enable",
			true},
		{"performance.write-behind=off performance.strict-o-direct=on nfs.disable=true features.shard=off " +
			"client.ssl=off", false},
		{"cluster.eager-lock=enable features.quota=off features.uss=disable features.trash=off server.dynamic-auth=on",
			false},
		{"network.ping-timeout=10 cluster.quorum-type=auto cluster.rebal-throttle=aggressive user.note=x " +
			"performance.stat-prefetch=off performance.read-ahead=off", false},
	} {
		for o := range strings.FieldsSeq(c.options) {
			key, value, _ := strings.Cut(o, "=")
			full, stored, err := Check(v, key, value)
			if err != nil || stored != value {
				t.Errorf("%s: %q, %v", o, stored, err)
			}
			if why := Idle(full, stored); (why != "") != c.idle {
				t.Errorf("%s: the user is told %q", o, why)
			}
		}
	}
	// Who set these would rely on what is not there.
	for o := range strings.FieldsSeq(`features.trash-internal-op=maybe
		ssl.cipher-list=HIGH server.manage-gids=on features.acl=off
		storage.max-hardlinks=5
		features.leases=on features.read-only=maybe locks.mandatory-locking=forced diagnostics.brick-logger=syslog
		network.compression=on changelog.changelog=on cluster.halo-enabled=on features.quota=on
		performance.readdir-ahead=maybe performance.io-thread-count=abc cluster.data-self-heal-algorithm=best`) {
		key, value, _ := strings.Cut(o, "=")
		if _, _, err := Check(v, key, value); err == nil {
			t.Errorf("%s was accepted", o)
		}
	}
}

func TestGroups(t *testing.T) {
	for _, name := range Groups() {
		set, skipped := Group(name)
		if len(set) == 0 || len(set)+len(skipped) != len(groups[name]) {
			t.Errorf("group %s: sets %v, skips %v", name, set, skipped)
		}
		for _, o := range groups[name] {
			if full, ok := Resolve(o[0]); !ok || full != o[0] {
				t.Errorf("group %s has %s, which is no option", name, o[0])
			}
		}
	}
	set, skipped := Group("virt")
	for _, want := range [][2]string{{"cluster.quorum-type", "auto"}, {"cluster.server-quorum-type", "server"},
		{"network.ping-timeout", "20"}, {"user.cifs", "off"}, {"features.shard", "on"}} {
		if !slices.Contains(set, want) {
			t.Errorf("group virt does not set %v", want)
		}
	}
	if len(skipped) > 0 {
		t.Errorf("group virt skips %v", skipped)
	}
	if set, skipped := Group("nosuch"); set != nil || skipped != nil {
		t.Errorf("Group(nosuch) = %v, %v", set, skipped)
	}
}

func TestCheckGlobal(t *testing.T) {
	for _, c := range []struct{ key, value, want string }{
		{"cluster.server-quorum-ratio", "51%", ""},
		{"cluster.server-quorum-ratio", "50.5", ""},
		{"server-quorum-ratio", "52%", ""},
		{"cluster.server-quorum-ratio", "200",
			"'200.000000' in 'option server-quorum-ratio 200' is out of range [0 - 100]"},
		{"cluster.server-quorum-ratio", "abc", `invalid percent format "abc" in "option server-quorum-ratio"`},
		{"cluster.op-version", "100000",
			"Required op-version (100000) should not be equal or lower than current cluster op-version (100000)."},
		{"cluster.op-version", "90000",
			"Required op-version (90000) should not be equal or lower than current cluster op-version (100000)."},
		{"cluster.op-version", "999999",
			"Required op_version (999999) is not supported. Max supported op version is 100000"},
		{"cluster.op-version", "x", `invalid number format "x" in option "cluster.op-version"`},
		{"cluster.max-op-version", "1", "Not a valid option to set"},
		{"cluster.brick-multiplex", "maybe",
			"maybe is not a valid boolean value. cluster.brick-multiplex expects a valid boolean value."},
		{"cluster.brick-multiplex", "on", ""},
		{"cluster.enable-shared-storage", "enable",
			"option cluster.enable-shared-storage does not apply to gofs: it does not create a shared storage volume"},
		{"glusterd.vol_count_per_thread", "x", `invalid number format "x" in option "glusterd.vol_count_per_thread"`},
		{"cluster.brick-multiplex", "off", ""},
		{"cluster.max-bricks-per-process", "5",
			"Brick-multiplexing is not enabled. Please enable brick multiplexing before trying to set this option."},
		{"cluster.daemon-log-level", "FOO",
			"Invalid option(FOO). Valid options are 'INFO' or 'WARNING' or 'ERROR' or 'DEBUG' or  'TRACE'"},
		{"cluster.daemon-log-level", "DEBUG", ""},
		{"network.ping-timeout", "3", "Not a valid option for all volumes\n" +
			"network.ping-timeout is set for each volume; use a volume's name instead of all"},
		{"user.note", "x", "Not a valid option for all volumes\n" +
			"user.note is set for each volume; use a volume's name instead of all"},
		{"group", "virt", "option : group does not exist\n" + Hint("group")},
	} {
		full, stored, err := CheckGlobal(nil, c.key, c.value)
		switch {
		case c.want == "" && (err != nil || stored != c.value || !isGlobal(full)):
			t.Errorf("CheckGlobal(%s, %s) = %s, %s, %v", c.key, c.value, full, stored, err)
		case c.want != "" && (err == nil || err.Error() != c.want):
			t.Errorf("CheckGlobal(%s, %s) = %v, want %s", c.key, c.value, err, c.want)
		}
	}
}

func TestACommaIsNamed(t *testing.T) {
	for key, value := range map[string]string{"cluster.min-free-disk": "1,5GB", "cluster.min-free-inodes": "7,5%",
		"network.ping-timeout": "1,5min", "network.inode-lru-limit": "16,384", "performance.cache-size": "1,5GB"} {
		if _, _, err := Check(&Volume{}, key, value); err == nil || !strings.Contains(err.Error(), " has a comma; ") {
			t.Errorf("Check(%s, %s) = %v", key, value, err)
		}
	}
}

func TestEveryGlobalSaysToUseAll(t *testing.T) {
	for _, g := range globals {
		if _, _, err := Check(&Volume{}, g.key, g.def); err == nil || !strings.Contains(err.Error(), "; use all ") {
			t.Errorf("Check(%s) = %v", g.key, err)
		}
	}
}

func TestGlobals(t *testing.T) {
	set := map[string]string{"cluster.server-quorum-ratio": "60%", S3Port: "443"}
	all, err := Globals(set, "all")
	const unsetOfS3 = 2
	if err != nil || len(all) != len(globals)-unsetOfS3 ||
		all[0] != (Value{"cluster.server-quorum-ratio", "60%", false}) {
		t.Errorf("Globals(all) = %v, %v", all, err)
	}
	one, err := Globals(nil, "server-quorum-ratio")
	if err != nil || len(one) != 1 || one[0] != (Value{"cluster.server-quorum-ratio", "51", true}) {
		t.Errorf("Globals(server-quorum-ratio) = %v, %v", one, err)
	}
	if _, err := Globals(nil, "network.ping-timeout"); !errors.Is(err, ErrNotGlobal) {
		t.Errorf("Globals(network.ping-timeout) = %v", err)
	}
	if _, err := Globals(nil, "no.such"); err == nil || err.Error() != Hint("no.such") {
		t.Errorf("Globals(no.such) = %v", err)
	}
	if full, err := ResolveGlobal("server-quorum-ratio"); err != nil || full != "cluster.server-quorum-ratio" {
		t.Errorf("ResolveGlobal = %s, %v", full, err)
	}
	if _, err := ResolveGlobal("no.such"); err == nil || !strings.HasPrefix(err.Error(),
		"Option no.such does not exist\nDid you mean ") {
		t.Errorf("ResolveGlobal(no.such) = %v", err)
	}
	if _, err := ResolveGlobal("nfs.disable"); !errors.Is(err, ErrNotGlobal) {
		t.Errorf("ResolveGlobal(nfs.disable) = %v", err)
	}
}
