// Package mounter mounts volumes for the CSI driver, from a container of its own.
//
// If a mount's processes died with that container, the pods that use the volume would be cut off for good. So the
// mounter runs "gofs mount" as an administrator on the node would: in the node's mount namespace, from a program on the
// node's disk. The mount then moves itself from the container's cgroup to a systemd scope (client/mount/shutdown.go).
//
// On a node without systemd that last step is missing, which is why updates of the driver leave the mounter running.
// It may therefore be older than the driver: fields may be added to requests, but must never change their meaning.
package mounter

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/rest"
)

// What the driver asks. Each may be repeated.
var (
	// Mount returns when the mount serves.
	Mount = mgmt.Method[MountReq, mgmt.None]{Name: "mount", For: mgmt.Root}
	// MakeDirectory creates a directory in a volume.
	MakeDirectory = mgmt.Method[DirectoryReq, mgmt.None]{Name: "make directory", For: mgmt.Root}
	// RemoveDirectory removes it with all that it holds.
	RemoveDirectory = mgmt.Method[DirectoryReq, mgmt.None]{Name: "remove directory", For: mgmt.Root}
	// ArchiveDirectory puts "archived-" before its name.
	ArchiveDirectory = mgmt.Method[DirectoryReq, mgmt.None]{Name: "archive directory", For: mgmt.Root}
	// FindDirectory tells whether it exists.
	FindDirectory = mgmt.Method[DirectoryReq, bool]{Name: "find directory", For: mgmt.Root}
)

// MountReq asks for a mount.
type MountReq struct {
	Source  string   `json:"source"` // VOLUME or VOLUME/DIRECTORY
	Target  string   `json:"target"`
	Options []string `json:"options"`
}

// DirectoryReq names a directory of a volume.
type DirectoryReq struct {
	Volume string `json:"volume"`
	Name   string `json:"name"`
	GID    uint32 `json:"gid"` // of a new one, which its group may then change; 0: root's
}

// Config of a mounter.
type Config struct {
	Gofs    string   // the binary
	Servers []string // hosts
	Client  string   // this machine's name in gofs client list
	Dir     string   // for the program, the credential and logs; a directory of the node, at the same path here
	HostPID int      // a process in the node's mount namespace
	// Pool connects with the pool. It is needed only until this machine has its credential.
	Pool func() (*rest.Client, error)
}

type mounter struct {
	Config
	inviting sync.Mutex         // guards the making of the credential: a second one would end the first
	running  singleflight.Group // a request that comes again joins the first, whose driver has died or given up
}

// mountTime is how long gofs mount may take.
const mountTime = 90 * time.Second

// Routes returns a mounter's handlers, for mgmt.ServeAdmin. It fails if it cannot copy the program into cfg.Dir.
func Routes(cfg Config) (mgmt.Routes, error) {
	var err error
	if cfg.Gofs, err = install(cfg.Gofs, cfg.Dir); err != nil {
		return nil, fmt.Errorf("cannot install gofs in %s: %w", cfg.Dir, err)
	}
	m, routes := &mounter{Config: cfg}, mgmt.Routes{}
	Mount.Handle(routes, mgmt.Done(func(_ context.Context, q *MountReq) error {
		_, err, _ := m.running.Do(q.Target, func() (any, error) { return nil, m.mount(q, m.HostPID) })
		return err
	}))
	for method, change := range map[mgmt.Method[DirectoryReq, mgmt.None]]func(*os.Root, *DirectoryReq) error{
		MakeDirectory: makeDirectory, RemoveDirectory: removeDirectory, ArchiveDirectory: archiveDirectory} {

		method.Handle(routes, mgmt.Done(func(_ context.Context, q *DirectoryReq) error {
			_, err, _ := m.running.Do(fmt.Sprint(method.Name, *q), func() (any, error) {
				return nil, m.within(q.Volume, func(root *os.Root) error { return change(root, q) })
			})
			return err
		}))
	}
	FindDirectory.Handle(routes, m.findDirectory)
	return routes, nil
}

// mount runs gofs mount in the mount namespace of the process pid, with an invitation if this machine has no credential
// yet.
func (m *mounter) mount(q *MountReq, pid int) error {
	ctx, cancel := context.WithTimeout(context.Background(), mountTime)
	defer cancel()
	m.inviting.Lock()
	if _, err := os.Stat(m.credential()); err == nil {
		m.inviting.Unlock()
		return inMountNamespace(pid, func() error { return m.run(ctx, q) })
	}
	defer m.inviting.Unlock()
	token, err := m.invite(ctx)
	if err != nil {
		return fmt.Errorf("this machine has no credential and cannot get an invitation: %v", err)
	}
	return inMountNamespace(pid, func() error { return m.run(ctx, q, "invite="+token) })
}

func (m *mounter) credential() string { return filepath.Join(m.Dir, "client.json") }

func (m *mounter) invite(ctx context.Context) (token string, err error) {
	pool, err := m.Pool()
	if err != nil {
		return "", err
	}
	defer pool.Close()
	name := m.Client
	if len(name) > 64 { // Kubernetes allows longer ones than the pool
		name = fmt.Sprintf("%.47s-%.8x", name, sha256.Sum256([]byte(name)))
	}
	var invitation mgmt.Invitation
	err = pool.Do(ctx, http.MethodPost, "/v1/clients", &mgmt.InviteReq{Name: name}, &invitation)
	return invitation.Token, err
}

func (m *mounter) run(ctx context.Context, q *MountReq, more ...string) error {
	volume, _, _ := strings.Cut(q.Source, "/")
	options := slices.Concat([]string{"log-file=" + filepath.Join(m.Dir, "log", volume+".log"), "log-level=WARNING"},
		[]string{"nosuid", "nodev"}, q.Options, more, []string{"credential=" + m.credential(), "run-dir=" + m.Dir})
	cmd := exec.CommandContext(ctx, m.Gofs, "mount", "-o", strings.Join(options, ","),
		strings.Join(m.Servers, ",")+":/"+q.Source, q.Target)
	cmd.WaitDelay = 10 * time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("gofs mount: %v: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}

// within mounts a volume for as long as do takes. Pods may have left symbolic links there; an os.Root follows none out.
func (m *mounter) within(volume string, do func(*os.Root) error) error {
	dir, err := os.MkdirTemp("", "gofs-csi")
	if err != nil {
		return err
	}
	defer os.Remove(dir) // not RemoveAll: the volume may still be mounted
	// This mount belongs to the container, so that it cannot be left behind.
	q := &MountReq{Source: volume, Target: dir}
	if err := m.mount(q, os.Getpid()); err != nil {
		return err
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return do(root)
}

func makeDirectory(root *os.Root, q *DirectoryReq) error {
	if err := root.MkdirAll(q.Name, 0o755); err != nil {
		return err
	}
	if q.GID != 0 {
		if err := errors.Join(root.Chown(q.Name, 0, int(q.GID)), root.Chmod(q.Name, 0o775|fs.ModeSetgid)); err != nil {
			return err
		}
	}
	return syncTop(root)
}

func removeDirectory(root *os.Root, q *DirectoryReq) error {
	if err := root.RemoveAll(q.Name); err != nil {
		return err
	}
	return syncTop(root)
}

func archiveDirectory(root *os.Root, q *DirectoryReq) error {
	if err := root.Rename(q.Name, "archived-"+q.Name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return syncTop(root)
}

// syncTop makes a namespace operation durable before Kubernetes hears of it.
func syncTop(root *os.Root) error {
	top, err := root.Open(".")
	if err != nil {
		return err
	}
	defer top.Close()
	return top.Sync()
}

func (m *mounter) findDirectory(_ context.Context, q *DirectoryReq) (found bool, err error) {
	err = m.within(q.Volume, func(root *os.Root) error {
		info, err := root.Stat(q.Name)
		if found = err == nil && info.IsDir(); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return found, err
}
