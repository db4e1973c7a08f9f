package volume

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
)

func TestKeyFileKeepsPoolsApart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "client.json")
	old, _ := identity.NewGuest() // a plain credential
	old.Trust = mgmt.Trust{Authority: []byte("home"), Servers: []string{"s1", "s2"}}
	if err := old.Save(file); err != nil {
		t.Fatal(err)
	}
	admit := func(host, authority string, want map[string]string) {
		t.Helper()
		trust := mgmt.Trust{Authority: []byte(authority), Servers: []string{"s1", "far2"}}
		if err := changeKeyFile(file, func(k *keyFile) error { k.admittedBy(trust, host); return nil }); err != nil {
			t.Fatal(err)
		}
		k, _ := loadKeyFile(file)
		for server, authority := range want {
			if got := k.credentialFor([]string{server}).Authority; string(got) != authority {
				t.Errorf("a mount of %s trusts %s, want %s", server, got, authority)
			}
		}
	}
	admit("s2", "home", map[string]string{"s1": "home", "alias": "home"})
	admit("s1.far", "far", map[string]string{"s2": "home", "S1.far": "far", "far2": "", "alias": ""})
	admit("far2", "rekeyed", map[string]string{"s2": "home", "s1.far": "far", "far2": "rekeyed"})
	admit("s2", "rekeyed", map[string]string{"s1": "", "s2": "rekeyed"}) // s2 has changed pools
}

// A pool that was imported has a new authority, and the names of the lost one.
func TestNewInvitationTakesAllNamesOfItsMount(t *testing.T) {
	file, servers := filepath.Join(t.TempDir(), "client.json"), []string{"s1", "s2", "s3"}
	v := newVolume(Config{Credential: file, Servers: servers})
	for _, c := range []struct{ authority, issuer string }{{"lost", "s2"}, {"imported", "s1"}} {
		err := v.getAdmitted(c.issuer, func(own *identity.Credential) error {
			own.Trust = mgmt.Trust{Authority: []byte(c.authority), Servers: servers}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if k, _ := loadKeyFile(file); string(k.credentialFor(servers).Authority) != c.authority {
			t.Errorf("the mount trusts the %s pool, want the %s one", k.credentialFor(servers).Authority, c.authority)
		}
	}
}

// Any daemon tells a stranger its pool's UUID, so nothing that a pool says about itself may select another's entry.
func TestPoolCannotTakeAnothersPlace(t *testing.T) {
	k := &keyFile{}
	for _, host := range []string{"home", "hostile"} {
		var trust mgmt.Trust
		if err := json.Unmarshal([]byte(`{"pool": "A", "servers": ["home", "s2"]}`), &trust); err != nil {
			t.Fatal(err)
		}
		trust.Authority = []byte(host)
		k.admittedBy(trust, host)
	}
	for server, want := range map[string]string{"home": "home", "s2": "", "alias": ""} {
		// One that knows no servers would take any daemon for a stranger's, and ask it for no proof.
		if c := k.credentialFor([]string{server}); string(c.Authority) != want || len(c.Servers) == 0 {
			t.Errorf("a mount of %s trusts the %q pool, with the servers %q", server, c.Authority, c.Servers)
		}
	}
}

func FuzzKeyFile(f *testing.F) {
	f.Add(`{"authority":"YQ==","pools":[{"names":["s1"]}]}`)
	file := filepath.Join(f.TempDir(), "client.json")
	f.Fuzz(func(_ *testing.T, text string) {
		os.WriteFile(file, []byte(text), 0o600)
		if k, err := loadKeyFile(file); err == nil {
			k.credentialFor([]string{"s1"}).Self()
			k.admittedBy(mgmt.Trust{}, "s1")
		}
	})
}
