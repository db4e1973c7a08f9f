package brick

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/rules/throttle"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/brick/posix/checksum"
	"github.com/gofs/gofs/xlators/fop"
)

// sampleFiles is how many files are enough to estimate the rest, since GFIDs are random.
const sampleFiles = 20000

// A scrub reads all files of the brick in the order of their GFIDs. The heal daemon repairs what it finds.
type scrub struct {
	b     *process
	files posix.Scrubber
	part  *part
	job   *throttle.Job
	mode  string // of the throttle

	from    fop.GFID // where this run resumes
	fromOff int64    // -1 if that file is done

	began       time.Time
	done, total uint64 // of this run: bytes, plus mgmt.FileCost for each file
}

// scrub is the jobFunc of jobkind.Scrub. Its progress counts the files with corrupt blocks as Failed, and those that
// could not be checked as Skipped. Its cursor is GFID/OFFSET.
func (b *process) scrub(ctx context.Context, p *part) error {
	if b.stack.Arbiter {
		return nil
	}
	s := &scrub{b: b, files: posix.ScrubberOf(b.stack.Posix), part: p}
	p.update(func(p *mgmt.JobProgress) {
		g, off, _ := strings.Cut(p.Cursor, "/")
		s.from, _ = fop.ParseGFID(g) // zero at first
		s.fromOff, _ = strconv.ParseInt(off, 10, 64)
	})
	// The job can arrive before the volfile that turns the checksums on.
	for asked := time.Now(); s.files.Report() == nil; {
		if sleep.For(ctx, 100*time.Millisecond) != nil || time.Since(asked) > daemonTimeout {
			return fmt.Errorf("brick %s keeps no checksums; see its log", b.cfg.Path)
		}
	}
	err := s.estimate(ctx)
	s.began, s.job = time.Now(), b.throttled(&s.mode)
	for first := int(s.from[0]); first < 256 && err == nil; first++ {
		s.files.Sweep(byte(first))
		err = s.remaining(byte(first), func(g fop.GFID, off int64, _ uint64) error { return s.file(ctx, g, off) })
	}
	if err != nil || b.stack.Snapshots == nil {
		return err
	}
	return s.oldVersions(ctx)
}

// oldVersions scrubs what the brick keeps for snapshots. A run that is interrupted here repeats only this part.
func (s *scrub) oldVersions(ctx context.Context) error {
	last := fop.GFID(bytes.Repeat([]byte{0xff}, len(fop.GFID{})))
	rotten, skipped, err := s.b.stack.Snapshots.Scrub(ctx, func(n int64) error {
		return s.advance(ctx, last, -1, uint64(n), func(p *mgmt.JobProgress) { p.Bytes += uint64(n) })
	})
	if err == nil {
		s.part.update(func(p *mgmt.JobProgress) { p.Failed, p.Skipped = p.Failed+rotten, p.Skipped+skipped })
	}
	return err
}

// remaining is posix.Scrubber.Files without what earlier runs have done.
func (s *scrub) remaining(first byte, visit func(g fop.GFID, off int64, bytes uint64) error) error {
	return s.files.Files(first, func(g fop.GFID, bytes uint64) error {
		switch {
		case g.Compare(s.from) > 0:
			return visit(g, 0, bytes)
		case g == s.from && s.fromOff >= 0:
			return visit(g, s.fromOff, bytes-min(bytes, uint64(s.fromOff)))
		}
		return nil
	})
}

// estimate works out how much is left to do.
func (s *scrub) estimate(ctx context.Context) (err error) {
	start := uint64(s.from[0])
	first, files := start, uint64(0)
	for ; first < 256 && files < sampleFiles && err == nil; first++ {
		err = s.remaining(byte(first), func(_ fop.GFID, _ int64, bytes uint64) error {
			files, s.total = files+1, s.total+mgmt.FileCost+bytes
			return ctx.Err()
		})
	}
	s.total = s.total * (256 - start) / (first - start)
	s.part.update(func(p *mgmt.JobProgress) { p.Total = p.Scanned + files*(256-start)/(first-start) })
	return err
}

// file scrubs one file. Its error ends the run.
func (s *scrub) file(ctx context.Context, g fop.GFID, off int64) error {
	rotten, err := s.files.File(g, off, func(off int64, n int) error {
		return s.advance(ctx, g, off, uint64(n), func(p *mgmt.JobProgress) { p.Bytes += uint64(n) })
	})
	if err != nil && (ctx.Err() != nil || errors.Is(err, posix.ErrNoChecksums) || fop.IsDown(err)) {
		return err
	}
	skipped := err != nil && !fop.IsGone(err)
	if skipped {
		s.b.cfg.Log.Warn("cannot scrub a file", "path", s.b.shownPathOf(g), "gfid", g, "error", err)
	}
	return s.advance(ctx, g, -1, mgmt.FileCost, func(p *mgmt.JobProgress) {
		if p.Scanned++; skipped {
			p.Skipped++
		} else if err == nil {
			p.Files++
		}
		if rotten {
			p.Failed++
		}
	})
}

// advance records a step, and rests as the throttle requires.
func (s *scrub) advance(ctx context.Context, g fop.GFID, off int64, cost uint64,
	count func(*mgmt.JobProgress)) error {

	s.done += cost
	s.mode = s.part.update(func(p *mgmt.JobProgress) {
		count(p)
		p.Cursor, p.Left = fmt.Sprintf("%v/%d", g, off), mgmt.TimeLeft(time.Since(s.began), s.done, s.total)
	}).Mode
	return s.job.Next(ctx)
}

// scrubUrgent scrubs the files that should not wait for the next job, until ctx ends.
func (b *process) scrubUrgent(ctx context.Context) {
	files := posix.ScrubberOf(b.stack.Posix)
	for {
		select {
		case <-ctx.Done():
			return
		case g := <-files.Urgent():
			job := b.throttled(new("lazy"))
			// The next job reports a file that cannot be read.
			_, _ = files.File(g, 0, func(int64, int) error { return job.Next(ctx) })
			job.EndPiece(ctx) // or any number of small files would be scrubbed without a rest
		}
	}
}

func (b *process) shownPathOf(g fop.GFID) string { return shownPath(path.Split(pathOf(b.cfg.Path, g))) }

// rot answers mgmt.AskRot.
func (b *process) rot(ctx context.Context, q *mgmt.RotAsk) (*mgmt.Rot, error) {
	found := posix.ScrubberOf(b.stack.Posix).Report()
	if found == nil {
		return &mgmt.Rot{Off: true}, nil
	}
	r := &mgmt.Rot{Corrupt: len(found.Files), FoundBlocks: found.Found, RepairedBlocks: found.Repaired,
		Evidence: found.Evidence, EvidenceDir: path.Join(b.cfg.Path, fop.HiddenDir, fop.EvidenceDir),
		Log: b.cfg.LogFile}
	b.mu.Lock()
	alone := !b.opts.copies
	b.mu.Unlock()
	var lost, waiting []checksum.RottenFile
	for _, f := range found.Files {
		if f.Lost = f.Lost || alone; f.Lost {
			lost = append(lost, f)
		} else {
			waiting = append(waiting, f)
		}
	}
	if store := b.stack.Snapshots; store != nil {
		for _, name := range store.Rotten(ctx) {
			r.InSnapshots = append(r.InSnapshots, shownPath(path.Split(name)))
		}
	}
	r.Lost = len(lost)
	for _, f := range slices.Concat(lost, waiting)[:min(r.Corrupt, max(q.Files, 0))] {
		r.Files = append(r.Files,
			mgmt.CorruptFile{GFID: f.GFID.String(), Path: b.shownPathOf(f.GFID), Blocks: f.Blocks, Lost: f.Lost})
	}
	return r, nil
}
