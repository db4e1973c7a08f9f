package addresses

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// viewOf reads nodes such as "a b:silent", and addresses such as "a -b _" for held by a, withdrawn from b, and free.
func viewOf(nodes, addresses string, withdrawnFor time.Duration) *view {
	v := &view{nodes: map[string]node{}, withdrawn: map[string]time.Duration{}}
	for i, word := range strings.Fields(addresses) {
		a := store.Address{ID: fmt.Sprint(i), State: store.AddressHeld, Node: strings.Trim(word, "-_")}
		if word == "_" {
			a.State = store.AddressFree
		} else if word[0] == '-' {
			a.State, v.withdrawn[a.ID] = store.AddressWithdrawn, withdrawnFor
		}
		v.addresses = append(v.addresses, a)
	}
	for word := range strings.FieldsSeq(nodes) {
		name, is, _ := strings.Cut(word, ":")
		n := node{silent: is == "silent", stopping: is == "stopping", maintenance: is == "maintenance",
			settled: is != "new", s3Down: is == "s3", unfit: map[string]string{}}
		if is == "cut" {
			n.cutOff = "vol"
		}
		for _, a := range v.addresses {
			if is == "unfit" {
				n.unfit[a.ID] = "broken"
			} else if is != "unheard" {
				n.unfit[a.ID] = ""
			}
		}
		v.nodes[name] = n
	}
	return v
}

func TestPlan(t *testing.T) {
	for _, c := range []struct {
		nodes, addresses string
		withdrawnFor     time.Duration
		want             string
	}{
		{"a b", "a _", 0, "assign 1 b"},
		{"a b:unheard", "a _", 0, ""},
		{"a b:silent", "a _", 0, "assign 1 a"},
		{"a:maintenance b", "b _", 0, "assign 1 b"},
		{"a:maintenance b:unfit", "_", 0, "assign 0 a"},
		{"a:stopping b:unfit", "_", 0, ""},
		{"a:silent b:unfit", "a", 0, "withdraw 0"},
		{"a:unheard b", "a", 0, ""},
		{"b", "a", 0, "withdraw 0"},
		{"a:maintenance b", "a", 0, "withdraw 0"},
		{"a:stopping b:maintenance", "a", 0, ""},
		{"a:silent b", "-a", leaseTime, ""},
		{"a:silent b", "-a", expiryTime, "release 0"},
		{"a:cut b", "a", 0, "withdraw 0"},
		{"a:cut b:cut c:maintenance", "a", 0, ""},
		{"a:maintenance b:cut", "a", 0, "withdraw 0"},
		{"a:maintenance b:cut", "_", 0, "assign 0 b"},
		{"a:s3 b", "a", 0, "withdraw 0"},
		{"a:s3 b", "_", 0, "assign 0 b"},
		{"a:s3 b:s3", "a", 0, ""},
		{"a:s3 b:s3", "_", 0, "assign 0 a"},
		{"a b:s3", "a a", 0, ""},
		{"a b", "a a", 0, "withdraw 0"},
		{"a b:new", "a a", 0, ""},
		{"a b", "a a b", 0, ""},
		{"a b", "-a a a", 0, ""},
	} {
		got := ""
		if s := viewOf(c.nodes, c.addresses, c.withdrawnFor).next(); s != nil {
			got = strings.TrimSpace(fmt.Sprintln(s.do, s.address.ID, s.node))
		}
		if got != c.want {
			t.Errorf("nodes %s, addresses %s: got %q, want %q", c.nodes, c.addresses, got, c.want)
		}
	}
}

// Each letter is a look, 4 s after the last: the volume is available (a) or offline (o), and the server waits if the
// letter is a capital.
func TestWhoIsToBlameForAnOutage(t *testing.T) {
	for looks, want := range map[string]string{"AAAA": "vol", "OOOOOO": "", "OOOAAaaa": "", "AAOAA": "",
		"OAAAA": "vol"} {
		var o outages
		now, waited := time.Now(), map[string]time.Time{}
		for _, look := range looks {
			if now = now.Add(4 * time.Second); look < 'a' {
				waited["vol"] = now
			}
			o.judge(waited, []mgmt.VolumeHealth{{Name: "vol", Status: string(store.Started),
				Sets: []mgmt.SetHealth{{Quorum: look != 'O'}}}}, now)
		}
		if o.volume != want {
			t.Errorf("%s: cut off from %q", looks, o.volume)
		}
	}
}
