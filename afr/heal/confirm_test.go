package heal_test

import (
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/brick/quarantine"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// lostPower has bricks lose power, so that they are quarantined, and returns a file that was being changed on all.
func (r *rig) lostPower(which ...int) (dirty fop.GFID, quarantines []*quarantine.Quarantine) {
	r.t.Helper()
	dirty = create(r.t, r.client, fop.RootGFID, "f", "content")
	r.unmount()
	mark := changes.One(changes.Data, changes.Metadata)
	for i, b := range r.bricks {
		if _, err := b.Xattrop(ctx, &fop.XattropReq{Req: req(), GFID: dirty, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{{Name: changelog.DirtyKey, Value: mark.Bytes()}}}); err != nil {
			r.t.Fatal(err)
		}
		s := quarantine.Over(b, slices.Contains(which, i), func() error { return nil })
		quarantines = append(quarantines, s)
		r.bricks[i] = s
	}
	r.connectHealer(heal.PolicyNone)
	r.mount()
	return dirty, quarantines
}

// blamed lists the bricks that are blamed on brick k for missed attributes of an inode.
func (r *rig) blamed(k int, g fop.GFID) []int { return r.blamedFor(changes.Metadata, k, g) }

// blamedFor is blamed for any class.
func (r *rig) blamedFor(class changes.Class, k int, g fop.GFID) (out []int) {
	r.t.Helper()
	x, err := r.bricks[k].Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Internal: true})
	if err != nil {
		r.t.Fatal(err)
	}
	for i, key := range r.keys() {
		v, _ := fop.XattrOf(x.Xattrs, changelog.KeyPrefix+key)
		if n, err := changes.Parse(v); err != nil || n[class] != 0 {
			out = append(out, i)
		}
	}
	return out
}

// Bricks that lost power together are let in together, by the healer of the first. The other bricks blame
// them. If there are none, one of them is elected for that.
func TestConfirm(t *testing.T) {
	for _, c := range []struct {
		name    string
		lost    []int
		blaming [][]int // by brick
	}{
		{"one", []int{1}, [][]int{{1}, nil, {1}}},
		{"two", []int{0, 2}, [][]int{nil, {0, 2}, nil}},
		{"all", []int{0, 1, 2}, [][]int{{1, 2}, nil, nil}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t, 3, false, nil)
			dirty, quarantines := r.lostPower(c.lost...)
			for i := range slices.Backward(r.bricks) {
				was, err := r.healer.Confirm(ctx, i)
				first := i == c.lost[0]
				if was != slices.Contains(c.lost, i) || (err != nil) != (was && !first) {
					t.Errorf("confirming brick %d: %v, %v", i, was, err)
				}
				for _, k := range c.lost {
					if in := !quarantines[k].Active(); in != (i <= c.lost[0]) {
						t.Errorf("after confirming brick %d, brick %d is let in: %v", i, k, in)
					}
				}
			}
			for k := range r.bricks {
				if got := r.blamed(k, dirty); !slices.Equal(got, c.blaming[k]) {
					t.Errorf("brick %d blames %v, want %v", k, got, c.blaming[k])
				}
				want := c.blaming[k]
				if slices.Contains(c.lost, k) { // else programs could not write until the whole file is healed
					want = nil
				}
				if got := r.blamedFor(changes.Data, k, dirty); !slices.Equal(got, want) {
					t.Errorf("for the content brick %d blames %v, want %v", k, got, want)
				}
			}
			r.healAll()
			r.wantEqual()
		})
	}
}

// A brick that is offline may be the only one to know what was lost.
func TestConfirmNeedsAll(t *testing.T) {
	r := newRig(t, 3, false, nil)
	dirty, quarantines := r.lostPower(1)
	r.hlinks[2].SetDown(true)
	if was, err := r.healer.Confirm(ctx, 1); !was || !errors.Is(err, syscall.ENOTCONN) || !quarantines[1].Active() {
		t.Errorf("with one away: %v, %v; quarantined %v",
			was, err, quarantines[1].Active())
	}
	r.hlinks[2].SetDown(false)
	if was, err := r.healer.Confirm(ctx, 1); !was || err != nil || quarantines[1].Active() {
		t.Errorf("with all there: %v, %v; quarantined %v",
			was, err, quarantines[1].Active())
	}
	if got := r.blamed(2, dirty); !slices.Equal(got, []int{1}) {
		t.Errorf("blamed are %v, want the brick that lost power", got)
	}
}

// No client is let in before the blame is durable.
func TestConfirmIsDurable(t *testing.T) {
	r := newRig(t, 3, false, nil)
	_, quarantines := r.lostPower(1)
	r.hlinks[2].SetRule(func(op fop.Fop, q any) faults.Action {
		if q, ok := q.(*fop.ReleaseReq); ok && q.Sync {
			return faults.Action{Err: syscall.EIO}
		}
		return faults.Action{}
	})
	if was, err := r.healer.Confirm(ctx, 1); !was || err == nil || !quarantines[1].Active() {
		t.Errorf("where an intact child cannot make its marks durable: %v, %v; quarantined %v",
			was, err, quarantines[1].Active())
	}
	r.hlinks[2].SetRule(nil)
	if was, err := r.healer.Confirm(ctx, 1); !was || err != nil || quarantines[1].Active() {
		t.Errorf("where it can: %v, %v; quarantined %v",
			was, err, quarantines[1].Active())
	}
}

// A brick that has lost power and cannot sync does not keep another in quarantine.
func TestConfirmBesideFailingSync(t *testing.T) {
	r := newRig(t, 3, false, nil)
	_, quarantines := r.lostPower(1, 2)
	r.hlinks[2].SetRule(func(op fop.Fop, q any) (a faults.Action) {
		if q, ok := q.(*fop.ReleaseReq); ok && q.Sync {
			a.Err = syscall.EIO
		}
		return a
	})
	if _, err := r.healer.Confirm(ctx, 1); err != nil || quarantines[1].Active() {
		t.Errorf("%v; quarantined %v", err, quarantines[1].Active())
	}
}

// After a blackout a brick that is alone goes on waiting. Two are confirmed among themselves, when the third one is not
// waited for any longer.
func TestConfirmAfterBlackout(t *testing.T) {
	r := newRig(t, 3, false, nil)
	dirty, quarantines := r.lostPower(0, 1, 2)
	r.hlinks[1].SetDown(true)
	r.hlinks[2].SetDown(true)
	if _, err := r.healer.ConfirmWithoutOffline(ctx, 0); err != heal.ErrAlone || !quarantines[0].Active() {
		t.Errorf("alone: %v; quarantined %v", err, quarantines[0].Active())
	}
	r.hlinks[1].SetDown(false)
	if _, err := r.healer.Confirm(ctx, 0); !errors.Is(err, syscall.ENOTCONN) || err == heal.ErrAlone {
		t.Errorf("two, which wait for the third: %v", err)
	}
	if _, err := r.healer.ConfirmWithoutOffline(ctx, 0); err != nil || quarantines[0].Active() ||
		quarantines[1].Active() {
		t.Errorf("two, without the third: %v", err)
	}
	if got := r.blamed(0, dirty); !slices.Equal(got, []int{1}) {
		t.Errorf("brick 0 blames %v, want the other one that is there", got)
	}
}

// With one brick dead, another that has lost power is blamed by the third before it serves.
func TestConfirmBesideDeadBrick(t *testing.T) {
	r := newRig(t, 3, false, nil)
	dirty, quarantines := r.lostPower(0)
	r.hlinks[2].SetDown(true)
	if _, err := r.healer.ConfirmWithoutOffline(ctx, 0); err != nil || quarantines[0].Active() {
		t.Errorf("without the third: %v; quarantined %v", err, quarantines[0].Active())
	}
	if got := r.blamed(1, dirty); !slices.Equal(got, []int{0}) {
		t.Errorf("brick 1 blames %v, want the one that lost power", got)
	}
}

// Brick 0 was healed while brick 2 was offline, which therefore still blames it. Then bricks 1 and 2 lose power.
func TestOutdatedBlameAfterBlackout(t *testing.T) {
	r := newRig(t, 3, false, nil)
	dirty, _ := r.lostPower(1, 2)
	one := changes.One(changes.Data, changes.Metadata)
	for by, whom := range []int{2, 2, 0} {
		_, err := r.bricks[by].Xattrop(ctx, &fop.XattropReq{Req: req(), GFID: dirty, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{{Name: changelog.KeyPrefix + r.keys()[whom], Value: one.Bytes()}}})
		must(t, err)
	}
	_, err := r.healer.Confirm(ctx, 1)
	must(t, err)
	for _, class := range []changes.Class{changes.Data, changes.Metadata} {
		if got := r.blamedFor(class, 0, dirty); !slices.Equal(got, []int{1, 2}) {
			t.Errorf("for class %v the intact brick blames %v, want both others", class, got)
		}
		for k := 1; k <= 2; k++ {
			if slices.Contains(r.blamedFor(class, k, dirty), 0) {
				t.Errorf("for class %v brick %d blames the intact one, which is then not the only source", class, k)
			}
		}
	}
	r.healAll()
	r.wantEqual()
}
