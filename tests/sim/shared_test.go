package sim

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/gofs/gofs/tests/sim/scenario"
	"github.com/gofs/gofs/xlators/fop"
)

// What several clients change at once is judged by porcupine, as registers: names in one
// directory, and the content, mode and an xattr of files that are always there.

// A sharer is what one client does to what is shared with others.
type sharer struct {
	*owner // for its client; it has no names of its own
	log    *openFile
}

// The registers.
const (
	sharedNames = scenario.SharedNames // c0…: made, removed, renamed
	sharedLinks = scenario.SharedLinks // h0…: made as links of those, and removed
	sharedFiles = scenario.SharedFiles
)

// absent is the value of a name that refers to nothing; anything that of one that may
// refer to whatever had another name, after a rename that was not acknowledged.
const (
	absent   = "none"
	anything = "*"
)

// A touch is one operation on one register, as porcupine sees it.
type touch struct {
	kind  touchKind
	value string
}

type touchKind int

const (
	peeked touchKind = iota // a read without a lock returned this value
	saw                     // a change was refused because it had this value
	exists                  // it had some value but absent
	set                     // it has this value now
	tried                   // as set, but without an acknowledgement: perhaps
	took                    // it had this value, and is absent now
	gave                    // as took, but perhaps it has it still
	made                    // it was absent, and has this value now
)

// registers models what a register may have: one value, but for operations that were
// not acknowledged, which some copies may have seen.
var registers = porcupine.Model{
	Init: func() any { return []string{absent} },
	Step: func(state, input, _ any) (bool, any) {
		may, t := state.([]string), input.(touch)
		has := slices.Contains(may, t.value) || t.value != absent && slices.Contains(may, anything)
		switch t.kind {
		case peeked, saw:
			return has, may
		case exists:
			return slices.ContainsFunc(may, func(v string) bool { return v != absent }), may
		case set:
			return true, []string{t.value}
		case tried:
			if has {
				return true, may
			}
			out := append(slices.Clone(may), t.value)
			slices.Sort(out)
			return true, out
		case took:
			return has, []string{absent}
		case gave:
			return has, slices.Compact([]string{t.value, absent})
		case made:
			return slices.Contains(may, absent), []string{t.value}
		}
		return false, may
	},
	Equal:             func(a, b any) bool { return slices.Equal(a.([]string), b.([]string)) },
	DescribeOperation: func(input, _ any) string { return fmt.Sprint(input) },
}

// A record is what was done to all registers.
type record struct {
	mu   sync.Mutex
	ops  map[string][]porcupine.Operation // guarded by mu; by register
	logs []appended                       // guarded by mu
	// halfRemoved are sharers' files that some brick lacked when their removal failed. Guarded by mu.
	halfRemoved []fop.GFID

	openRenames atomic.Int64 // sharers' renames that were begun, and neither acknowledged nor refused
}

// appended is text that was appended to the shared log.
type appended struct {
	text      string
	call, end int64
	ok        bool
}

func newRecord() *record {
	return &record{ops: map[string][]porcupine.Operation{}}
}

// instant orders what happens; the clock's nanoseconds, and nothing happens in none.
func instant() int64 { return int64(order.Add(1)) + time.Now().UnixNano() }

// note records an operation of a client that began at call and ends now.
func (r *record) note(c *client, register string, call int64, t touch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ops[register] = append(r.ops[register], porcupine.Operation{ClientId: c.id, Input: t, Call: call,
		Return: instant()})
}

// isRegular reports whether a history is that of a regular register: the changes are linearisable, together with the
// reads that overlap none of them. A read that does overlap a change may see the old or the new value, whatever other
// such reads have seen, so each is judged on its own.
func isRegular(ops []porcupine.Operation) bool {
	legal := func(ops []porcupine.Operation) bool {
		return porcupine.CheckOperationsTimeout(registers, ops, time.Minute) != porcupine.Illegal
	}
	if legal(ops) {
		return true
	}
	var ordered, racing []porcupine.Operation
	for _, o := range ops {
		if o.Input.(touch).kind == peeked && slices.ContainsFunc(ops, func(change porcupine.Operation) bool {
			return change.Input.(touch).kind >= set && change.Call <= o.Return && o.Call <= change.Return
		}) {
			racing = append(racing, o)
		} else {
			ordered = append(ordered, o)
		}
	}
	return legal(ordered) && !slices.ContainsFunc(racing, func(o porcupine.Operation) bool {
		return !legal(append(slices.Clip(ordered), o))
	})
}

func TestRegularRegister(t *testing.T) {
	op := func(kind touchKind, value string, call, end int64) porcupine.Operation {
		return porcupine.Operation{Input: touch{kind, value}, Call: call, Return: end}
	}
	before := []porcupine.Operation{op(set, "older", 1, 2), op(set, "old", 3, 4), op(set, "new", 10, 20), op(peeked,
		"new", 11, 12)}
	for last, want := range map[porcupine.Operation]bool{
		op(peeked, "old", 13, 14):   true,
		op(peeked, "older", 13, 14): false,
		op(peeked, "old", 21, 22):   false,
		op(took, "older", 13, 14):   false,
	} {
		if isRegular(append(before, last)) != want {
			t.Errorf("%+v: want legal: %v", last, want)
		}
	}
}

// check calls illegal for each register whose history is not regular.
func (r *record) check(illegal func(register string, history []string)) {
	for _, name := range slices.Sorted(maps.Keys(r.ops)) {
		ops := r.ops[name]
		if isRegular(ops) {
			continue
		}
		slices.SortFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
		var history []string
		for _, o := range ops {
			history = append(history,
				fmt.Sprintf("  client %d %d-%d %v", o.ClientId, o.Call-ops[0].Call, o.Return-ops[0].Call, o.Input))
		}
		illegal(name, history)
	}
}

func (t touch) String() string {
	return [...]string{"read ", "saw ", "exists ", "set ", "tried to set ", "took ", "gave ", "made "}[t.kind] + t.value
}

// share makes what is shared, while all is well.
func (s *sim) share(rng *rand.Rand) {
	c := s.clients[0]
	for i := range sharedFiles + 1 {
		g := gfid(rng)
		r, err := c.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: fmt.Sprint("s", i), GFID: g,
			Mode: 0o644, Flags: syscall.O_RDWR})
		if err == nil {
			r.File.Close()
			_, err = c.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g,
				Xattrs: []fop.Xattr{{Name: "user.x", Value: []byte("0")}}})
		}
		if err != nil {
			s.t.Fatal(err)
		}
		s.files = append(s.files, g)
		for attr, v := range map[string]string{"data": "", "mode": "644", "xattr": "0"} {
			s.record.note(c, fmt.Sprint(attr, i), instant(), touch{set, v})
		}
	}
}

// perform executes one step and checks its result.
func (s *sharer) perform(st scenario.Step) {
	switch what, err := s.attempt(st, s.step); {
	case s.s.small && fop.Errno(err) == syscall.ENOSPC: // a locked file does not move
	case (s.s.calm || s.s.masked()) && err != nil:
		s.s.fail("%s %s: %v, but a quorum was there", st.Actor, what, err)
	}
}

func (s *sharer) closeAll() {
	if s.log != nil {
		s.log.Close()
	}
}

func (s *sharer) step(st scenario.Step) (say, error) {
	switch st.Verb {
	case "locked-append":
		return s.turn()
	case "append":
		return s.append()
	case "create", "unlink", "rename", "link", "lookup":
		return s.name(st)
	}
	return s.file(st)
}

// at returns the place of a shared name.
func (s *sharer) at(path scenario.Word) place {
	return place{s.s.sharedDir("/shared0"), strings.TrimPrefix(string(path), "/shared0/")}
}

// outcome records what came of a namespace operation: done, if it happened; refused, by what the name was found to be;
// else perhaps done as well.
func (s *sharer) outcome(register string, call int64, err error, done, perhaps touch,
	refusals map[syscall.Errno]touch) error {
	switch e := fop.Errno(err); e {
	case 0:
		s.s.record.note(s.c, register, call, done)
		return nil
	case syscall.ENOTCONN, syscall.EIO, syscall.ENOSPC:
		s.s.record.note(s.c, register, call, perhaps)
		return err
	default:
		t, ok := refusals[e]
		if !ok {
			return violation("the answer %q is not to be expected", e)
		}
		if t.value != "" {
			s.s.record.note(s.c, register, call, t)
		}
		return nil
	}
}

// unsent is a change that was answered before the bricks had it: if they never get it, it was only tried.
type unsent struct {
	mu     sync.Mutex
	failed bool
	doubt  func() // notes that
}

func (o *unsent) later(fop.GFID) func(error) {
	return func(err error) {
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.failed = o.failed || err != nil; o.failed && o.doubt != nil {
			o.doubt()
		}
	}
}

// outcomeLater is outcome for a change that may be answered before the bricks have it.
func (s *sharer) outcomeLater(o *unsent, register string, call int64, err error, done, perhaps touch,
	refusals map[syscall.Errno]touch) error {
	r := s.s.record
	e := s.outcome(register, call, err, done, perhaps, refusals)
	if err == nil {
		r.mu.Lock()
		i := len(r.ops[register]) - 1
		for r.ops[register][i].ClientId != s.c.id || r.ops[register][i].Call != call {
			i--
		}
		r.mu.Unlock()
		o.mu.Lock()
		defer o.mu.Unlock()
		o.doubt = func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.ops[register][i].Input = perhaps
		}
		if o.failed {
			o.doubt()
		}
	}
	return e
}

func (s *sharer) name(st scenario.Step) (say, error) {
	p := s.at(st.Args[0])
	register, call := p.name, instant()
	switch st.Verb {
	case "create":
		g := s.newGFID()
		var unsent unsent
		r, err := s.c.Create(ctx, &fop.CreateReq{Req: reqLater(unsent.later), Parent: p.dir, Name: p.name, GFID: g,
			Mode: 0o644, Flags: syscall.O_RDWR})
		if err == nil {
			r.File.Close()
		}
		v := short(g).String()
		return says("create %v = %s", p, v), s.outcomeLater(&unsent, register, call, err, touch{made, v},
			touch{tried, v}, map[syscall.Errno]touch{syscall.EEXIST: {exists, "something"}})
	case "unlink":
		if strings.HasPrefix(p.name, "h") {
			return s.removeLink(p, call)
		}
		var unsent unsent
		r, err := s.c.Unlink(ctx, &fop.UnlinkReq{Req: reqLater(unsent.later), Parent: p.dir, Name: p.name})
		s.noteHalfRemoved(p, err)
		var t touch
		if err == nil {
			t = touch{took, short(r.Iatt.GFID).String()}
		}
		return says("unlink %v", p), s.outcomeLater(&unsent, register, call, err, t, touch{tried, absent},
			map[syscall.Errno]touch{syscall.ENOENT: {saw, absent}})
	case "rename":
		return s.renameName(p, s.at(st.Args[1]), call)
	case "link":
		return s.linkName(p, s.at(st.Args[1]), call)
	}
	r, err := s.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: p.dir, Name: p.name})
	t := touch{peeked, absent}
	if err == nil {
		t.value = short(r.Iatt.GFID).String()
	}
	what := says("lookup %v = %s", p, t.value)
	switch fop.Errno(err) {
	case 0, syscall.ENOENT:
		s.s.record.note(s.c, register, call, t)
		return what, nil
	case syscall.ENOTCONN, syscall.EIO:
		return what, err
	}
	return what, violation("%v", err)
}

func (s *sharer) renameName(from, to place, call int64) (say, error) {
	register, target := from.name, to.name
	what := says("rename %v to %v", from, to)
	if to == from {
		return what, nil
	}
	s.s.record.openRenames.Add(1)
	r, err := s.c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: from.dir, OldName: from.name, NewParent: to.dir,
		NewName: to.name})
	s.noteHalfRemoved(to, err)
	if err == nil || fop.Errno(err) == syscall.ENOENT {
		s.s.record.openRenames.Add(-1)
	}
	v := anything
	if err == nil {
		v = short(r.Iatt.GFID).String()
	}
	done := touch{took, v}
	// if both are names of one file, as a rename that was not acknowledged may leave them, nothing happens
	if s.s.conf.distributed() || err == nil && s.s.record.mayBeIdle(r) {
		done.kind = gave
	}
	err2 := s.outcome(register, call, err, done, touch{tried, absent},
		map[syscall.Errno]touch{syscall.ENOENT: {saw, absent}})
	if fop.Errno(err) != syscall.ENOENT {
		s.outcome(target, call, err, touch{set, v}, touch{tried, v}, nil)
	}
	return what, err2
}

// noteHalfRemoved looks at the disks after an unlink of p, or a rename over it, that ended with err. The file may have
// lost its only good copy, which is no split-brain: healing ends the removal. The directory's good copies do not always
// tell that, as the brick that lost the file may be blamed for other names later.
//
// A file that a brick has never got is noted, too. Only the check for split-brain leaves these files out.
func (s *sharer) noteHalfRemoved(p place, err error) {
	if err == nil || fop.Errno(err) == syscall.ENOENT || s.s.conf.distributed() {
		return
	}
	look := func(b *brick, q fop.LookupReq) (*fop.LookupReply, error) {
		b.fsJournal.mu.Lock()
		defer b.fsJournal.mu.Unlock()
		q.Req = req()
		return b.fsJournal.inodes.Lookup(ctx, &q)
	}
	for _, b := range s.s.bricks {
		found, err := look(b, fop.LookupReq{Parent: p.dir, Name: p.name})
		if err == nil && slices.ContainsFunc(s.s.bricks, func(other *brick) bool {
			r, err := look(other, fop.LookupReq{GFID: found.Iatt.GFID})
			return fop.IsGone(err) || err == nil && r.Iatt.Nlink == 0
		}) {
			s.s.record.mu.Lock()
			s.s.record.halfRemoved = append(s.s.record.halfRemoved, found.Iatt.GFID)
			s.s.record.mu.Unlock()
		}
	}
}

// mayBeIdle reports whether a sharer's rename may have found one file under both names. Then it has replaced nothing,
// the file has several names, and another rename was not acknowledged: sharers link to other names only.
func (r *record) mayBeIdle(reply *fop.RenameReply) bool {
	return !reply.Replaced.Known() && reply.Iatt.Nlink > 1 && r.openRenames.Load() > 0
}

// removeLink removes a name that linkName created, without write-back.
func (s *sharer) removeLink(to place, call int64) (say, error) {
	r, err := s.c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: to.dir, Name: to.name})
	s.noteHalfRemoved(to, err)
	var t touch
	if err == nil {
		t = touch{took, short(r.Iatt.GFID).String()}
	}
	return says("unlink %v", to), s.outcome(to.name, call, err, t, touch{tried, absent},
		map[syscall.Errno]touch{syscall.ENOENT: {saw, absent}})
}

// linkName creates a link to the file that it finds under a name.
func (s *sharer) linkName(from, to place, call int64) (say, error) {
	what := says("link %v as %v", from, to)
	found, err := s.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: from.dir, Name: from.name})
	if err != nil {
		return what, nil // what lookup may say is judged elsewhere
	}
	g := found.Iatt.GFID
	_, err = s.c.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: to.dir, Name: to.name})
	v := short(g).String()
	gone := touch{} // somebody was faster
	return what, s.outcome(to.name, call, err, touch{made, v}, touch{tried, v},
		map[syscall.Errno]touch{syscall.EEXIST: {exists, "something"}, syscall.ESTALE: gone, syscall.ENOENT: gone})
}

// file changes or reads an attribute, or the content, of a shared file.
func (s *sharer) file(st scenario.Step) (say, error) {
	i := st.Args[0].Number()
	g := s.s.files[i]
	call := instant()
	only := map[syscall.Errno]touch{}
	switch st.Verb {
	case "write":
		text := fmt.Sprintf("%09d", s.due.Microseconds())
		r, err := s.c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
		var unsent unsent
		if err == nil {
			call = instant()
			_, err = r.File.Writev(ctx, &fop.WritevReq{Req: reqLater(unsent.later), Data: []byte(text)})
			r.File.Close()
		} else if fop.IsDown(err) {
			return says("open s%d", i), err
		}
		return says("write s%d %s", i, text), s.outcomeLater(&unsent, fmt.Sprint("data", i), call, err,
			touch{set, text}, touch{tried, text}, only)
	case "truncate":
		_, err := s.c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g})
		return says("truncate s%d", i), s.outcome(fmt.Sprint("data", i), call, err, touch{set, ""}, touch{tried, ""},
			only)
	case "chmod":
		mode := st.Args[1].Mode()
		v := fmt.Sprintf("%o", mode)
		var unsent unsent
		_, err := s.c.Setattr(ctx, &fop.SetattrReq{Req: reqLater(unsent.later), GFID: g, Valid: fop.SetMode,
			Mode: mode})
		return says("setattr s%d %s", i, v), s.outcomeLater(&unsent, fmt.Sprint("mode", i), call, err, touch{set, v},
			touch{tried, v}, only)
	case "setxattr":
		v := s.stamp()
		_, err := s.c.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g,
			Xattrs: []fop.Xattr{{Name: "user.x", Value: []byte(v)}}})
		return says("setxattr s%d %s", i, v), s.outcome(fmt.Sprint("xattr", i), call, err, touch{set, v},
			touch{tried, v}, only)
	}
	return s.s.readShared(s.c, i)
}

// readShared reads what there is of a shared file.
func (s *sim) readShared(c *client, i int) (say, error) {
	what, g := says("read s%d", i), s.files[i]
	call := instant()
	a, err := c.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
	if err != nil {
		return what, unexpected(err)
	}
	s.record.note(c, fmt.Sprint("mode", i), call, touch{peeked, fmt.Sprintf("%o", a.Iatt.Mode)})
	call = instant()
	x, err := c.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Name: "user.x"})
	if err != nil {
		return what, unexpected(err)
	}
	s.record.note(c, fmt.Sprint("xattr", i), call, touch{peeked, string(x.Xattrs[0].Value)})
	call = instant()
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
	if err != nil {
		return what, unexpected(err)
	}
	defer r.File.Close()
	buf := make([]byte, 100)
	got, err := r.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
	if err != nil {
		return what, unexpected(err)
	}
	s.record.note(c, fmt.Sprint("data", i), call, touch{peeked, string(buf[:got.N])})
	return says("read s%d = %s", i, string(buf[:got.N])), nil
}

// unexpected makes a violation of what nothing can explain.
func unexpected(err error) error {
	switch fop.Errno(err) {
	case syscall.ENOTCONN, syscall.EIO, syscall.ENOSPC:
		return err
	}
	return violation("%v", err)
}

// append adds a line to the file to which all sharers do.
func (s *sharer) append() (say, error) {
	text := s.stamp()
	what := says("append %s", text)
	if s.log == nil {
		r, err := s.c.Open(ctx, &fop.OpenReq{Req: req(), GFID: s.s.files[sharedFiles],
			Flags: syscall.O_RDWR | syscall.O_APPEND})
		if err != nil {
			return what, unexpected(err)
		}
		s.log = &openFile{File: r.File}
	}
	call := instant()
	var unsent unsent
	_, err := s.log.Writev(ctx, &fop.WritevReq{Req: reqLater(unsent.later), Data: []byte(text)})
	r := s.s.record
	r.mu.Lock()
	r.logs = append(r.logs, appended{text, call, instant(), err == nil})
	i := len(r.logs) - 1
	r.mu.Unlock()
	unsent.mu.Lock()
	unsent.doubt = func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.logs[i].ok = false
	}
	if unsent.failed {
		unsent.doubt()
	}
	unsent.mu.Unlock()
	// a lone brick could not open it anew
	if fop.Errno(err) == syscall.EBADFD && s.s.conf.replicas() == 1 && s.s.errors {
		s.log.Close()
		s.log = nil
		return what, nil
	}
	if err != nil {
		return what, unexpected(err)
	}
	return what, nil
}

// checkShared reads all registers through a new client when no client works any more.
func (s *sim) checkShared(c *client) {
	for i := range sharedFiles {
		if what, err := s.readShared(c, i); err != nil {
			s.fail("at the end, %s: %v", what, err)
		}
	}
	for _, name := range sharedRegisters() {
		call := instant()
		r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: s.shared[1], Name: name})
		switch fop.Errno(err) {
		case 0:
			s.record.note(c, name, call, touch{peeked, short(r.Iatt.GFID).String()})
		case syscall.ENOENT:
			s.record.note(c, name, call, touch{peeked, absent})
		}
	}
	s.checkLog(c)
}

func sharedRegisters() (names []string) {
	for i := range sharedNames {
		names = append(names, fmt.Sprint("c", i))
	}
	for i := range sharedLinks {
		names = append(names, fmt.Sprint("h", i))
	}
	return names
}

// checkLog checks that what was appended is there, once, in its order.
func (s *sim) checkLog(c *client) {
	buf := make([]byte, 64<<10)
	var got *fop.ReadvReply
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: s.files[sharedFiles]})
	if err == nil {
		defer r.File.Close()
		got, err = r.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
	}
	if err != nil {
		s.fail("at the end, read of the log: %v", err)
		return
	}
	log := string(buf[:got.N])
	left := log
	for _, a := range s.record.logs {
		n := strings.Count(log, a.text)
		if n > 1 || n == 0 && a.ok {
			s.fail("%q, acknowledged %v, is %d times in the log %q", a.text, a.ok, n, log)
		}
		left = strings.Replace(left, a.text, "", 1)
		for _, b := range s.record.logs {
			if a.ok && b.ok && a.end < b.call && strings.Index(log, a.text) > strings.Index(log, b.text) {
				s.fail("%q was appended before %q, and comes after it in the log %q", a.text, b.text, log)
			}
		}
	}
	if left != "" {
		s.fail("nobody appended %q to the log %q", left, log)
	}
}
