package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// Each system has the settings that come closest to this: it survives the loss of a node, and confirms an upload when
// that is on the disks of a quorum. The row flushRow shows whether it does flush them.

// s3Differences are printed with the results.
const s3Differences = `
- gofs and Garage keep three copies. MinIO has two parts of data and one of parity, and so writes half as much.
- SeaweedFS keeps three copies. It is told to fsync, but confirms uploads without flushing a disk, and its nodes learn
  each other's names later. So it promises less. With -systems seaweedfs-sync, the kernel syncs each of its writes.
- Requests use plain HTTP and signature version 4, with unsigned payloads.
`

// gofsOn returns how a command for a node's daemon begins.
func (s *objectStore) gofsOn(n node) string {
	return fmt.Sprintf("%s%s --remote-host=%s --mode=script", n.in(), s.programs[0], n.address())
}

func setUpGofs(s *objectStore) error {
	err := s.launch(func(n node) string {
		return fmt.Sprintf("%s daemon --address %s --workdir %[3]s/state --rundir %[3]s/run --logdir %[3]s/log",
			s.programs[0], n.address(), n.home())
	})
	if err != nil {
		return err
	}
	first := s.gofsOn(0)
	err = onEachNode(func(n node) error {
		if err := eventually("%s pool list", s.gofsOn(n)); err != nil || n == 0 {
			return err
		}
		return sh("%s peer probe %s && %s peer confirm", first, n.address(), s.gofsOn(n))
	})
	if err != nil {
		return err
	}
	bricks := ofEachNode(func(n node) string { return n.address() + ":" + n.disk() + "/brick" })
	return sh(`set -e
%[1]s volume create v replica 3 %[2]s force
%[1]s volume start v
%[1]s volume set all s3.plain-port %[3]d
%[1]s s3 bucket create %[4]s v:/%[4]s
echo %[6]s | %[1]s s3 key create bench %[4]s id %[5]s secret-file -`,
		first, strings.Join(bricks, " "), s3Port, s3Bucket, s3KeyID, s3Secret)
}

// setUpMinIO leaves its erasure coding and its syncs at their defaults.
func setUpMinIO(s *objectStore) error {
	drives := ofEachNode(func(n node) string { return "http://" + n.endpoint() + n.disk() + "/minio" })
	err := s.launch(func(n node) string {
		return fmt.Sprintf("MINIO_ROOT_USER=%s MINIO_ROOT_PASSWORD=%s MINIO_UPDATE=off MINIO_CALLHOME_ENABLE=off "+
			"MINIO_BROWSER=off minio server --address %s %s", s3KeyID, s3Secret, n.endpoint(),
			strings.Join(drives, " "))
	})
	if err != nil {
		return err
	}
	c := newS3Client()
	defer c.close()
	return patiently(c.createBucket)
}

const seaweedIdentities = `{"identities": [{"name": "bench", "actions": ["Admin", "Read", "Write", "List"],
	"credentials": [{"accessKey": "` + s3KeyID + `", "secretKey": "` + s3Secret + `"}]}]}`

// setUpSeaweedFS runs a volume server, a filer and a gateway on each node. Only the first has a master, which stores
// nothing about objects; electing one of three would be slow.
func setUpSeaweedFS(s *objectStore) error {
	const config, program = work + "/nodes/seaweedfs.json", work + "/nodes/weed"
	installed, err := exec.LookPath("weed")
	if err := cmp.Or(err, os.WriteFile(config, []byte(seaweedIdentities), 0o600),
		os.WriteFile(program, nil, 0o700)); err != nil {
		return err
	}
	master := node(0).address() + ":9333"
	line := func(n node) string {
		// It makes sockets in /tmp, so each node gets its own. That may hide where the program is installed.
		return fmt.Sprintf(`unshare --mount sh -c 'mount --bind %s %s && mount -t tmpfs tmpfs /tmp && `+
			`cd && exec %[2]s "$@"' weed server -ip=%s -dir=%s -master.peers=%s -master=%t `+
			"-master.telemetry=false -master.defaultReplication=002 "+
			"-master.volumeSizeLimitMB=1024 -volume.max=100 -volume.port=%d -filer -filer.port=%d "+
			"-s3 -s3.port=%d -s3.port.iceberg=0 -s3.config=%s",
			installed, program, n.address(), n.disk(), master, n == 0, 8080+n, 8888+n, s3Port, config)
	}
	err = onEachNode(func(n node) error { // a new filer exits if it finds another that does not answer yet
		if err := s.launchOn(n, line(n)); err != nil {
			return err
		}
		return patiently(func() error { return sh(": </dev/tcp/%s/%d", n.address(), s3Port) })
	})
	if err != nil {
		return err
	}
	c := newS3Client()
	defer c.close()
	if err := patiently(c.createBucket); err != nil {
		return err
	}
	return sh(`echo 'fs.configure -locationPrefix=/buckets/%s/ -replication=002 -fsync -apply' |
		%stimeout 60 weed shell -master=%s -filer=%s:8888 | grep '"fsync": *true'`,
		s3Bucket, node(0).in(), master, node(0).address())
}

// setUpSyncedSeaweedFS makes SeaweedFS durable from outside: its files inherit the attribute for synchronous writes.
func setUpSyncedSeaweedFS(s *objectStore) error {
	if err := sh("chattr +S %s", strings.Join(ofEachNode(node.disk), " ")); err != nil {
		return err
	}
	return setUpSeaweedFS(s)
}

// garageConfig turns compression off, which could only cost time with random data.
const garageConfig = `metadata_dir = "%[1]s/meta"
data_dir = "%[1]s/data"
replication_factor = 3
consistency_mode = "consistent"
metadata_fsync = true
data_fsync = true
compression_level = "none"
rpc_bind_addr = "%[2]s:3901"
rpc_public_addr = "%[2]s:3901"
rpc_secret = "` + s3Secret + `"

[s3_api]
s3_region = "` + s3Region + `"
api_bind_addr = "%[3]s"
`

func setUpGarage(s *objectStore) error {
	config := func(n node) string { return n.home() + "/garage.toml" }
	garage := func(n node) string { return "RUST_LOG=warn garage -c " + config(n) } // or it logs each request
	err := onEachNode(func(n node) error {
		return os.WriteFile(config(n), fmt.Appendf(nil, garageConfig, n.disk(), n.address(), n.endpoint()), 0o600)
	})
	if err := cmp.Or(err, s.launch(func(n node) string { return garage(n) + " server" })); err != nil {
		return err
	}
	err = onEachNode(func(n node) error {
		return eventually(`id=$(%s node id -q) && { [ %d = 0 ] || %s node connect $id; } &&
			%[3]s layout assign -z zone%[2]d -c 8G ${id%%@*}`, garage(n), n, garage(0))
	})
	if err != nil {
		return err
	}
	for _, command := range []string{"layout apply --version 1", "bucket create " + s3Bucket,
		"key import --yes " + s3KeyID + " " + s3Secret,
		"bucket allow --read --write --key " + s3KeyID + " " + s3Bucket} {
		if err := eventually("%s %s", garage(0), command); err != nil {
			return err
		}
	}
	return nil
}
