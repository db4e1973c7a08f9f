package main

import (
	"os"
	"slices"
	"strconv"
	"syscall"

	"github.com/gofs/gofs/server/child"
	daemon "github.com/gofs/gofs/server/mgmt"
)

// glusterdPIDFile is where monitoring scripts look for glusterd.
const glusterdPIDFile = "/run/glusterd.pid"

// hasCompatPackage reports whether gofs-gluster-compat has made exe the command gluster.
func hasCompatPackage(exe string) bool {
	ours, errOurs := os.Stat(exe)
	gluster, errGluster := os.Stat("/usr/sbin/gluster")
	return errOurs == nil && errGluster == nil && os.SameFile(ours, gluster)
}

// takeGlusterdNames lets pidof find the daemon and its bricks by GlusterFS's names, and writes glusterd's pid file
// until release is called. Only the first argument changes, for which the process has to begin again. The kernel still
// calls them gofs, so that adopt and "killall glusterd" do not take them for GlusterFS's own.
func takeGlusterdNames(cfg *daemon.Config) (release func()) {
	if os.Args[0] != "glusterd" {
		syscall.Exec(cfg.Exe, slices.Concat([]string{"glusterd"}, os.Args[1:]), os.Environ()) // or it keeps its name
	}
	cfg.BrickName = child.GlusterBrickName
	// Another daemon that is running keeps the file, since this one then never gets ready.
	ready, written := cfg.Ready, false
	cfg.Ready = func() {
		written = os.WriteFile(glusterdPIDFile, []byte(strconv.Itoa(os.Getpid())+"\n"), 0o644) == nil
		ready()
	}
	return func() {
		if written {
			os.Remove(glusterdPIDFile)
		}
	}
}
