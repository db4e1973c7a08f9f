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
		marked, err := readMarker(to.dir, marker)
		if err != nil {
			return err
		}
		if marked != "" || to.dir.Remove(to.name) != nil { // else the earlier run has ended before it could name it
			return checkMarked(to, marked, marker)
		}
	}
	if err := to.dir.Remove(marker); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := to.dir.open(marker, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return err
	}
	return cmp.Or(makeAndName(to, f), f.Close())
}

// makeAndName creates the directory to, and writes its identity into the new marker f.
func makeAndName(to node, f file) error {
	if err := f.Sync(); err != nil {
		return err
	}
	d, _, err := makeDir(to, false)
	if err != nil {
		return err
	}
	defer d.close()
	if _, err := f.WriteAt([]byte(d.identity()), 0); err != nil {
		return err
	}
	return f.Sync()
}

func readMarker(dir tree, name string) (string, error) {
	f, err := dir.open(name, os.O_RDONLY|unix.O_NONBLOCK)
	if err != nil {
		return "", err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 64))
	return string(text), err
}

// checkMarked returns an error unless the directory to has the identity marked, which is from the file marker.
func checkMarked(to node, marked, marker string) error {
	d, err := to.enter()
	if err != nil {
		return err
	}
	defer d.close()
	if d.identity() != marked {
		return fmt.Errorf("an earlier copy to that name is incomplete, but this is not the directory that it made; "+
			"choose another name, or delete the file %s beside it", marker)
	}
	return nil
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
