package main

import (
	"fmt"
	"path/filepath"
)

// What all systems of the S3 comparison have in common. The key has the form that Garage demands.
const (
	s3Nodes  = 3
	s3Port   = 9000
	s3Bucket = "bench"
	s3Region = "us-east-1"
	s3KeyID  = "GK0123456789abcdef01234567"
	s3Secret = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
)

// A node is a server with a network namespace and a disk of its own, so that no system can take another node's disk
// for a local one. A bridge joins the nodes and this program, and has no route to anywhere else.
type node int

func (n node) address() string  { return fmt.Sprintf("10.97.0.%d", n+1) }
func (n node) endpoint() string { return fmt.Sprintf("%s:%d", n.address(), s3Port) }
func (n node) disk() string     { return fmt.Sprintf("%s/b%d", work, n) }

// home is for the node's configuration and sockets. It is in memory.
func (n node) home() string { return fmt.Sprintf("%s/nodes/%d", work, n) }

// in returns how a command begins that runs on the node.
func (n node) in() string {
	return fmt.Sprintf("nsenter --net=/run/netns/node%d env HOME=%s ", n, n.home())
}

// onEachNode calls f for one node after the other, until it fails.
func onEachNode(f func(node) error) error {
	for n := range node(s3Nodes) {
		if err := f(n); err != nil {
			return err
		}
	}
	return nil
}

// ofEachNode returns what f says about each node.
func ofEachNode(f func(node) string) (all []string) {
	for n := range node(s3Nodes) {
		all = append(all, f(n))
	}
	return all
}

// connectNodes makes the nodes' network.
func connectNodes() error {
	if err := sh("ip link add nodes up type bridge && ip addr add 10.97.0.254/24 dev nodes"); err != nil {
		return err
	}
	return onEachNode(func(n node) error {
		return sh(`set -e
ip netns add node%[1]d
ip link add node%[1]d mtu 9000 type veth peer name eth0 mtu 9000 netns node%[1]d
ip link set node%[1]d master nodes up
ip -n node%[1]d addr add %[2]s/24 dev eth0
ip -n node%[1]d link set eth0 up
ip -n node%[1]d link set lo up`, n, n.address())
	})
}

// An objectStore is a system that serves s3Bucket on all nodes. Its workloads use no directory.
type objectStore struct {
	bare
	label    string
	programs []string // the first is the one to start
	setUp    func(*objectStore) error
	servers  []*server
}

const s3Systems = "gofs,minio,seaweedfs,garage"

func newObjectStore(name, bin string) (*objectStore, error) {
	switch name {
	case "gofs":
		return &objectStore{label: name, programs: []string{bin, bin + "-s3"}, setUp: setUpGofs}, nil
	case "minio":
		return &objectStore{label: name, programs: []string{"minio"}, setUp: setUpMinIO}, nil
	case "seaweedfs":
		return &objectStore{label: name, programs: []string{"weed"}, setUp: setUpSeaweedFS}, nil
	case "seaweedfs-sync":
		return &objectStore{label: name, programs: []string{"weed"}, setUp: setUpSyncedSeaweedFS}, nil
	case "garage":
		return &objectStore{label: name, programs: []string{"garage"}, setUp: setUpGarage}, nil
	}
	return nil, fmt.Errorf("%s is not part of the S3 comparison, which has %s", name, s3Systems)
}

func (s *objectStore) name() string { return s.label }

func (s *objectStore) commands() (names []string) {
	for _, program := range s.programs {
		names = append(names, filepath.Base(program))
	}
	return names
}

// start returns when each node has taken an upload.
func (s *objectStore) start(d *disks) error {
	s.d = d
	if err := onEachNode(func(n node) error { return sh("rm -rf %[1]s; mkdir -p %[1]s", n.home()) }); err != nil {
		return err
	}
	if err := s.setUp(s); err != nil {
		return err
	}
	c := newS3Client()
	defer c.close()
	return onEachNode(func(n node) error {
		return patiently(func() error { return c.put(n, "ready"+n.address(), []byte("ready")) })
	})
}

// launch starts a server on each node, with the command that line returns.
func (s *objectStore) launch(line func(node) string) error {
	return onEachNode(func(n node) error { return s.launchOn(n, line(n)) })
}

func (s *objectStore) launchOn(n node, line string) error {
	started, err := startServer(fmt.Sprintf("%s%d.log", s.label, n), "bash", "-c", "exec "+n.in()+line)
	s.servers = append(s.servers, started)
	return err
}

func (s *objectStore) stop() {
	discard(s.commands(), s.servers...)
	s.servers = nil
}
