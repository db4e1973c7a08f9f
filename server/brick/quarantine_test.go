package brick

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/brick/quarantine"
	"github.com/gofs/gofs/xlators/brick/witness"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

func newMem(t *testing.T) xlator.Xlator {
	t.Helper()
	m, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func confirm(x xlator.Xlator) error {
	_, err := x.Brick().Quarantine(context.Background(), &fop.QuarantineReq{Req: asDaemon, Do: fop.EndQuarantine})
	return err
}

// beginInMemory starts a brick in memory with the marker m.
func beginInMemory(t *testing.T, m *crashMarker, copies bool) (*quarantine.Quarantine, error) {
	t.Helper()
	s, err := stack.Open("volume v\ntype storage/posix\nend-volume\n",
		stack.Config{Substitutes: map[string]xlator.New{"storage/posix": mem.New}})
	if err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	s.Finish(m.restart(copies, log))
	return s.Quarantine, m.begin(s.Quarantine, log)
}

// startUnder is the start of a process that serves dir under a mount.
func startUnder(t *testing.T, dir, mount string, copies bool) (*crashMarker, *quarantine.Quarantine) {
	t.Helper()
	p := &crashMarker{dir: dir, now: mount + "\n"}
	s, err := beginInMemory(t, p, copies)
	if err != nil {
		t.Fatal(err)
	}
	return p, s
}

// A brick in quarantine that loses power again is in quarantine at its next start too. After it was confirmed, what was
// before does not count.
func TestQuarantineAfterCrashes(t *testing.T) {
	dir := newDir(t)
	steps := []struct {
		mount       string
		copies      bool
		quarantined bool
		confirmed   bool // then
		stops       bool // in order, after that
	}{
		{mount: "1", copies: true},
		{mount: "1", copies: true},                    // killed
		{mount: "2", copies: true, quarantined: true}, // and killed
		{mount: "2", copies: true, quarantined: true},
		{mount: "3", copies: true, quarantined: true, confirmed: true},
		{mount: "3", copies: true, stops: true},
		{mount: "4", copies: true},
		{mount: "5", copies: true, quarantined: true, stops: true},
		{mount: "6", copies: true, quarantined: true},
		{mount: "7", copies: false},
		{mount: "7", copies: true},
	}
	for i, st := range steps {
		p, s := startUnder(t, dir, st.mount, st.copies)
		if s.Active() != st.quarantined {
			t.Fatalf("step %d %+v: quarantined %v", i, st, s.Active())
		}
		if st.confirmed {
			if err := confirm(s); err != nil || s.Active() {
				t.Fatalf("step %d: quarantineFor: %v, quarantined %v", i, err, s.Active())
			}
		}
		if lost, recorded := p.crashed(); recorded == s.Active() || lost != s.Active() {
			t.Errorf("step %d: quarantined %v, but the record says lost %v, recorded %v", i, s.Active(), lost, recorded)
		}
		if st.stops {
			if err := stopInOrder(p, s); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// If the marker cannot be written, the brick stays in quarantine, or does not serve.
func TestMarkerCannotBeWritten(t *testing.T) {
	dir := newDir(t)
	blocker := filepath.Join(dir, ".glusterfs", servesFile+".new")
	if err := os.Mkdir(blocker, 0o700); err != nil {
		t.Fatal(err)
	}
	p := &crashMarker{dir: dir, now: "1\n"}
	if _, err := beginInMemory(t, p, true); err == nil {
		t.Error("it would serve without a record")
	}
	if err := os.WriteFile(p.file(), []byte("0\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := beginInMemory(t, p, true)
	if err != nil || !s.Active() {
		t.Fatalf("quarantined %v, %v", s.Active(), err)
	}
	if err := confirm(s); err == nil || !s.Active() {
		t.Errorf("confirmed without a record: %v, quarantined %v", err, s.Active())
	}
	os.Remove(blocker)
	if err := confirm(s); err != nil || s.Active() {
		t.Errorf("confirmed: %v, quarantined %v", err, s.Active())
	}
}

// Without a healer that confirms the brick, clients are let in only once the administrator has accepted the loss.
func TestNotConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said bytes.Buffer
		log := slog.New(slog.NewTextHandler(&said, nil))
		fails := 2
		q := quarantine.Over(newMem(t), true, func() error {
			if fails--; fails >= 0 {
				return syscall.EIO
			}
			return nil
		})
		b := &process{cfg: Config{Log: log}, stack: &stack.Stack{Quarantine: q, Witness: witness.Over(q, nil, log)}}
		var ending sync.WaitGroup
		ending.Go(func() { b.endQuarantine(t.Context()) })
		if time.Sleep(time.Hour); !q.Active() {
			t.Error("it has admitted clients by itself")
		}
		b.mu.Lock()
		b.opts.lossAccepted = true
		b.mu.Unlock()
		ending.Wait()
		if text := said.String(); q.Active() || strings.Count(text, "no heal daemon has confirmed") != 1 ||
			strings.Count(text, "is not admitting clients") != 1 {
			t.Errorf("quarantined %v, and said %s", q.Active(), text)
		}
	})
}

// A brick in quarantine admits only healers, says why, and admits clients as soon as it is confirmed.
func TestBrickInQuarantine(t *testing.T) {
	cfg := newConfig(t, nil)
	record := filepath.Join(cfg.Path, ".glusterfs", servesFile)
	if err := os.Mkdir(filepath.Dir(record), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(record, []byte("boot of yesterday\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Run("killed before it is confirmed", func(t *testing.T) {
		run(t, cfg)
		port := await(t, cfg, func(s *mgmt.BrickStatus) bool {
			return s.Serving &&
				strings.Contains(s.Reason, "lost power")
		}).Port
		_, news := come(t, port, nil)
		wantEvent(t, news, false)
		if _, err := askBrick(t, cfg, mgmt.AskBlame, mgmt.BlameAsk{Bricks: []string{"v-client-0"}}); err == nil ||
			!strings.Contains(err.Error(), "lost power") {
			t.Errorf("it says whom it blames: %v", err)
		}
	})
	if text, err := os.ReadFile(record); err != nil || string(text) != "boot of yesterday\n" {
		t.Errorf("the record of a brick that was not confirmed: %q, %v", text, err)
	}
	t.Run("confirmed", func(t *testing.T) {
		run(t, cfg)
		port := await(t, cfg, func(s *mgmt.BrickStatus) bool { return s.Serving }).Port
		_, news := come(t, port, nil)
		wantEvent(t, news, false)
		x, visit := come(t, port, xlator.Options{"confirms": "on"})
		wantEvent(t, visit, true)
		r, err := x.Brick().Quarantine(t.Context(), &fop.QuarantineReq{Req: asDaemon})
		if err != nil || !r.Yes {
			t.Errorf("it says of itself: %v, %v", r, err)
		}
		if err := confirm(x); err != nil {
			t.Fatal(err)
		}
		wantEvent(t, news, true)
		await(t, cfg, func(s *mgmt.BrickStatus) bool { return s.Serving && s.Reason == "" })
		p, err := newCrashMarker(cfg.Path)
		if err != nil {
			t.Fatal(err)
		}
		if lost, recorded := p.crashed(); lost || !recorded {
			t.Errorf("the record: lost %v, recorded %v", lost, recorded)
		}
	})
	if _, err := os.Stat(record); err == nil {
		t.Error("a brick that stopped in order leaves a record")
	}
}

// A brick that is not replicated is never in quarantine: no other brick could confirm it.
func TestNoQuarantineWithoutCopies(t *testing.T) {
	cfg := newConfig(t, nil)
	v := &volgen.Volume{Name: "v", Level: feature.Oldest, ID: volumeID, Replica: 1,
		Bricks: []volgen.Brick{{ID: "v-client-0", Path: cfg.Path}}}
	writeVolfile(t, cfg, volgen.BrickGraph(v, 0))
	record := filepath.Join(cfg.Path, ".glusterfs", servesFile)
	if err := os.Mkdir(filepath.Dir(record), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(record, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	run(t, cfg)
	connect(t, cfg)
}
