package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/gofs/gofs/client/fstool"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/client/trash"
	"github.com/gofs/gofs/xlators/fop"
)

// onTrash runs "fs trash" or "fs restore" for one path.
func (r *fsRun) onTrash(ctx context.Context, arg string) (err error) {
	var q mgmt.OwnTrashQuery
	if r.since != "" {
		q.Since, _, err = parseMoment(r.since, time.Now())
	}
	if r.until != "" && err == nil {
		_, q.Until, err = parseMoment(r.until, time.Now())
	}
	if u, ok := errors.AsType[usage](err); ok {
		return errors.New(u.reason)
	} else if err != nil {
		return err
	}
	place, err := r.session.Nearest(ctx, arg)
	if err != nil {
		return fmt.Errorf("cannot open a directory on the way to %s: %w", arg, err)
	}
	defer place.Close()
	if q.Path = place.Rest; r.verb == "trash" {
		err = r.listTrash(place, q)
	} else {
		err = r.restore(ctx, place, q)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", arg, explainTrash(err))
	}
	return nil
}

// explainTrash says what the error of an xattr means here.
func explainTrash(err error) error {
	switch errno, _ := errors.AsType[syscall.Errno](err); errno {
	case syscall.ENODATA, syscall.EOPNOTSUPP:
		return errors.New("this is not on a mount of gofs, or that has not been upgraded from 0.10. Over NFS or " +
			"GlusterFS's client, look in .trashcan at the top of the volume, or ask an administrator")
	case syscall.EBUSY:
		return errors.New("another restore of yours is still running on this mount; try again later")
	case syscall.EACCES, syscall.EPERM, syscall.EROFS:
		return errno
	}
	return err
}

func askTrash(place *fstool.Place, attr string) (*mgmt.OwnTrashReply, error) {
	const longestName = 255
	if len(attr) > longestName {
		return nil, fmt.Errorf("the path is too long; list %s instead", place.Dir)
	}
	value, err := place.Ask(attr)
	reply := &mgmt.OwnTrashReply{}
	if err == nil {
		err = json.Unmarshal(value, reply)
	}
	if err == nil && reply.Error != "" {
		err = errors.New(strings.NewReplacer("'since 10m'", "'--since 10m'", ", or choose another with 'to'. Paths "+
			"begin at the top of the volume, and have no wildcards", "").Replace(reply.Error))
	}
	return reply, err
}

func (r *fsRun) listTrash(place *fstool.Place, q mgmt.OwnTrashQuery) error {
	reply, err := askTrash(place, fop.TrashListPrefix+q.String())
	if err != nil {
		return err
	} else if reply.Listing == nil {
		return syscall.ENODATA
	}
	l := reply.Listing
	for i := range l.Entries {
		e := &l.Entries[i]
		if e.Path = place.Path(strings.TrimPrefix(mgmt.UnquotePath(e.Path), "/")); !utf8.ValidString(e.Path) {
			e.Path = strconv.Quote(e.Path)
		}
	}
	if l.Problems = reply.Problems; r.json {
		r.show(l, "")
		return nil
	}
	var notes strings.Builder
	printTrash(r.stdout, &notes, l, "or --until TIME")
	r.stdout.Flush()
	fmt.Fprint(r.stderr, notes.String())
	return nil
}

func (r *fsRun) restore(ctx context.Context, place *fstool.Place, q mgmt.OwnTrashQuery) error {
	if err := place.Tell(fop.TrashRestoreXattr, []byte(q.String())); err != nil {
		return err
	}
	done, err := r.awaitRestore(ctx, place, q)
	if err != nil && done != nil && done.Error == trash.ErrNothing.Error() {
		if r.since == "" && r.until == "" {
			err = errors.New("the trash has nothing for this path")
		}
		return fmt.Errorf("%w; 'gofs fs trash DIRECTORY' lists what you can restore", err)
	} else if err != nil {
		return err
	}
	done.Query = nil
	r.show(done, "%s: entries restored: %d, %s\n", printable(place.Path(q.Path)), done.Files,
		mgmt.FormatSize(done.Bytes))
	r.stdout.Flush()
	for _, problem := range done.Problems {
		fmt.Fprintln(r.stderr, printable(place.Path(problem)))
	}
	if done.Skipped > 0 {
		fmt.Fprintf(r.stderr, "Entries that were deleted there earlier stay in the trash: %d. To restore them too, "+
			"add --since TIME.\n", done.Skipped)
	}
	if done.Failed > 0 {
		return fmt.Errorf("entries left in the trash: %d. %s", done.Failed, restoreRemedy(done.Problems))
	}
	return nil
}

// restoreRemedy says what to do about the problems of a restore, which a mount reports as text.
func restoreRemedy(problems []string) string {
	has := func(text string) bool {
		return slices.ContainsFunc(problems, func(p string) bool { return strings.Contains(p, text) })
	}
	switch {
	case has(syscall.EDQUOT.Error()) || has(syscall.ENOSPC.Error()):
		return "Free some space or ask an administrator for more, and repeat the command"
	case has("another directory") || has("a directory that you name"):
		return "Only an administrator can restore to another directory"
	}
	return "Once the cause is gone, the same command restores them"
}

// awaitRestore returns the result of a restore, and says how far it is if that takes long.
func (r *fsRun) awaitRestore(ctx context.Context, place *fstool.Place, q mgmt.OwnTrashQuery) (*mgmt.OwnTrashReply,
	error) {
	const pause, tellAfter = 100 * time.Millisecond, 5 * time.Second
	for told := time.Now(); sleep.For(ctx, pause) == nil; {
		now, err := askTrash(place, fop.TrashRestoreXattr)
		switch {
		case errors.Is(err, syscall.ENODATA) || now.Query != nil && string(now.Query) != q.String():
			return nil, errors.New("the result of the restore is not known, since the mount has been restarted or " +
				"has begun another; the same command restores what is left")
		case err != nil && now.Files > 0:
			return nil, fmt.Errorf("%w; the same command restores what is left", err)
		case err != nil || !now.Running:
			return now, err
		case time.Since(told) > tellAfter:
			told = time.Now()
			fmt.Fprintf(r.stderr, "in progress: %d entries so far, %s\n", now.Files, mgmt.FormatSize(now.Bytes))
		}
	}
	return nil, errors.New("interrupted; a mount goes on with the restore, and the same command restores what is left")
}
