package addresses

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gofs/gofs/server/mgmt/store"
)

// A node is what the leader knows about one.
type node struct {
	// silent: it has not renewed for silenceTime. Nothing else counts then.
	silent bool
	// unfit is as in mgmt.RenewReq. An address of which it has not spoken yet is missing.
	unfit       map[string]string
	cutOff      string // as in mgmt.RenewReq
	s3Down      bool   // likewise
	stopping    bool
	maintenance bool
	settled     bool // it has been like this for settlingTime
}

// cannot returns why the node cannot serve an address, or "".
func (n node) cannot(a *store.Address) string {
	if n.silent {
		return "it does not answer"
	}
	return n.unfit[a.ID]
}

// shouldNot is cannot, and includes the reasons for which the node is only a last resort.
func (n node) shouldNot(a *store.Address) string {
	switch why := n.cannot(a); {
	case why != "":
		return why
	case n.stopping:
		return "it is stopping"
	case n.maintenance:
		return "it is in maintenance"
	case n.cutOff != "":
		return "its NFS server could not reach the bricks of volume " + n.cutOff
	case n.s3Down:
		return "its S3 server does not answer"
	}
	return ""
}

func (n node) isLeaving() bool { return n.stopping || n.maintenance }

// takes reports whether the node would take an address from one that is leaving.
func (n node) takes(a *store.Address) bool { return n.cannot(a) == "" && !n.isLeaving() }

func (n node) hasSpokenOf(a *store.Address) bool {
	_, spoken := n.unfit[a.ID]
	return spoken || n.silent
}

// A view is all that a plan depends on.
type view struct {
	addresses []store.Address
	nodes     map[string]node          // the pool's, by UUID
	withdrawn map[string]time.Duration // for how long the leader has known of a withdrawal, by the address's ID
}

// A step is a change of an address, with the reason for a withdrawal.
type step struct {
	address *store.Address
	do      store.AddressStep
	node    string // to which it is assigned
	why     string
	planned bool // nothing has failed
}

// next returns what to do next, or nil. Addresses that are not served come first, and balance last.
func (v *view) next() *step {
	for _, rule := range []func(*store.Address) *step{v.release, v.assign, v.evacuate, v.balance} {
		for i := range v.addresses {
			if s := rule(&v.addresses[i]); s != nil {
				return s
			}
		}
	}
	return nil
}

// release ends the wait for a node whose lease has run out.
func (v *view) release(a *store.Address) *step {
	if a.State == store.AddressWithdrawn && v.withdrawn[a.ID] >= expiryTime {
		return &step{address: a, do: store.ReleaseAddress}
	}
	return nil
}

// assign waits until all nodes have spoken, or the first to do so would get every address.
func (v *view) assign(a *store.Address) *step {
	for _, n := range v.nodes {
		if a.State != store.AddressFree || !n.hasSpokenOf(a) {
			return nil
		}
	}
	to := cmp.Or(v.leastLoaded(a, func(n node) bool { return n.shouldNot(a) == "" }),
		v.leastLoaded(a, func(n node) bool { return n.takes(a) }),
		v.leastLoaded(a, func(n node) bool { return n.cannot(a) == "" && !n.stopping }))
	if to == "" {
		return nil
	}
	return &step{address: a, do: store.AssignAddress, node: to}
}

// evacuate takes an address from a node that cannot serve it, or that should not while another can.
func (v *view) evacuate(a *store.Address) *step {
	s := &step{address: a, do: store.WithdrawAddress}
	switch n, member := v.nodes[a.Node]; {
	case a.State != store.AddressHeld:
		return nil
	case !member:
		s.why = "it has left the pool"
	case n.cannot(a) != "":
		s.why = n.cannot(a)
	case v.hasBetter(a, n):
		s.why, s.planned = n.shouldNot(a), n.isLeaving()
	default:
		return nil
	}
	return s
}

// hasBetter reports whether assign would prefer some node to n. Being cut off from one volume is better than leaving.
func (v *view) hasBetter(a *store.Address, n node) bool {
	return n.shouldNot(a) != "" && v.leastLoaded(a, func(other node) bool {
		return other.shouldNot(a) == "" || n.isLeaving() && other.takes(a)
	}) != ""
}

// balance moves one address at a time, from a node that has two more than another.
func (v *view) balance(a *store.Address) *step {
	moving := slices.ContainsFunc(v.addresses, func(a store.Address) bool { return a.State == store.AddressWithdrawn })
	to := v.leastLoaded(a, func(n node) bool { return n.settled && n.shouldNot(a) == "" })
	if moving || a.State != store.AddressHeld || to == "" || v.load(a.Node) < v.load(to)+2 {
		return nil
	}
	return &step{address: a, do: store.WithdrawAddress, why: "it has more addresses than another", planned: true}
}

// leastLoaded returns the eligible node with the fewest addresses, or "".
func (v *view) leastLoaded(a *store.Address, eligible func(node) bool) (best string) {
	for _, id := range slices.Sorted(maps.Keys(v.nodes)) {
		if n := v.nodes[id]; n.hasSpokenOf(a) && eligible(n) && (best == "" || v.load(id) < v.load(best)) {
			best = id
		}
	}
	return best
}

func (v *view) load(node string) (count int) {
	for _, a := range v.addresses {
		if a.Node == node && a.State == store.AddressHeld {
			count++
		}
	}
	return count
}
