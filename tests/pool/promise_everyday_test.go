package pool

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// The programs of the feature "everyday" use two mounts as people do. They are not made from what gofs promises: the
// right result is the one that a single local filesystem gives, or an error.

// createEverydayFiles creates what these programs expect to find.
func (t *trial) createEverydayFiles(mount string) {
	if !t.plan.has("everyday") {
		return
	}
	t.Sh(`cd %s && mkdir -p everyday && cd everyday && mkdir mkdir excl link rename rounds originals private &&
		touch LOCK rename/free link/{0,1} records && chmod 600 link/0 && chmod 601 link/1 && echo 0 >guarded &&
		for i in $(seq %d); do echo $i >originals/$i; done`, mount, originals)
}

// runEveryday runs these programs.
func (p *programs) runEveryday() {
	var all sync.WaitGroup
	for _, program := range []func(){p.countUnderLockFile, p.backUp, p.editPrivateFiles, p.shareNames} {
		all.Go(program)
	}
	for _, kind := range []string{"mkdir", "excl", "link", "rename"} {
		all.Go(func() { p.holdName(kind) })
	}
	all.Wait()
}

// shell runs a script in a directory, and returns what it has printed.
func shell(dir, script string) (string, error) {
	out, err := exec.Command("sh", "-ec", "cd "+dir+"\n"+script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))
	}
	return strings.TrimSpace(string(out)), err
}

// takesPart reports whether the client uses a lock now. Client 0 always does, and so is granted whatever a lone user
// gets. The other joins in when a fault has begun.
func (p *programs) takesPart() bool { return p.Client == 0 || p.isSet("trouble") }

// countUnderLockFile draws numbers from a file that another file's lock protects. The holder's children do the work.
func (p *programs) countUnderLockFile() {
	for range p.numbers(time.Duration(10+1000*p.Client) * time.Millisecond) {
		if !p.takesPart() {
			continue
		}
		var n int
		p.step("draw", "/everyday/guarded", &n, func(path string) error {
			out, err := shell(filepath.Dir(path), fmt.Sprintf(
				`flock LOCK sh -ec 'read n <guarded; sleep %d; echo $((n+1)) 1<>guarded; sync guarded; echo $n'`,
				3-3*p.Client))
			if err == nil {
				n, err = strconv.Atoi(out)
			}
			return err
		})
	}
}

// A nameLock is a lock that consists of a name. Its mode, or the name itself, says which client has it.
type nameLock struct {
	kind, dir string
	client    int
}

func (l nameLock) mode() fs.FileMode { return 0o600 + fs.FileMode(l.client) }
func (l nameLock) path() string      { return l.dir + "/busy" }
func (l nameLock) own() string       { return fmt.Sprint(l.dir, "/", l.client) }

// try reports whether it has got the lock.
func (l nameLock) try() (got bool, err error) {
	switch l.kind {
	case "mkdir":
		err = os.Mkdir(l.path(), l.mode())
	case "excl":
		var f *os.File
		if f, err = os.OpenFile(l.path(), os.O_CREATE|os.O_EXCL|os.O_WRONLY, l.mode()); err == nil {
			err = f.Close()
		}
	case "link":
		err = os.Link(l.own(), l.path())
	case "rename":
		err = mountFiles{}.Rename(l.dir+"/free", l.own())
	}
	if errors.Is(err, fs.ErrExist) || l.kind == "rename" && errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func (l nameLock) release() error {
	if l.kind == "rename" {
		return mountFiles{}.Rename(l.own(), l.dir+"/free")
	} else if l.kind == "mkdir" {
		return os.NewSyscallError("rmdir", unix.Rmdir(l.path()))
	}
	return os.Remove(l.path())
}

// releaseStale releases the lock if a call that has failed has left it with this client.
func (l nameLock) releaseStale() error {
	st, err := os.Stat(l.path())
	if l.kind == "rename" || err == nil && st.Mode().Perm() == l.mode() {
		err = l.release()
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// holdName takes a lock of that kind in a loop. The step "hold" is the time for which it has it, which includes an
// fsync: a client that is cut off stays in there.
func (p *programs) holdName(kind string) {
	name, mayHave := "/everyday/"+kind, p.Boot > 0
	l := nameLock{kind, p.Mount + name, p.Client}
	for n := range p.numbers(700 * time.Millisecond) {
		if !p.takesPart() {
			continue
		}
		var got bool
		mayHave = !p.step("take", name, &n, func(string) (err error) {
			if mayHave {
				err = l.releaseStale()
			}
			if err == nil {
				got, err = l.try()
			}
			return err
		})
		if got {
			p.step("hold", name, &n, func(dir string) error {
				return withFile(dir+"/../LOCK", os.O_RDONLY, (*os.File).Sync)
			})
			mayHave = !p.step("release", name, &n, func(string) error { return l.release() })
		}
	}
}

// checkNameLocks checks that no two clients have held one of those locks at once.
func (t *trial) checkNameLocks(history []event) {
	holds := slices.DeleteFunc(slices.Clone(history), func(e event) bool { return e.Step != "hold" })
	shown := map[string]bool{}
	for i, a := range holds {
		if k := slices.IndexFunc(holds[i+1:], func(b event) bool {
			return b.Path == a.Path && b.Began.Before(a.Ended) && !t.mayBeForgotten(a) && !t.mayBeForgotten(b)
		}); k >= 0 && !shown[a.Path] {
			shown[a.Path] = true
			t.broke(locked, "", "a lock has two holders:\n%v\n%v", a, holds[i+1+k])
		}
	}
}

// originals is how many files the backup has to have.
const originals = 12

// backUp keeps a copy on the local disk with a command that deletes what the source lacks.
func (p *programs) backUp() {
	if p.Client != 1 {
		return
	}
	backup := p.Dir + "/backup"
	for n := range p.numbers(3 * time.Second) {
		p.step("back up", "/everyday/originals", &n, func(dir string) error {
			before, _ := os.ReadDir(backup)
			_, err := shell(dir, "rsync -a --delete --exclude='.*' ./ "+backup)
			if now, _ := os.ReadDir(backup); len(now) < len(before) || err == nil && len(now) < originals {
				return wrongBytes{fmt.Errorf("the backup has %d of %d files; error: %v", len(now), originals, err)}
			}
			return err
		})
	}
}

// editPrivateFiles edits and copies a file that an ACL opens to one user, and keeps closed to its group.
func (p *programs) editPrivateFiles() {
	for n := range p.numbers(10 * time.Second) {
		p.step("edit", fmt.Sprintf("/everyday/private/%d-%d", p.Client, n), &n, func(dir string) error {
			_, err := shell("/", fmt.Sprintf(`mkdir %[1]s; cd %[1]s; echo old >f; chgrp 1002 f; chmod 600 f
				setfacl -m u:1000:rw f; sed -i s/old/new/ f; cp -a f copy; sync f copy . ..`, dir))
			return err
		})
	}
}

// checkPrivateFiles checks who can read the last of those files of each client.
func (t *trial) checkPrivateFiles(mount string, history []event) {
	last := map[int]string{}
	for _, e := range succeeded(history, "edit") {
		last[e.Client] = e.Path
	}
	if len(last) == 0 {
		t.T.Error("no private file was edited, so none can be checked")
	}
	for _, dir := range last {
		out, err := shell(mount+dir, `for f in f copy; do
			setpriv --reuid 1000 --regid 1000 --clear-groups cat $f
			setpriv --reuid 1001 --regid 1002 --clear-groups cat $f 2>/dev/null || echo refused
		done`)
		if got := strings.Join(strings.Fields(out), " "); err == nil && got != "new refused new refused" {
			err = wrongBytes{fmt.Errorf("the user of the ACL and a member of the group get %q", got)}
		}
		t.failed(oneFilesystem, dir, err)
	}
}

// In each round of shareNames, both clients claim these jobs, and append these records.
const (
	roundPeriod  = 4 * time.Second
	jobs         = 3
	records      = 40
	recordLength = 3000
	recordPeriod = 10 * time.Millisecond
)

// shareNames has the clients use the same names at the same moments. Rounds are numbered by their common clock.
func (p *programs) shareNames() {
	for range p.numbers(0) {
		at := time.Now().Truncate(roundPeriod).Add(roundPeriod)
		round := int(at.Unix() / int64(roundPeriod.Seconds()))
		name := fmt.Sprint("/everyday/rounds/", round)
		if p.Client == 0 {
			p.step("prepare round", name, &round, prepareRound)
		}
		time.Sleep(time.Until(at) - 300*time.Millisecond)
		if lookAtRound(p.Mount+name) != nil || time.Now().After(at) {
			time.Sleep(time.Until(at))
			continue
		}
		time.Sleep(time.Until(at))
		p.replace(name, round)
		time.Sleep(time.Until(at.Add(500 * time.Millisecond)))
		p.claimJobs(name)
		time.Sleep(time.Until(at.Add(time.Second)))
		p.appendRecords(round)
	}
}

func prepareRound(dir string) error {
	err := cmp.Or(os.MkdirAll(dir+"/new", 0o755), os.MkdirAll(dir+"/cur", 0o755))
	for job := range jobs {
		err = cmp.Or(err, os.WriteFile(fmt.Sprint(dir, "/new/", job), nil, 0o644))
	}
	return cmp.Or(err, os.WriteFile(dir+"/f", []byte("old"), 0o644))
}

// lookAtRound leaves the round's names in the kernel's cache.
func lookAtRound(dir string) error {
	_, err := os.ReadFile(dir + "/f")
	for job := 0; job < jobs && err == nil; job++ {
		_, err = os.Stat(fmt.Sprint(dir, "/new/", job))
	}
	return err
}

// replace has one client run "mv f f.bak", and the other "echo new >f" a moment later.
func (p *programs) replace(name string, round int) {
	if p.Client == 0 {
		p.step("keep old", name, &round, func(dir string) error { return mountFiles{}.Rename(dir+"/f", dir+"/f.bak") })
	}
	if time.Sleep(300 * time.Millisecond); p.Client == 1 {
		p.step("write new", name, &round, func(dir string) error {
			return os.WriteFile(dir+"/f", []byte("new"), 0o644)
		})
	}
}

// claimJobs takes jobs from a queue, as from a maildir. The step's number is 1 if it has got the job.
func (p *programs) claimJobs(name string) {
	for job := range jobs {
		got := 0
		p.step("claim", fmt.Sprint(name, "/new/", job), &got, func(path string) error {
			err := mountFiles{}.Rename(path, strings.Replace(path, "/new/", "/cur/", 1))
			if err == nil {
				got = 1
			} else if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return err
		})
	}
}

// appendRecords appends lines that cross the borders of pages, through a file that is open for reading too.
func (p *programs) appendRecords(round int) {
	line := strings.Repeat(strconv.Itoa(p.Client), recordLength-1) + "\n"
	p.step("append records", "/everyday/records", &round, func(path string) error {
		return withFile(path, os.O_RDWR|os.O_APPEND, func(f *os.File) (err error) {
			for i := 0; i < records && err == nil; i++ {
				time.Sleep(time.Until(time.Now().Truncate(recordPeriod).Add(recordPeriod)))
				_, err = f.WriteString(line)
			}
			return err
		})
	})
}

// checkSharedNames checks the results of shareNames, and shows the first failure of each kind.
func (t *trial) checkSharedNames(mount string, history []event) {
	for _, step := range []string{"keep old", "write new", "claim", "append records"} {
		if len(succeeded(history, step)) == 0 {
			t.T.Errorf("the step %q has never succeeded, so its results cannot be checked", step)
		}
	}
	moved, claimed := map[string]event{}, map[string]event{}
	for _, e := range succeeded(history, "keep old") {
		moved[e.Path] = e
	}
	for _, e := range succeeded(history, "write new") {
		first, ok := moved[e.Path]
		if !ok || first.Ended.After(e.Began) || t.mayBeForgotten(e) || t.mayFail(first, history) ||
			t.mayFail(e, history) { // a client that is cut off may have left a conflict file
			continue
		}
		old, _ := os.ReadFile(mount + e.Path + "/f.bak")
		if now, _ := os.ReadFile(mount + e.Path + "/f"); string(old) != "old" || string(now) != "new" {
			t.broke(oneFilesystem, e.Path, "f.bak has %q, and f has %q", old, now)
			break
		}
	}
	for _, e := range succeeded(history, "claim") {
		if first, twice := claimed[e.Path]; twice && e.N == 1 && !t.mayBeForgotten(first) {
			t.broke(oneFilesystem, e.Path, "a job was claimed twice")
			break
		} else if e.N == 1 {
			claimed[e.Path] = e
		}
	}
	text, err := os.ReadFile(mount + "/everyday/records")
	t.failed(oneFilesystem, "", err)
	for line := range bytes.Lines(text) {
		if bytes.Count(line, line[:1]) != recordLength-1 && len(t.forgot) == 0 {
			t.broke(oneFilesystem, "", "an appended line of %d bytes is torn", len(line))
			break
		}
	}
}

// checkEveryday checks the results of all these programs but the backup, which checks itself, and the counter.
func (t *trial) checkEveryday(mount string, history []event) {
	t.checkNameLocks(history)
	if t.plan.has("everyday") && !t.destroyed {
		t.checkPrivateFiles(mount, history)
		t.checkSharedNames(mount, history)
	}
}
