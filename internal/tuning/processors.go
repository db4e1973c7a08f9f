package tuning

import (
	"os"
	"runtime"
)

// Mount tunes a process that serves a mount, until stop is called.
//
// A mount mostly waits, and hands on what programs or bricks wait for. With all of the machine's processors, the Go
// runtime would wake a thread for what the thread that is awake would do next. So it gets a quarter of them: one moves
// some GiB/s.
func Mount() (stop func()) {
	before := runtime.GOMAXPROCS(0)
	if Processors.On() && os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(max(1, runtime.NumCPU()/4))
	}
	end := Brick()
	return func() {
		end()
		runtime.GOMAXPROCS(before)
	}
}

// Brick tunes a process that serves a brick, until stop is called.
func Brick() (stop func()) {
	ballast := Data()
	awake := func() {}
	if Sysmon.On() {
		awake = keepAwake()
	}
	return func() {
		awake()
		runtime.KeepAlive(ballast)
	}
}
