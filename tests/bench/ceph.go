package main

import (
	"cmp"
	"fmt"
	"os"

	"golang.org/x/sync/errgroup"
)

// cephConfig has Ceph's defaults, except for what a cluster on one machine without keys needs. The monitor commits new
// maps at once, which shortens only the start. There is no manager, since no I/O passes through it. BlueStore is told
// the kind of an emulated disk, which a real one would report.
const cephConfig = `[global]
fsid = %[1]s
mon_host = v2:%[2]s:3300
public_addr = %[2]s
auth_cluster_required = none
auth_service_required = none
auth_client_required = none
osd_pool_default_size = %[3]d
osd_pool_default_pg_autoscale_mode = off
osd_crush_chooseleaf_type = 0
paxos_propose_interval = 0.05
run_dir = %[4]s
crash_dir = %[4]s
mon_data = %[4]s/mon
mon_cluster_log_to_file = false
osd_data = %[4]s/osd$id
mds_data = %[4]s
log_file = %[5]s/ceph.log
bluestore_debug_enforce_settings = %[6]s
`

const (
	cephDir  = work + "/ceph"
	cephConf = cephDir + "/ceph.conf"
	cephID   = "6f667362-656e-4368-8000-000000000001"
)

// ceph is CephFS with one monitor, one metadata server, and an OSD wherever gofs would have a data brick.
type ceph struct {
	client
	servers []*server
}

func (c *ceph) name() string       { return "ceph" }
func (c *ceph) dir() string        { return work + "/mnt" }
func (c *ceph) commands() []string { return []string{"ceph-fuse", "ceph-mds", "ceph-osd", "ceph-mon"} }
func (c *ceph) remount() error     { return remount(c) }

func (c *ceph) second() (string, error) { return secondMount(c) }

func (c *ceph) start(d *disks) error {
	if err := os.MkdirAll(cephDir, 0o755); err != nil {
		return err
	}
	kind := cmp.Or(map[medium]string{hardDisks(): "hdd", ssds(): "ssd"}[d.medium], "default")
	config := fmt.Appendf(nil, cephConfig, cephID, address, d.copies, cephDir, work, kind)
	if err := os.WriteFile(cephConf, config, 0o644); err != nil {
		return err
	}
	if err := c.run("monmaptool --create --fsid %s --addv a [v2:%s:3300] monmap; "+
		"ceph-mon --mkfs -i a --monmap monmap", cephID, address); err != nil {
		return err
	}
	if err := cmp.Or(c.serve("ceph-mon", "a"), c.serve("ceph-mds", "a")); err != nil {
		return err
	}
	if err := c.startOSDs(d); err != nil {
		return err
	}
	// Listing a pool waits until all its placement groups are active.
	if err := c.run(`ceph osd pool create meta 16; ceph osd pool create data 32; ceph fs new v meta data
rados -p meta ls; rados -p data ls; until ceph mds stat | grep up:active; do sleep 0.5; done`); err != nil {
		return err
	}
	return c.mount("v", c.dir())
}

// startOSDs gives each OSD a device without a filesystem, as BlueStore is meant to have, and waits until all are up.
func (c *ceph) startOSDs(d *disks) error {
	osds := d.sets * d.copies
	var formatting errgroup.Group
	defer formatting.Wait()
	for id := range osds {
		device, err := d.addRaw()
		if err != nil {
			return err
		}
		formatting.Go(func() error {
			return c.run("ceph osd create; mkdir osd%d; ln -s %s osd%[1]d/block; ceph-osd -i %[1]d --mkfs", id, device)
		})
	}
	if err := formatting.Wait(); err != nil {
		return err
	}
	for id := range osds {
		if err := c.serve("ceph-osd", fmt.Sprint(id)); err != nil {
			return err
		}
	}
	return c.run(`until ceph osd stat | grep " %d up"; do sleep 0.5; done`, osds)
}

// dropCaches empties the OSDs' own caches, which take the place of the page cache.
func (c *ceph) dropCaches() error { return c.run(`ceph tell "osd.*" cache drop`) }

// run runs Ceph's commands, which would wait forever for a server that has failed.
func (c *ceph) run(format string, args ...any) error {
	return sh("cd %s && CEPH_CONF=%s timeout 120 bash -ec '%s'", cephDir, cephConf, fmt.Sprintf(format, args...))
}

func (c *ceph) serve(program, id string) error {
	s, err := startServer("ceph.log", program, "-f", "-c", cephConf, "-i", id)
	c.servers = append(c.servers, s)
	return err
}

func (c *ceph) mount(_, dir string) error {
	return sh("%stimeout 60 ceph-fuse -c %s %s </dev/null &>>%s/ceph.log", c.in(), cephConf, dir, work)
}

func (c *ceph) stop() {
	sh("umount -l %s2; umount -l %[1]s", c.dir())
	discard(c.commands(), c.servers...)
	c.servers = nil
	os.RemoveAll(cephDir)
}
