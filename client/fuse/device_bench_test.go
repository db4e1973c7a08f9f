package fuse

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// BenchmarkDevice makes small files on a brick in memory: with device, and with go-fuse's Server in its place.
// cpu-ns/op is the processor time of everything.
func BenchmarkDevice(b *testing.B) {
	serve := map[string]func(bridge *Bridge, dir string) (end func()){
		"device": func(bridge *Bridge, dir string) func() {
			m, err := bridge.Mount(dir, MountOptions{})
			if err != nil {
				b.Fatal(err)
			}
			return func() { m.Unmount(); m.Wait() }
		},
		"go-fuse": func(bridge *Bridge, dir string) func() {
			opts, _ := bridge.protocol(MountOptions{})
			opts.DirectMountStrict, opts.AllowOther = true, true
			s, err := gofuse.NewServer(bridge, dir, opts)
			if err != nil {
				b.Fatal(err)
			}
			go s.Serve()
			if err := s.WaitMount(); err != nil {
				b.Fatal(err)
			}
			return func() { s.Unmount(); s.Wait() }
		},
	}
	for name, serve := range serve {
		b.Run(name, func(b *testing.B) {
			top, err := mem.New(xlator.Env{Name: "demo"}, nil, nil)
			if err != nil {
				b.Fatal(err)
			}
			defer top.Close()
			bridge, dir := New(top, DefaultOptions()), b.TempDir()
			defer bridge.Close()
			defer serve(bridge, dir)()
			var before, after syscall.Rusage
			syscall.Getrusage(syscall.RUSAGE_SELF, &before)
			n := 0
			for b.Loop() {
				if err := os.WriteFile(fmt.Sprint(dir, "/", n), []byte("text"), 0o644); err != nil {
					b.Fatal(err)
				}
				n++
			}
			syscall.Getrusage(syscall.RUSAGE_SELF, &after)
			used := after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano()
			b.ReportMetric(float64(used)/float64(n), "cpu-ns/op")
			b.ReportMetric(float64(after.Nvcsw-before.Nvcsw)/float64(n), "switches/op")
		})
	}
}
