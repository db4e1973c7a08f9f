package main

import (
	"strings"
	"sync/atomic"
	"testing"
)

func TestDownloadsAreVerified(t *testing.T) {
	const uploaded = "abcdefg"
	for _, got := range []string{uploaded, "", "abcdef", "abcdefgh", "abcdxfg"} {
		err := sameBytes(strings.NewReader(got), []byte(uploaded), make([]byte, 3))
		if (err == nil) != (got == uploaded) {
			t.Errorf("%q: %v", got, err)
		}
	}
}

func TestBoundedCountsItsRequests(t *testing.T) {
	for b, want := range map[bounded]int{{4, 10, untimed}: 10, {4, 2, untimed}: 2, {4, unlimited, -1}: 4} {
		var calls atomic.Int64
		n, err := b.run(func(int, int) error { calls.Add(1); return nil })
		if err != nil || n != want || int(calls.Load()) != want {
			t.Errorf("%v counts %d of %d calls, want %d: %v", b, n, calls.Load(), want, err)
		}
	}
}

func TestS3TableComparesOnlySpeeds(t *testing.T) {
	wantAll(t, s3Table([]string{"gofs", "minio", "garage"}, []reportRow{
		{Workload: "PUT", Unit: "MiB/s", Median: map[string]float64{"gofs": 300, "minio": 100, "garage": 200}},
		{Workload: "flushes", Unit: "per object", Median: map[string]float64{"gofs": 6, "minio": 0, "garage": 2}},
	}), "| PUT | MiB/s | 300 | 100 | 200 | 1.5 |", "| flushes | per object | 6.0 | 0 | 2.0 |  |")
}
