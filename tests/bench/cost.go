package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A cost is what work takes of the machine. Unlike rates it hardly depends on what else the machine does.
type cost struct {
	CPU     float64 `json:"cpu_seconds"`               // of the system's processes, this one and its children
	OwnCPU  float64 `json:"own_cpu_seconds,omitempty"` // of the system's processes alone
	Packets float64 `json:"packets"`                   // over the network
	Wakeups float64 `json:"wakeups"`                   // how often the system's processes have waited and been woken
	Calls   float64 `json:"reads_and_writes"`          // system calls of these that read or write
}

// costOf returns what has been used so far.
func costOf(s system) (c cost) {
	c.CPU = cpuTime(s)
	c.OwnCPU, _ = usage(s.commands())
	c.Packets = packets()
	for _, pid := range pidsOf(s.commands()) {
		threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		for _, t := range threads {
			c.Wakeups += numberIn(fmt.Sprintf("/proc/%d/task/%s/status", pid, t.Name()), "voluntary_ctxt_switches:")
		}
		io := fmt.Sprintf("/proc/%d/io", pid)
		c.Calls += numberIn(io, "syscr:") + numberIn(io, "syscw:")
	}
	return c
}

// since is what each of n operations has cost since before.
func (c cost) since(before cost, n float64) cost {
	return cost{(c.CPU - before.CPU) / n, (c.OwnCPU - before.OwnCPU) / n, (c.Packets - before.Packets) / n,
		(c.Wakeups - before.Wakeups) / n, (c.Calls - before.Calls) / n}
}

func (c cost) String() string {
	return fmt.Sprintf("%6.0f us of CPU, %5.1f packets, %5.1f wake-ups, %5.1f calls", c.CPU*1e6, c.Packets, c.Wakeups,
		c.Calls)
}

// cpuTime is how many seconds of CPU the system's processes, this one and its children have used so far.
func cpuTime(s system) float64 {
	sum, _ := usage(s.commands())
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var r syscall.Rusage
		if syscall.Getrusage(who, &r) == nil {
			sum += time.Duration(r.Utime.Nano() + r.Stime.Nano()).Seconds()
		}
	}
	return sum
}

// packets counts those that this network namespace has received.
func packets() (n float64) {
	text, _ := os.ReadFile("/proc/self/net/dev")
	for line := range strings.Lines(string(text)) {
		if _, counters, ok := strings.Cut(line, ":"); ok { // lo: BYTES PACKETS ...
			v, _ := strconv.ParseFloat(strings.Fields(counters)[1], 64)
			n += v
		}
	}
	return n
}

// numberIn returns the number after a label in a file of /proc, 0 if there is none.
func numberIn(file, label string) float64 {
	text, _ := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		if v, ok := strings.CutPrefix(line, label); ok {
			n, _ := strconv.ParseFloat(strings.Fields(v)[0], 64)
			return n
		}
	}
	return 0
}
