package main

import (
	"fmt"
	"os"
	"syscall"
)

const mooseDir = work + "/moosefs"

// moosefs is MooseFS with one master, and a chunk server wherever gofs would have a data brick.
type moosefs struct {
	client
	servers []*server
}

func (m *moosefs) name() string       { return "moosefs" }
func (m *moosefs) dir() string        { return work + "/mnt" }
func (m *moosefs) commands() []string { return []string{"mfsmount", "mfschunkserver", "mfsmaster"} }

func (m *moosefs) second() (string, error) { return secondMount(m) }

func (m *moosefs) start(d *disks) error {
	if err := sh(`mkdir -p %s/master && cd %[1]s/master && printf 'MFSM NEW' >metadata.mfs &&
echo '* / rw,alldirs,admin,maproot=0:0' >exports`, mooseDir); err != nil {
		return err
	}
	if err := m.serve("mfsmaster", mooseDir+"/master", "EXPORTS_FILENAME = exports"); err != nil {
		return err
	}
	// A chunk server that does not find the master would wait for five seconds.
	if err := eventually("exec 3<>/dev/tcp/%s/9420", address); err != nil {
		return err
	}
	for i := range d.sets * d.copies {
		home := fmt.Sprintf("%s/chunks%d", mooseDir, i)
		if err := sh("mkdir %s %s && echo %[2]s >%[1]s/disks", home, brickOf(i%d.copies, i/d.copies)); err != nil {
			return err
		}
		if err := m.serve("mfschunkserver", home, fmt.Sprintf("HDD_CONF_FILENAME = %s/disks\nMASTER_HOST = %s\n"+
			"CSSERV_LISTEN_PORT = %d\nHDD_FSYNC_BEFORE_CLOSE = 1", home, address, 9500+i)); err != nil {
			return err
		}
	}
	if err := m.mount("v", m.dir()); err != nil {
		return err
	}
	return m.setCopies(d.layout)
}

// setCopies has files stored as the layout says, from the first one on. Until enough chunk servers have registered,
// MooseFS would quietly write fewer copies.
func (m *moosefs) setCopies(l layout) error {
	return eventually(`set -e; cd %s; rm -f probe; : >probe; mfssetgoal %d probe; echo x >probe
test $(mfsfileinfo probe | grep -c 'copy .*VALID') = %[2]d; rm probe; mfssetgoal -r %d .`,
		m.dir(), l.sets*l.copies, l.copies)
}

// serve starts a server that keeps its state in home, with these settings and otherwise the defaults.
func (m *moosefs) serve(program, home, settings string) error {
	config := fmt.Appendf(nil, "WORKING_USER = root\nWORKING_GROUP = root\nDATA_PATH = %s\n%s\n", home, settings)
	if err := os.WriteFile(home+"/config", config, 0o644); err != nil {
		return err
	}
	s, err := startServer("moosefs.log", program, "-f", "-c", home+"/config")
	m.servers = append(m.servers, s)
	return err
}

func (m *moosefs) mount(_, dir string) error {
	return eventually("%smfsmount -H %s %s </dev/null &>>%s/moosefs.log", m.in(), address, dir, work)
}

// remount does not wait the two seconds for which an unmounted mfsmount lingers. It has nothing left to send, because
// close waits for the chunk servers.
func (m *moosefs) remount() error {
	old := running([]string{"mfsmount"})
	err := remount(m)
	if len(old) == 1 { // no second mount
		syscall.Kill(old[0], syscall.SIGKILL)
	}
	return err
}

func (m *moosefs) stop() {
	sh("umount -l %s2; umount -l %[1]s", m.dir())
	discard(m.commands(), m.servers...)
	m.servers = nil
	os.RemoveAll(mooseDir)
}
