package server

import (
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestLoadCountsClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{}
		expect := func(want float64) {
			t.Helper()
			if got := s.load.add(0); math.Abs(got-want) > 0.05 {
				t.Errorf("load %.2f, want %.2f", got, want)
			}
		}
		steady, halfTime := &conn{s: s}, &conn{s: s}
		for range 10 {
			steady.beginWaiting()
		}
		expect(0)
		for range 3000 {
			halfTime.beginWaiting()
			time.Sleep(10 * time.Millisecond)
			halfTime.endWaiting()
			time.Sleep(10 * time.Millisecond)
		}
		expect(1.5)
		for range 10 {
			steady.endWaiting()
		}
		time.Sleep(time.Minute)
		expect(0)
	})
}
