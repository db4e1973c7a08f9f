package gateways

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// gateway is a machine that mounts the volume and exports it while it has the floating address.
type gateway struct {
	*site
	name       string // its network namespace
	dir        string
	vol        string // its mount of the volume
	connection string // that mount's name in fusectl
}

// systemctl starts and stops the servers, since there is no systemd in a network namespace.
const systemctl = `#!/bin/bash
cd %s
case $1 in
start)
	ganesha.nfsd -L $PWD/ganesha.log -f $PWD/ganesha.conf -p $PWD/ganesha.pid
	smbd -D -s $PWD/smb.conf ;;
stop) kill $(cat ganesha.pid samba/smbd.pid) ;;
esac
`

// newGateway makes a machine with the configuration of docs/manual/ganesha-and-samba.md.
func (s *site) newGateway(name, address string) *gateway {
	s.t.Helper()
	g := &gateway{site: s, name: s.lan + name, dir: filepath.Join(s.dir, name), vol: filepath.Join(s.dir, name, "vol")}
	s.namespace(g.name)
	s.sh("ip -n %s link add eth0 type veth peer name %s netns %[3]s && ip -n %[3]s link set dev %[2]s master lan up &&"+
		" ip -n %[1]s addr add %[4]s/24 dev eth0 && mkdir -p %[5]s/samba %[6]s", g.name, name, s.lan, address,
		g.dir, g.vol)

	samba := "[global]\nlog file = " + g.dir + "/samba.log\n" // Samba's own files, away from the machine's
	for _, d := range []string{"lock directory", "state directory", "cache directory", "pid directory", "private dir",
		"ncalrpc dir"} {
		samba += d + " = " + g.dir + "/samba\n"
	}
	for name, text := range map[string]string{
		"smb.conf":     s.block("samba", "/srv/vol", g.vol, "[global]\n", samba),
		"ganesha.conf": s.block("ganesha", "/srv/vol", g.vol),
		"keepalived.conf": s.block("keepalived", "/usr/bin/systemctl", g.dir+"/systemctl", "/srv/vol", g.vol,
			"192.0.2.100", floating),
		"systemctl": fmt.Sprintf(systemctl, g.dir),
	} {
		if err := os.WriteFile(filepath.Join(g.dir, name), []byte(text), 0o644); err != nil {
			s.t.Fatal(err)
		}
	}
	s.sh("chmod +x %[1]s/systemctl && printf 'pw\\npw\\n' | smbpasswd -c %[1]s/smb.conf -s -a root", g.dir)
	return g
}

// start boots the machine. It has a host name of its own, as keepalived and Ganesha see it.
func (g *gateway) start() {
	g.t.Helper()
	g.t.Cleanup(func() {
		if g.t.Failed() {
			log, _ := g.try("tail -n 30 " + g.dir + "/*.log")
			g.t.Log(log)
		}
		g.kill()
	})
	g.sh("ip -n %s link set eth0 up", g.name)
	g.sh(in(g.name)+"%s/gofs mount -o acl,log-file=%s/mount.log 10.78.0.2,10.78.0.3,10.78.0.4:/demo %s", g.site.dir,
		g.dir, g.vol)
	g.connection = strings.TrimSpace(g.sh("mountpoint -d %s | cut -d: -f2", g.vol))
	g.sh(in(g.name)+"unshare -u sh -c 'hostname %s && exec setsid keepalived -n -P -l -f %s/keepalived.conf"+
		" -p %[2]s/keepalived.pid -r %[2]s/vrrp.pid' >>%[2]s/keepalived.log 2>&1 &", g.name, g.dir)
}

// serves reports whether the machine has the floating address.
func (g *gateway) serves() bool {
	out, _ := g.try("ip -n " + g.name + " address show dev eth0")
	return strings.Contains(out, floating+"/")
}

// stop shuts the machine down in order.
func (g *gateway) stop() {
	g.t.Helper()
	g.sh("%s/systemctl stop", g.dir)
	g.eventually(func() error { // the servers end after a moment
		_, err := g.try("umount " + g.vol)
		return err
	})
	g.sh("pid=$(cat %s/keepalived.pid) && kill $pid && timeout 30 tail --pid=$pid -f /dev/null", g.dir)
}

// kill ends the machine as a loss of power does: no other machine gets a last word from it. Its kernel goes on here. A
// server that waits for the mount would never end, if the mount's process has told the kernel to drop the very page.
func (g *gateway) kill() {
	g.try(fmt.Sprintf("ip -n %s link set eth0 down; ip netns pids %[1]s | xargs -r kill -9;"+
		" mkdir -p %s/ctl && mount -t fusectl none %[2]s/ctl && echo 1 >%[2]s/ctl/%s/abort; umount -l %[2]s/ctl %[4]s",
		g.name, g.dir, g.connection, g.vol))
}
