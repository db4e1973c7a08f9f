package fstool

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// A marker is a file that stands beside a new directory until that is a complete copy. Without it, the second run of
// "cp -r a b" would find that b exists, and begin anew in b/a.
//
// It is made before the directory, and names that before anything is copied. So a run does not continue in a b that
// somebody has made after removing the incomplete one, whose files it would replace.

// markerName returns the name of the marker for a copy of source that has the given name.
func markerName(source, name string) string { return partialName(lastName(source) + "/" + name) }

// makeMarkedDir creates the directory to with its marker, unless an earlier run has. to.info is up to date.
func makeMarkedDir(to node, marker string) error {
	if to.info != nil {
		if named, err := checkMarked(to, marker); named || err != nil {
			return err
		}
	}
	if err := to.dir.Remove(marker); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil // it is under WORM, or another user's; this run does not depend on it
	}
	f, err := to.dir.open(marker, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return err
	}
	return cmp.Or(makeAndName(to, marker, f), f.Close())
}

// makeAndName creates the directory to unless it exists and is empty, and writes its identity into the new marker f.
func makeAndName(to node, marker string, f file) error {
	if err := f.Sync(); err != nil {
		return err
	}
	d, _, err := makeDir(to, false)
	if err != nil {
		return err
	}
	defer d.close()
	if !d.isEmpty() {
		return errNotMarked(marker)
	} else if _, err := f.WriteAt([]byte(d.identity()), 0); err != nil {
		return err
	}
	return f.Sync()
}

// checkMarked reports whether the marker names the directory to. If it does not, that is an error, unless both are
// empty: the earlier run has then ended before it could name the directory.
func checkMarked(to node, marker string) (named bool, _ error) {
	d, err := to.enter()
	if err != nil {
		return false, err
	}
	defer d.close()
	isEmpty := d.isEmpty() // first, since a run that is under way names it before it fills it
	marked, err := readMarker(node{dir: to.dir, name: marker})
	if err != nil || marked == "" && isEmpty {
		return false, err
	} else if marked != d.identity() {
		return false, errNotMarked(marker)
	}
	return true, nil
}

func errNotMarked(marker string) error {
	return fmt.Errorf("an earlier copy to that name is incomplete, but this does not seem to be the directory that it "+
		"made; delete the file %s beside it, and if it is that copy, finish it with 'gofs fs cp -r SOURCE/. "+
		"DESTINATION'", marker)
}

func readMarker(n node) (string, error) {
	if err := n.look(); err != nil {
		return "", err
	} else if n.info == nil || !n.info.Mode().IsRegular() {
		return "", errNotMarked(n.name)
	}
	f, err := n.open()
	if err != nil {
		return "", fmt.Errorf("cannot read %s, which an earlier copy has left beside it: %w", n.name, cause(err))
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 64))
	return string(text), err
}

func (d *openDir) isEmpty() bool {
	_, err := d.file.ReadDir(1)
	return err == io.EOF
}

// identity tells a directory from those that have had its name. Local filesystems use inode numbers again at once, so
// it includes the time of birth where there is one.
func (d *openDir) identity() string {
	var st unix.Statx_t
	if f, local := d.file.(localFile); local {
		unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &st) // else it stays zero
	}
	return fmt.Sprintln(idOf(d.info).inode, st.Btime.Sec, st.Btime.Nsec)
}
