package brick

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
)

// A journalFile is the journal.Store of a brick. It is never synced: the page cache carries it across a crash of the
// process, and it is discarded after a power failure, when the other bricks blame this one for all recent changes.
//
// The file is in .glusterfs/unlink, which every brick process empties when it starts, including those of GlusterFS. So
// a journal that we find is known to be from the last process that served the brick.
//
// It is a sequence of entries. Each has its length and its CRC-32 (IEEE), as 4 big-endian bytes each, followed by a
// wire.EpochState. The journal serialises all calls.
type journalFile struct {
	path   string
	log    *slog.Logger
	f      *os.File // nil if there is no file
	room   int      // bytes that may be appended before the file is compacted
	buf    []byte
	failed bool // the last Replace has failed, and the log says so
}

const (
	entryHeader    = 8
	journalSlack   = 256 << 10 // how far a journal grows between compactions, in addition to doubling
	maxJournalSize = 256 << 20
)

func newJournalFile(brick string, log *slog.Logger) *journalFile {
	return &journalFile{path: filepath.Join(brick, fop.HiddenDir, fop.JournalFile), log: log}
}

// read returns the entries that the last process left, or none if the file is damaged in any way.
func (j *journalFile) read() (entries []*fop.EpochState) {
	f, err := os.OpenFile(j.path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err == nil {
		defer f.Close()
		var b []byte
		if b, err = io.ReadAll(io.LimitReader(f, maxJournalSize+1)); err == nil {
			entries, err = parseJournal(b)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		j.log.Warn("discarding an unreadable namespace journal; the other bricks' journals will be used instead",
			"file", j.path, "error", err)
	}
	return entries
}

func parseJournal(b []byte) (entries []*fop.EpochState, err error) {
	if len(b) > maxJournalSize {
		return nil, syscall.EFBIG
	}
	for len(b) > 0 {
		if len(b) < entryHeader || int64(binary.BigEndian.Uint32(b)) > int64(len(b)-entryHeader) {
			return nil, fmt.Errorf("entry %d is truncated", len(entries))
		}
		body := b[entryHeader:][:binary.BigEndian.Uint32(b)]
		if len(body) == 0 || crc32.ChecksumIEEE(body) != binary.BigEndian.Uint32(b[4:]) {
			return nil, fmt.Errorf("entry %d has a wrong checksum", len(entries))
		}
		entry, err := wire.EpochState.Parse(body)
		if err != nil {
			return nil, err
		}
		entries, b = append(entries, entry), b[entryHeader+len(body):]
	}
	return entries, nil
}

func appendEntry(b []byte, entry *fop.EpochState) []byte {
	at := len(b)
	b = wire.EpochState.Append(append(b, make([]byte, entryHeader)...), entry)
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-entryHeader))
	binary.BigEndian.PutUint32(b[at+4:], crc32.ChecksumIEEE(b[at+entryHeader:]))
	return b
}

// Append implements journal.Store. After a failed Replace it drops entries for a while, so that a full disk is not
// tried again for every operation.
func (j *journalFile) Append(entry *fop.EpochState) bool {
	j.buf = appendEntry(j.buf[:0], entry)
	if j.room -= len(j.buf); j.room < 0 || j.f == nil {
		return j.room >= 0
	}
	_, err := j.f.Write(j.buf)
	return err == nil
}

// Replace implements journal.Store.
func (j *journalFile) Replace(entries []*fop.EpochState) {
	j.close()
	var b []byte
	for _, entry := range entries {
		b = appendEntry(b, entry)
	}
	if j.room = 0; len(b) == 0 {
		os.Remove(j.path)
		return
	}
	next := j.path + ".new"
	f, err := os.OpenFile(next, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|syscall.O_NOFOLLOW, 0o600)
	if err == nil {
		if _, err = f.Write(b); err == nil {
			err = os.Rename(next, j.path)
		}
	}
	if j.f, j.room = f, len(b)+journalSlack; err != nil {
		j.close()
		os.Remove(next)
		os.Remove(j.path)
		if j.room = len(b) + journalSlack/64; !j.failed {
			j.log.Warn("cannot write the namespace journal; keeping it in memory", "file", j.path, "error", err)
		}
	}
	j.failed = err != nil
}

func (j *journalFile) close() {
	if j.f != nil {
		j.f.Close()
		j.f = nil
	}
}
