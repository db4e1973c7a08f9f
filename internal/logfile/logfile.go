// Package logfile is a log that can be given a new file while it is written to.
package logfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// File is an open log. Its methods are safe for concurrent use. Nil stands for a log that is not a file.
type File struct {
	path string

	mu sync.Mutex // guards f
	f  *os.File   // nil while the disk is too full to create the file
}

// Open opens path for appending, and creates its directory. A full disk must not keep a process from starting, so if
// there is no space to create the file, each Write tries again.
func Open(path string) (*File, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("cannot create the log directory: %w", err)
	}
	f, err := OpenPrivate(path)
	if err != nil && !errors.Is(err, syscall.ENOSPC) {
		return nil, err
	}
	return &File{path: path, f: f}, nil
}

// OpenPrivate opens a log for appending, and closes it to other users if it is open to them. Logs have the paths of
// files in private directories.
func OpenPrivate(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o640)
	if err != nil {
		return nil, fmt.Errorf("cannot open the log: %w", err)
	}
	if st, err := f.Stat(); err == nil && st.Mode().IsRegular() && st.Mode()&0o007 != 0 {
		f.Chmod(st.Mode() &^ 0o007) // fails if the file is another user's, who has then chosen its mode
	}
	return f, nil
}

// Write appends p.
func (l *File) Write(p []byte) (n int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.f == nil {
		if l.f, err = OpenPrivate(l.path); err != nil {
			return 0, err
		}
	}
	return l.f.Write(p)
}

// Reopen goes on in a file with the log's name: a new one if logrotate(8), for example, has moved the present one away.
// With anew set, Reopen moves it itself, to NAME.SECONDS. After an error the log goes on where it was.
func (l *File) Reopen(anew bool) error {
	if l == nil {
		return errors.New("the log is not a file")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if anew {
		if err := l.move(); err != nil {
			return fmt.Errorf("cannot rotate the log: %w", err)
		}
	}
	f, err := OpenPrivate(l.path)
	if err != nil {
		return err
	}
	old := l.f
	l.f = f
	if old == nil {
		return nil
	}
	return old.Close()
}

// move gives the present file a name that no other has.
func (l *File) move() error {
	for at := time.Now().Unix(); ; at++ {
		name := fmt.Sprintf("%s.%d", l.path, at)
		if _, err := os.Lstat(name); err == nil {
			continue // a second one within a second
		}
		err := os.Rename(l.path, name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil // it was moved by another program
		}
		return err
	}
}

// Close closes the log.
func (l *File) Close() error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.f == nil {
		return nil
	}
	return l.f.Close()
}
