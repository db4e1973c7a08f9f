package events

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/doctor"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A scene is a History on a pool of three nodes with one volume, in virtual time. It is also that Pool, and the servers
// of the webhooks.
type scene struct {
	*testing.T
	*History
	health *mgmt.Health
	bricks []mgmt.BrickHealth
	seen   uint64 // the last event that expect has checked
	cut    atomic.Bool

	mu       sync.Mutex // guards the rest
	state    *store.State
	changed  chan struct{}
	stop     func()              // the daemon
	status   map[string]int      // with which each host answers; 0: it hangs
	received map[string][]string // by host
}

func play(t *testing.T, story func(*scene)) {
	synctest.Test(t, func(t *testing.T) {
		s := &scene{T: t, health: &mgmt.Health{Quorum: true}, changed: make(chan struct{}),
			status: map[string]int{}, received: map[string][]string{},
			state: &store.State{Nodes: map[string]store.Node{},
				Volumes: map[string]*store.Volume{"v": {Name: "v", Replica: 3}}}}
		for _, host := range []string{"a", "b", "c"} {
			s.state.Nodes[host] = store.Node{Hosts: []string{host}}
			s.health.Nodes = append(s.health.Nodes,
				mgmt.NodeHealth{Peer: mgmt.Peer{UUID: host, Host: host}, Answers: true})
			s.bricks = append(s.bricks, mgmt.BrickHealth{Brick: mgmt.Brick{Host: host, NodeID: host, Path: "/v"},
				State: mgmt.BrickOnline, Heal: &mgmt.HealInfo{}, Traffic: mgmt.Traffic{Uptime: time.Hour}})
		}
		s.History = New(s, t.TempDir(), mgmt.Routes{}, slog.New(slog.DiscardHandler))
		s.client.Transport = s
		s.start()
		story(s)
	})
}

func (s *scene) start() {
	ctx, stop := context.WithCancel(s.Context())
	s.stop = stop
	go s.History.Run(ctx)
}

func (s *scene) restart() {
	s.stop()
	synctest.Wait()
	s.start()
}

func (s *scene) State() *store.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

func (s *scene) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

func (s *scene) Spread(_ context.Context, c *store.Command) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next, err := s.state.Apply(c)
	if err == nil {
		close(s.changed)
		s.state, s.changed = next, make(chan struct{})
	}
	return err
}

func (s *scene) Commit(ctx context.Context, c *store.Command) (uint64, error) {
	return 0, s.Spread(ctx, c)
}

func (s *scene) Leads() bool       { return !s.cut.Load() }
func (s *scene) Led() bool         { return !s.cut.Load() }
func (s *scene) List() []mgmt.Peer { return []mgmt.Peer{{Self: true, Host: "a"}} }

func (s *scene) RoundTrip(q *http.Request) (*http.Response, error) {
	var e mgmt.Event
	json.NewDecoder(q.Body).Decode(&e)
	s.mu.Lock()
	status := s.status[q.Host]
	if status == http.StatusOK {
		s.received[q.Host] = append(s.received[q.Host], fmt.Sprint(e.ID, " ", e.Label()))
	}
	s.mu.Unlock()
	if status == 0 {
		<-q.Context().Done()
		return nil, q.Context().Err()
	}
	w := httptest.NewRecorder()
	w.Header().Set("Location", "http://good/")
	w.WriteHeader(status)
	return w.Result(), nil
}

func (s *scene) answer(host string, status int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status[host] = status
}

func (s *scene) webhook(host string, severity mgmt.Severity, status int) {
	s.answer(host, status)
	if err := s.addWebhook(s.Context(),
		&mgmt.WebhookReq{Name: host, URL: "http://" + host + "/secret", Severity: severity}); err != nil {
		s.Fatal(err)
	}
}

func (s *scene) expectPosts(host string, want ...string) {
	s.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.received[host], want) {
		s.Fatalf("%s has received %q, want %q", host, s.received[host], want)
	}
}

func (s *scene) record(severity mgmt.Severity, message string) {
	s.Spread(s.Context(), &store.Command{ChangeProblems: &store.ChangeProblems{},
		Events: []store.Event{{Severity: string(severity), Message: message}}})
}

func (s *scene) look() {
	time.Sleep(2 * time.Second)
	s.health.Time = time.Now()
	s.health.Volumes = []mgmt.VolumeHealth{{Name: "v", Status: "Started", Replica: 3, SelfHeal: true,
		Sets: []mgmt.SetHealth{{Bricks: s.bricks}}}}
	doctor.Examine(s.health)
	s.Observe(s.Context(), s.health)
}

// expect looks three times, and checks the labels and kinds of the new events.
func (s *scene) expect(want ...string) {
	s.Helper()
	for range 3 {
		s.look()
	}
	r, _ := s.list(s.Context(), &mgmt.EventsReq{After: s.seen})
	var got []string
	for _, e := range r.Events {
		got = append(got, e.Label()+" "+e.Kind)
	}
	if s.seen = r.Newest; !slices.Equal(got, want) {
		s.Fatalf("the new events are %q, want %q", got, want)
	}
}

func TestProblems(t *testing.T) {
	for name, story := range map[string]func(*scene){
		"one look is not enough": func(s *scene) {
			s.bricks[0].State = mgmt.BrickOffline
			s.look()
			s.bricks[0].State = mgmt.BrickOnline
			s.expect()
		},
		"a new leader resolves what the old one raised": func(s *scene) {
			s.bricks[0].State = mgmt.BrickOffline
			s.expect("warning brick-down")
			s.Observe(s.Context(), nil)
			s.expect()
			s.bricks[0].State, s.bricks[0].Traffic.Uptime = mgmt.BrickOnline, time.Second
			s.expect("resolved brick-down")
		},
		"a disk fills up, and its server's crash does not free it": func(s *scene) {
			s.bricks[0].Room = mgmt.Room{Total: 100, Free: 9}
			s.expect("warning disk-full")
			s.bricks[0].Room.Free = 8
			s.expect()
			s.bricks[0].Room.Free = 1
			s.expect("critical disk-full")
			s.health.Nodes[0].Answers, s.bricks[0].State, s.bricks[0].Room = false, mgmt.BrickUnknown, mgmt.Room{}
			s.expect("warning node-away")
			s.health.Nodes[0].Answers, s.bricks[0].State = true, mgmt.BrickOnline
			s.expect("resolved disk-full", "resolved node-away")
		},
		"a split-brain does not end with its witness": func(s *scene) {
			s.bricks[0].Heal = &mgmt.HealInfo{Total: 1, Split: 1}
			s.expect("critical split-brain")
			s.bricks[0].State, s.bricks[0].Heal = mgmt.BrickOffline, nil
			s.expect("warning brick-down")
		},
		"a server flaps": func(s *scene) {
			events := slices.Repeat([]string{"warning node-away", "resolved node-away"}, flapCount)
			for i := range 100 {
				if s.health.Nodes[0].Answers = i%2 == 1; i < len(events)-1 {
					s.expect(events[i])
				} else {
					s.expect()
				}
			}
			time.Sleep(flapCalm)
			s.expect("resolved node-away")
		},
		"a brick restarts on command, and then by itself": func(s *scene) {
			s.expect()
			s.Spread(s.Context(), &store.Command{StartVolume: &store.VolumeChange{Name: "v"}})
			s.look() // with a report from before
			s.bricks[0].Traffic.Uptime = 3 * time.Second
			s.expect()
			s.bricks[0].Traffic.Uptime = time.Second
			s.expect("warning brick-restarted")
			time.Sleep(memory)
			s.expect("resolved brick-restarted")
		},
		"a disk hangs between two looks": func(s *scene) {
			s.bricks[0].Hang = &mgmt.Hang{Over: true, Lasted: 11 * time.Second}
			s.expect("warning disk-hung")
			s.bricks[0].Hang.Over = false
			s.expect()
			s.bricks[0].Hang = &mgmt.Hang{Over: true, Ago: memory}
			s.expect("resolved disk-hung")
		},
		"a shelf of disks flaps": func(s *scene) {
			s.health.Devices = make([]mgmt.Device, 3*mostPerKind)
			for i := range 20 {
				for k := range s.health.Devices {
					s.health.Devices[k] = mgmt.Device{NodeID: "a", Path: fmt.Sprint(k),
						Problem: []string{"dead", ""}[i%2]}
				}
				if label := []string{"warning", "resolved"}[i%2]; i < 2*flapCount-1 {
					s.expect(slices.Repeat([]string{label + " device-unusable"}, mostPerKind+1)...)
				} else {
					s.expect()
				}
			}
		},
		"many at once": func(s *scene) {
			for i := range 2 * store.MostEvents {
				s.health.Devices = append(s.health.Devices,
					mgmt.Device{NodeID: "a", Path: fmt.Sprint(i), Problem: "dead"})
			}
			s.expect(slices.Repeat([]string{"warning device-unusable"}, mostPerKind+1)...)
		},
	} {
		t.Run(name, func(t *testing.T) { play(t, story) })
	}
}

func TestWhatIsGoneIsNotSaidToWork(t *testing.T) {
	play(t, func(s *scene) {
		s.health.Nodes = append(s.health.Nodes, mgmt.NodeHealth{Peer: mgmt.Peer{UUID: "d", Host: "d"}})
		s.health.Devices = []mgmt.Device{{NodeID: "a", Host: "a", Path: "/disk", Problem: "dead"}}
		s.expect("warning node-away", "warning device-unusable")
		s.health.Nodes, s.health.Devices = s.health.Nodes[:3], nil
		s.expect("resolved device-unusable", "resolved node-away")
		for _, e := range s.State().EventsAfter(2) {
			if !strings.HasPrefix(e.Message, "The pool no longer has") {
				s.Errorf("the history says %q", e.Message)
			}
		}
	})
}

func TestQuorumReturns(t *testing.T) {
	play(t, func(s *scene) {
		s.bricks[0].State, s.bricks[1].State = mgmt.BrickUnknown, mgmt.BrickUnknown
		s.expect("critical set-quorum")
		s.bricks[0].State = mgmt.BrickOnline
		s.expect("resolved set-quorum")
		if got := s.State().Events[1].Message; got != "In volume v, set 0 has quorum again." {
			s.Errorf("the history says %q", got)
		}
	})
}

func TestHistoryIsBounded(t *testing.T) {
	play(t, func(s *scene) {
		for range store.MostEvents + 5 {
			s.record(mgmt.Notice, "\x1b[2J\n"+strings.Repeat("ä", 1000))
		}
		r, _ := s.list(s.Context(), &mgmt.EventsReq{After: 2})
		if e := r.Events[0]; len(r.Events) != store.MostEvents || e.ID != 6 || len(e.Message) > 1000 ||
			strings.ContainsAny(e.Message, "\x1b\n\uFFFD") {
			s.Errorf("%d events, beginning with %+v", len(r.Events), e)
		}
	})
}

func TestFailingWebhooksLoseNothingAndHoldUpNobody(t *testing.T) {
	play(t, func(s *scene) {
		s.record(mgmt.Critical, "before")
		failing := map[string]int{"hangs": 0, "fails": http.StatusBadGateway, "redirects": http.StatusFound}
		for host, status := range failing {
			s.webhook(host, "", status)
		}
		s.webhook("good", mgmt.Warning, http.StatusOK)
		s.record(mgmt.Notice, "")
		s.record(mgmt.Warning, "")
		time.Sleep(postTimeout / 2)
		s.expectPosts("good", "3 warning")
		time.Sleep(10 * time.Minute)
		for _, w := range Webhooks(s.State()) {
			if (w.Name != "good") != (w.Error != "" && w.Pending == 2) || strings.Contains(fmt.Sprint(w), "secret") {
				s.Errorf("the list has %+v", w)
			}
			s.answer(w.Name, http.StatusOK)
		}
		time.Sleep(2 * longestPause)
		for host := range failing {
			s.expectPosts(host, "2 notice", "3 warning")
		}
	})
}

func TestLostMajorityIsReportedWithoutOne(t *testing.T) {
	play(t, func(s *scene) {
		s.webhook("good", mgmt.Critical, http.StatusOK)
		s.cut.Store(true)
		time.Sleep(electionTime / 2)
		s.expectPosts("good")
		time.Sleep(10 * time.Minute)
		s.expectPosts("good", "0 critical")
		s.cut.Store(false)
		s.expect("resolved pool-quorum")
		s.expectPosts("good", "0 critical", "1 resolved")
	})
}

func TestLostMajorityOutlastsARestart(t *testing.T) {
	play(t, func(s *scene) {
		s.cut.Store(true)
		time.Sleep(5 * time.Minute)
		s.restart()
		s.cut.Store(false)
		s.expect("resolved pool-quorum")
		s.restart()
		s.expect()
	})
}

func TestFlappingMajorityIsNoStorm(t *testing.T) {
	play(t, func(s *scene) {
		s.webhook("good", mgmt.Critical, http.StatusOK)
		for range 20 {
			s.cut.Store(true)
			time.Sleep(2 * electionTime)
			s.cut.Store(false)
			time.Sleep(time.Minute)
		}
		posts := []string{"0 critical", "1 resolved", "0 critical", "2 resolved", "0 critical", "3 resolved"}
		s.expectPosts("good", posts...)
		s.cut.Store(true)
		time.Sleep(longOutage + time.Minute)
		s.expectPosts("good", append(posts, "0 critical")...)
	})
}
