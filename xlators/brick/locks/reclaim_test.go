package locks

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type memoryList map[uint64]bool

func (l memoryList) Add(mount uint64)    { l[mount] = true }
func (l memoryList) Remove(mount uint64) { delete(l, mount) }

// Mount 1 has a write lock on bytes 0 to 9, and things happen. Then it reclaims the lock.
func TestReclaim(t *testing.T) {
	for steps, granted := range map[string]bool{
		"cut":                                    true,
		"cut lapse":                              true,
		"cut lapse other-elsewhere":              true,
		"cut lapse other":                        false,
		"cut lapse other unlock":                 false,
		"cut lapse neighbour unlock":             false,
		"cut test":                               true,
		"cut lapse test":                         false,
		"cut lapse test-elsewhere":               true,
		"cut lapse test-by-gofs":                 true,
		"restart test":                           false,
		"cut lapse migrate":                      false,
		"cut lapse flood":                        false,
		"close":                                  false,
		"restart":                                true,
		"cut restart":                            true,
		"restart other unlock":                   false,
		"restart restart":                        false,
		"restart reclaim restart":                true,
		"cut lapse other unlock restart":         false,
		"cut lapse other unlock refused restart": false,
		"restart other unlock restart":           false,
		"restart reclaim cut lapse other unlock": false,

		"restart other unlock second restart":   false,
		"cut lapse other unlock second restart": false,
		"second restart":                        true,
		"cut forget":                            true,
		"restart forget":                        false,
	} {
		t.Run(steps, func(t *testing.T) {
			first, g := newTable(t)
			list := memoryList{}
			var l *locks
			var files []xlator.File // of mount 1
			start := func() {
				inherited := slices.Collect(maps.Keys(list))
				clear(list)
				x, err := NewListing(xlator.Env{}, []xlator.Xlator{first.Child}, list, inherited)
				if err != nil {
					t.Fatal(err)
				}
				l, files = x.(*locks), nil
			}
			role, listing := fop.Program, uint64(0)
			lk := func(mount uint64, q fop.LkReq) error {
				q.Caller, q.Cmd = &fop.Caller{Client: mount, Mount: mount, Role: role}, cmp.Or(q.Cmd, fop.LkSet)
				r, err := l.Open(t.Context(), &fop.OpenReq{Req: q.Req, GFID: g, Flags: syscall.O_RDWR})
				if err != nil {
					t.Fatal(err)
				}
				if t.Cleanup(func() { r.File.Close() }); mount == 1 {
					files = append(files, r.File)
				}
				reply, err := r.File.Lk(t.Context(), &q)
				if err == nil && mount == 1 && q.Owner == 0 && q.Start == 0 {
					listing = reply.Listing
				}
				return err
			}
			reclaim := func() error {
				return lk(1, fop.LkReq{Type: fop.LkWrite, End: 9, Reclaim: true, Listing: listing})
			}
			start()
			err := lk(1, fop.LkReq{Type: fop.LkWrite, End: 9})
			var other uint64
			var taken fop.LkReq
			for step := range strings.FieldsSeq(steps) {
				if err != nil {
					t.Fatalf("before %s: %v", step, err)
				}
				switch step {
				case "cut":
					_, err = l.Disconnect(t.Context(), &fop.DisconnectReq{Client: 1, Programs: fop.KeepProgramLocks})
				case "lapse", "close":
					for _, f := range files {
						f.(*file).drop(func(t *posixTable) { t.dropFile(f.(*file)) })
					}
					_, err = l.Disconnect(t.Context(), &fop.DisconnectReq{Client: 1, Programs: fop.DropLostLocks})
				case "other":
					other, taken = 2, fop.LkReq{Type: fop.LkRead, Start: 9, End: 9}
					err = lk(other, taken)
				case "neighbour": // another program on the same mount
					other, taken = 1, fop.LkReq{Type: fop.LkWrite, Owner: 2}
					err = lk(other, taken)
				case "second": // the mount gets another lock, and so is listed
					err = lk(1, fop.LkReq{Type: fop.LkWrite, Start: 20, End: 29})
				case "forget": // its process restarts
					listing = fop.NoListing
				case "other-elsewhere":
					err = lk(2, fop.LkReq{Type: fop.LkWrite, Start: 10, End: 19})
				case "test":
					err = lk(2, fop.LkReq{Cmd: fop.LkGet, Type: fop.LkRead, End: 9})
				case "test-elsewhere":
					err = lk(2, fop.LkReq{Cmd: fop.LkGet, Type: fop.LkRead, Start: 10, End: 19})
				case "test-by-gofs": // as a client checks its own locks
					role = fop.Translator
					err = lk(2, fop.LkReq{Cmd: fop.LkGet, Type: fop.LkRead, End: 9})
					role = fop.Program
				case "unlock":
					taken.Type = fop.LkUnlock
					err = lk(other, taken)
				case "migrate":
					_, err = l.Brick().ProgramLocks(t.Context(), &fop.ProgramLocksReq{GFID: g, Migrate: true})
				case "flood":
					for range 50 * mostRemembered {
						l.shard(g).history.lapse(fop.NewGFID(), plock{})
					}
				case "restart":
					start()
				case "reclaim":
					err = reclaim()
				case "refused":
					reclaim()
				}
			}
			if err := reclaim(); granted && err != nil || !granted && err != syscall.ENOLCK {
				t.Errorf("the reclaim gives %v; want it granted: %v", err, granted)
			}
		})
	}
}
