package tuning

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"syscall"
	"testing"
	"time"
)

// BenchmarkRequests is a process that answers small requests of another process, as bricks and mounts do while small
// files are made. Time says little where others work too: cpu-ns/op is the processor time of the answering process, and
// switches/op how often one of its threads went to sleep.
//
// It runs with all work-arounds, without each of those that can show here, and with none.
func BenchmarkRequests(b *testing.B) {
	for _, off := range []string{"", string(Sysmon), string(Processors), string(Sockets), "1"} {
		b.Run("GOFS_PLAIN="+off, func(b *testing.B) {
			b.Setenv("GOFS_PLAIN", off)
			defer Mount()()
			answerAll(b)
		})
	}
}

// answerAll answers b.N requests.
func answerAll(b *testing.B) {
	socket := filepath.Join(b.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	asker := exec.Command(os.Args[0])
	asker.Env = append(os.Environ(), askerEnv+"="+socket)
	if err := asker.Start(); err != nil {
		b.Fatal(err)
	}
	defer asker.Wait()
	c, err := l.Accept()
	if err != nil {
		b.Fatal(err)
	}
	if c, err = Conn(c); err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	p := make([]byte, messageSize)
	measure(b, func() {
		if _, err := io.ReadFull(c, p); err != nil {
			b.Fatal(err)
		}
		var st syscall.Stat_t
		syscall.Stat("/", &st) // as bricks do, on their disks
		c.Write(p)
	})
}

// measure calls f b.N times and reports what that costs this process.
func measure(b *testing.B, f func()) {
	var before, after syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &before)
	n := 0.0
	for b.Loop() {
		f()
		n++
	}
	syscall.Getrusage(syscall.RUSAGE_SELF, &after)
	used := after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano()
	b.ReportMetric(float64(used)/n, "cpu-ns/op")
	b.ReportMetric(float64(after.Nvcsw-before.Nvcsw)/n, "switches/op")
}

const (
	// askerEnv tells this program which socket to send requests to.
	askerEnv = "GOFS_TUNING_ASKER"
	// messageSize is about that of the requests that small files cause.
	messageSize = 200
	// thinkTime is how long a program works between two requests.
	thinkTime = 50 * time.Microsecond
)

// ask sends requests, each when the last one was answered, until the connection ends.
func ask(socket string) {
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil || syscall.Connect(fd, &syscall.SockaddrUnix{Name: socket}) != nil {
		os.Exit(1)
	}
	for p := make([]byte, messageSize); ; {
		if _, err := syscall.Write(fd, p); err != nil {
			return
		}
		if n, err := syscall.Read(fd, p); n <= 0 || err != nil {
			return
		}
		// Else the next request would come together with the event that there is room to write.
		for began := time.Now(); time.Since(began) < thinkTime; {
		}
	}
}

// BenchmarkGarbage makes as much garbage as a mount does for a small file, beside as much as lives in a mount.
func BenchmarkGarbage(b *testing.B) {
	for _, off := range []string{"", string(Ballast)} {
		b.Run("GOFS_PLAIN="+off, func(b *testing.B) {
			b.Setenv("GOFS_PLAIN", off)
			defer debug.SetGCPercent(debug.SetGCPercent(100))
			ballast := Data()
			var alive, garbage [30000]*[13]*byte // 3 MiB of small objects
			for i := range alive {
				alive[i] = new([13]*byte)
			}
			measure(b, func() {
				for i := range 250 {
					garbage[i] = new([13]*byte)
				}
			})
			runtime.KeepAlive(ballast)
			runtime.KeepAlive(&alive)
		})
	}
}
