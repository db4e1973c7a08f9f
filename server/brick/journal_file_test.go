package brick

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/brick/journal"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// journalWith returns the store of a brick that has refused n unlinks in the zero epoch.
func journalWith(t *testing.T, n uint64) *journalFile {
	store := newJournalFile(t.TempDir(), slog.New(slog.DiscardHandler))
	t.Cleanup(store.close)
	if err := os.MkdirAll(filepath.Dir(store.path), 0o700); err != nil {
		t.Fatal(err)
	}
	j := journal.Over(newMem(t), store, nil)
	step(t, j, fop.JournalReq{Step: fop.JournalOpen, Membership: fop.Membership{Bricks: 3, Members: 7}})
	for seq := range n {
		h := fop.Req{Caller: &fop.Caller{}, Stamp: &fop.Stamp{Seq: seq + 1, Done: seq}}
		j.Unlink(t.Context(), &fop.UnlinkReq{Req: h, Parent: fop.RootGFID, Name: "f"})
	}
	return store
}

func step(t *testing.T, j xlator.Xlator, q fop.JournalReq) fop.EpochState {
	t.Helper()
	q.Caller = &fop.Caller{}
	r, err := j.Brick().Journal(t.Context(), &q)
	if err != nil {
		t.Fatal(err)
	}
	return r.State
}

func TestJournalSurvivesRestartAndStaysSmall(t *testing.T) {
	const n = 10000
	store := journalWith(t, n)
	if info, err := os.Stat(store.path); err != nil || info.Size() > 2*journalSlack {
		t.Fatalf("the file: %v, %v", info, err)
	}
	j := journal.Over(newMem(t), store, store.read())
	s := step(t, j, fop.JournalReq{Step: fop.JournalFence})
	if s.Done != n-1 || len(s.Records) != 1 || s.Records[0].Unlink.Name != "f" || s.Records[0].Progress != fop.Refused {
		t.Errorf("after a restart: %+v", s)
	}
	step(t, j, fop.JournalReq{Step: fop.JournalForget})
	if left := journal.Over(newMem(t), store, store.read()).Epochs(); len(left) > 0 {
		t.Errorf("a forgotten epoch is back: %+v", left)
	}
}

// A partial journal would claim that an operation never arrived, so any damage has to discard all of it.
func TestDamagedJournalIsDiscarded(t *testing.T) {
	store := journalWith(t, 2)
	b, _ := os.ReadFile(store.path)
	for i := range b {
		b[i] ^= 0x10
		if entries, err := parseJournal(b); err == nil || entries != nil {
			t.Errorf("a flipped bit in byte %d went unnoticed", i)
		}
		b[i] ^= 0x10
	}
	if os.Truncate(store.path, int64(len(b)-1)); len(b) == 0 || store.read() != nil {
		t.Error("a torn entry went unnoticed")
	}
}

func TestUnwritableJournalLeavesNoFile(t *testing.T) {
	store := journalWith(t, 1)
	entries := store.read()
	if err := os.Mkdir(store.path+".new", 0o700); err != nil {
		t.Fatal(err)
	}
	if store.Replace(entries); len(entries) == 0 || store.read() != nil {
		t.Error("an outdated journal is left")
	}
}

func FuzzJournal(f *testing.F) {
	records := []fop.Record{{Seq: 1, Targets: 7, Progress: fop.Started, Rename: &fop.RenameReq{OldName: "a"}}, {Seq: 2}}
	entry := &fop.EpochState{Phase: fop.EpochDecided, Membership: fop.Membership{Members: 7}, Records: records,
		Verdict: &fop.Verdict{Commit: records, Complete: true}}
	f.Add(appendEntry(nil, entry))
	f.Add(wire.EpochState.Append(nil, entry))
	f.Fuzz(func(t *testing.T, b []byte) {
		entries, _ := parseJournal(b)
		if entry, err := wire.EpochState.Parse(b); err == nil { // as if its checksum were right
			entries = append(entries, entry)
		}
		j := journal.Over(newMem(t), nil, entries)
		for _, e := range entries {
			step(t, j, fop.JournalReq{Step: fop.JournalFence, Epoch: e.Epoch})
			step(t, j, fop.JournalReq{Step: fop.JournalDecide, Epoch: e.Epoch, Verdict: &fop.Verdict{Complete: true}})
		}
	})
}
