package slowdisk

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		q := queue{Timing: Timing{ReadSeek: 8 * ms, WriteSeek: 2 * ms, Flush: 10 * ms, Rate: 1e6}}
		check := func(what string, got, want time.Duration) {
			if time.Sleep(got); got != want {
				t.Errorf("%s takes %v, want %v", what, got, want)
			}
		}
		check("a distant read", q.read(1<<30, 1000), 9*ms)
		check("the next read", q.read(1<<30+1000, 1000), ms)
		check("a needless flush", q.flush(), 0)
		check("a write", q.write(0, 1000), 0)
		check("its flush", q.flush(), 13*ms)
		check("a write beyond the cache", q.write(1000, 300e3), 50*ms)
		check("a read behind it", q.read(301e3, 1000), 251*ms)
	})
}
