package migration

import "github.com/gofs/gofs/internal/assert"

// synced has the states in which a file's two inodes were last made durable. Only assertions read it.
type synced struct{ source, target State }

// NoteTargetSynced is for a mover that has synced the target of f in another way than by SyncTarget.
func (f *File) NoteTargetSynced() { f.synced.target = f.State }

// assertAll checks an invariant for the files In state s, before the step that relies on it.
func (b *Batch) assertAll(s State, invariant string, holds func(*File) bool) {
	for _, f := range b.Files {
		assert.That(f.State != s || f.Err != nil || holds(f), invariant)
	}
}
