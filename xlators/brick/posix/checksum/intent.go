package checksum

import "github.com/gofs/gofs/xlators/fop"

// intentGrain is the least number of blocks by which an intent grows. Each step can cost a sync, so further steps in
// the same round are larger and larger.
const intentGrain = 4 << 20 / blockSize

// intend announces that blocks or their checksums are about to change. overtakes says that the change could reach the
// disk before an xattr that is set now. A change of length cannot, since it goes through the filesystem's journal too.
// f.mu is held.
func (f *File) intend(s fop.Span, overtakes bool) error {
	f.store.enqueue(f)
	f.touched.Add(widened(s, intentGrain))
	if !covers(&f.intent, s) {
		before := f.intent.Clone()
		f.intent.Add(widened(s, intentGrain<<min(2*f.widenings, 30)))
		if f.widenings++; len(f.intent.All()) > maxIntents {
			f.intent.Add(hull(&f.intent, onward(0)))
		}
		if f.stored {
			f.unsynced = true
			if err := f.save(); err != nil {
				f.intent = before
				return err
			}
		}
	}
	if overtakes && f.unsynced {
		return f.sync()
	}
	return nil
}

// save writes the record, or removes it if there is no space. f.mu is held.
func (f *File) save() error {
	err := f.inode.SetRecord(f.encode(f.store.era))
	if fop.IsFull(err) {
		return f.abandon(err)
	}
	f.stored = f.stored || err == nil
	return err
}

// abandon gives up the file's checksums because they cannot be updated. A full disk must not keep applications from
// overwriting or truncating. f.mu is held.
func (f *File) abandon(why error) error {
	if f.stored {
		f.store.cfg.Log.Warn("cannot update a file's checksums, so it has none until the next scrub",
			"gfid", f.inode.GFID(), "error", why)
	}
	stored := f.stored
	f.incomplete = true
	if err := f.reset(); err != nil || !stored {
		return err
	}
	f.unsynced = true
	return f.sync()
}

// reset removes the record and all checksums. f.mu is held.
func (f *File) reset() error {
	if f.head = nil; f.hasTable {
		f.dropTable()
	}
	if f.stored {
		if err := f.inode.SetRecord(nil); err != nil {
			return err
		}
	}
	f.stored, f.unsynced = false, false
	return nil
}

// beginRound waits for the changes in progress, so that the sync that follows covers everything but f.touched.
func (f *File) beginRound() {
	l, _, err := f.lock(onward(0), false)
	if err != nil {
		return
	}
	defer f.unlock(l)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.earlier, f.touched, f.widenings = f.touched, fop.Spans{}, 0
}

// endRound shrinks the intent after the sync, and reports whether the file is settled. The record needs no sync of its
// own, because its predecessor has the larger intent.
func (f *File) endRound() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.closeIfIdle()
	busy, before := f.touched.Clone(), f.intent
	if f.stored { // a file in constant use should not have to sync in every round
		for _, s := range f.earlier.All() {
			busy.Add(s)
		}
	}
	f.intent, f.earlier = fop.Spans{}, fop.Spans{}
	for _, s := range before.All() {
		f.intent.Add(hull(&busy, s))
	}
	if f.loaded && !f.removed && (f.stored || f.size > 0) {
		if err := f.save(); err != nil && !fop.IsGone(err) {
			return false
		}
	}
	f.queued = len(f.intent.All()) > 0 && !f.removed
	return !f.queued
}
