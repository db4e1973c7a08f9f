package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
)

func TestProgramsAtWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Server
		s.cfg.defaults()
		atWork := func() bool { return s.cfg.Throttle.Book(&fop.BusyReq{}).Yes }
		if s.callBegins(wire.OpLookup, &fop.Caller{Role: fop.Healer}) || atWork() {
			t.Error("a healer counts as a program")
		}
		if !s.callBegins(wire.OpLookup, &fop.Caller{PID: 100}) {
			t.Fatal("a program's call does not count")
		}
		if time.Sleep(time.Minute); !atWork() {
			t.Error("a program whose call takes a minute is not at work")
		}
		s.cfg.Throttle.CallEnds()
		if time.Sleep(time.Millisecond); !atWork() {
			t.Error("a program that called a moment ago is not at work")
		}
		if time.Sleep(time.Second); atWork() {
			t.Error("a program that called some time ago is at work")
		}
		if s.callBegins(wire.OpLk, &fop.Caller{PID: 100}) || !atWork() {
			t.Error("a program that asked for a lock a moment ago is not at work")
		}
		if time.Sleep(time.Second); atWork() {
			t.Error("a program that waits for a lock is at work")
		}
	})
}
