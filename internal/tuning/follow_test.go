package tuning

import (
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
)

func TestBalance(t *testing.T) {
	const quick, slow = 5 * time.Microsecond, 3 * time.Millisecond
	for _, c := range []struct {
		name               string
		threads, slowEvery int
		pause              time.Duration // before each second request
		least, most        int           // of 10,000 answers that follow
	}{
		{"one program", 1, 1000, 0, 9900, 10000},
		{"two programs in turns", 2, 1000, 0, 0, 0},
		{"a program that syncs", 1, 1000, slow, 0, 0},
		{"a busy machine", 1, 1, 0, 2, 10},
	} {
		var b balance
		now, followed := time.Unix(0, 0), 0
		for i := range 10000 {
			now = now.Add(30*time.Microsecond + time.Duration(i%2)*c.pause)
			if !b.follows(uint32(1+i%c.threads), now) {
				continue
			}
			if followed++; followed%c.slowEvery == 0 {
				b.note(now, slow)
				now = now.Add(slow)
			} else {
				b.note(now, quick)
			}
		}
		if followed < c.least || followed > c.most {
			t.Errorf("%s: %d answers followed, want %d to %d", c.name, followed, c.least, c.most)
		}
	}
}

// onOwnThread runs f on a thread that serves nothing else afterwards, so that f may change its settings.
func onOwnThread(f func()) (done <-chan struct{}) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		runtime.LockOSThread()
		f()
	}()
	return ended
}

// following returns a Follower whose next answer to this process follows, also on one processor.
func following(t *testing.T, to *os.File) (f *Follower, thread uint32) {
	tier.Root(t)
	f, thread = NewFollower(rawOf(t, to)), uint32(os.Getpid())
	f.on, f.balance = mayLeaveIdle(), balance{thread: thread, inRow: 2 * followAfter}
	return f, thread
}

// settings are what an administrator may have set for a thread.
type settings struct {
	policy     uint32
	nice       int32
	processors unix.CPUSet
}

func settingsOf(thread int) (s settings) {
	if a, err := unix.SchedGetAttr(thread, 0); err == nil {
		s.policy, s.nice = a.Policy, a.Nice
	}
	unix.SchedGetaffinity(thread, &s.processors)
	return s
}

func TestFollowerKeepsSettings(t *testing.T) {
	for _, policy := range []uintptr{usualPolicy, unix.SCHED_BATCH} {
		_, to := newPipe(t)
		f, thread := following(t, to)
		<-onOwnThread(func() {
			setPolicy(0, policy)
			unix.Setpriority(unix.PRIO_PROCESS, 0, 3)
			before := settingsOf(0)
			mayLeaveIdle()
			if followed, err := f.Answer([]byte("a"), thread); followed != (policy == usualPolicy) || err != nil {
				t.Errorf("policy %d: followed: %t, %v", policy, followed, err)
			}
			if after := settingsOf(0); after != before {
				t.Errorf("the thread has %+v, and had %+v", after, before)
			}
		})
	}
}

// A thread that does not come back from its write holds up no collection, and gets its policy back.
func TestStalledFollower(t *testing.T) {
	from, to := newPipe(t)
	f, thread := following(t, to)
	syscall.SetNonblock(int(to.Fd()), false)
	done := onOwnThread(func() { f.Answer(make([]byte, 4<<20), thread) })
	defer func() { from.Close(); <-done }()
	from.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := from.Read(make([]byte, 1)); err != nil { // the write has begun, and the pipe is too small for it
		t.Fatal(err)
	}
	runtime.GC()
	for tries := 0; settingsOf(int(f.writer.Load())).policy != usualPolicy; tries++ {
		if time.Sleep(rescueAfter); tries == 3000 {
			t.Fatal("the thread stays under SCHED_IDLE")
		}
	}
}

// Without CAP_SYS_NICE, mayLeaveIdle says what the kernel then does.
func TestMayLeaveIdleWithoutRights(t *testing.T) {
	<-onOwnThread(func() {
		var none [2]unix.CapUserData
		if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]); err != nil {
			t.Error(err)
		}
		said := mayLeaveIdle()
		setPolicy(0, unix.SCHED_IDLE)
		if errno := setPolicy(0, usualPolicy); said && errno != 0 {
			t.Errorf("the thread cannot leave SCHED_IDLE: %v", errno)
		}
	})
}

// A program chooses its own name.
func FuzzLastProcessor(f *testing.F) {
	f.Add("a) 1 (b\n")
	f.Fuzz(func(t *testing.T, name string) {
		lastProcessor([]byte(name))
		stat := "1 (" + name + ") S" + strings.Repeat(" 0", 35) + " 7 0 0\n"
		if got, ok := lastProcessor([]byte(stat)); got != 7 || !ok {
			t.Errorf("%q: processor %d, %t", stat, got, ok)
		}
	})
}
