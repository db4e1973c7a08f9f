package pool

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	library "github.com/gofs/gofs/client/gofs"
)

// Client 2 of the promise test uses the Go library. It runs on the machine of client 0, and so shares its faults.
const libraryClient, libraryHost = 2, 0

// machineOf returns the index in trial.clients of the machine on which a client runs.
func machineOf(client int) int {
	switch client {
	case libraryClient:
		return libraryHost
	case nfsClient:
		return nfsHost
	case glusterClient:
		return glusterHost
	}
	if isS3Client(client) {
		return s3Host
	}
	return client
}

func (t *trial) logOf(client int) string {
	switch client {
	case libraryClient:
		return t.clients[libraryHost].Path("log/library.log")
	case nfsClient, glusterClient: // they must lose nothing without an error
		return os.DevNull
	}
	return t.clients[client].Path("log/mount.log")
}

type librarySettings struct {
	URL, Credential, Log string
	WriteBack            bool
}

// libraryOn returns programs.Library for a machine.
func (t *trial) libraryOn(machine int) *librarySettings {
	if machine != libraryHost {
		return nil
	}
	u := library.URL{Servers: []string{t.nodes[0].Addr, t.nodes[1].Addr, t.nodes[2].Addr}, Volume: "vol"}
	return &librarySettings{u.String(), t.clients[machine].Path("credential"), t.logOf(libraryClient),
		t.plan.has("write-back")}
}

// dial connects the library. It returns nil if the test ends first.
func (p *programs) dial() (v *library.Volume) {
	log, err := os.OpenFile(p.Library.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		panic(err)
	}
	opts := &library.Options{Credential: p.Library.Credential, WriteBack: p.Library.WriteBack,
		Log: slog.New(slog.NewTextHandler(log, nil))}
	for range p.numbers(time.Second) { // as trial.mountOn does
		if v, err = library.Dial(context.Background(), p.Library.URL, opts); err == nil {
			break
		}
		fmt.Println(err)
	}
	return v
}

// useLibrary runs the programs for promises 1 to 4 as the libraryClient.
func (p programs) useLibrary() {
	v := p.dial()
	p.Client, p.Mount, p.FullSync, p.files = libraryClient, "", true, libraryFiles{v}
	var all sync.WaitGroup
	for _, program := range []func(){p.writeSynced, p.writeUnsynced, p.appendToLog, p.moveDirectories} {
		all.Go(program)
	}
	for _, c := range counters() {
		all.Go(func() { p.count(c) })
	}
	all.Wait()
	v.Sync() // the last episode may have left a loss to report
	p.step("disconnect", "", new(0), func(string) error { return v.Close() })
}

// napTime is long enough for a client with an idle-timeout of 1 s to close its connections.
const napTime = 6 * time.Second

// nap has another client of the library read what the mount has written while it was idle. The files are in the root,
// and so on all sets.
func (p *programs) nap() {
	v := p.dial()
	defer v.Close()
	for n := range p.numbers(napTime) {
		p.step("nap", "/nap", &n, func(path string) (err error) {
			for i := 0; i < 4 && err == nil; i++ {
				name := fmt.Sprint("/nap", i)
				err = withFile(p.Mount+name, os.O_CREATE|os.O_WRONLY, func(f *os.File) error {
					return errors.Join(writeAt(f, numberText(n), 0), f.Sync())
				})
				var got []byte
				if err == nil {
					got, err = v.ReadFile(name)
				}
				if err == nil && !bytes.Equal(got, numberText(n)) {
					err = wrongBytes{fmt.Errorf("after a nap, %s has %q", name, got)}
				}
			}
			return err
		})
	}
}

// expectNaps makes sure that the napping client closes connections, if there are several sets.
func (t *trial) expectNaps() {
	if t.plan.has("naps") && len(t.bricks()) > 1 && !t.await(func() bool {
		bricks := strings.Split(t.nodes[0].Must("volume", "status", "vol", "clients"), "Brick : ")[1:]
		from := t.clients[libraryHost].Addr + ":"
		return strings.Count(bricks[len(bricks)-1], from) < strings.Count(bricks[0], from)
	}) {
		t.T.Fatal("no idle connection is closed")
	}
}

// files is how a program reaches the volume.
type files interface {
	Stat(path string) (fs.FileInfo, error)
	WriteFile(path string, data []byte, perm fs.FileMode) error
	Chtimes(path string, atime, mtime time.Time) error
	Rename(from, to string) error
	Link(from, to string) error
	Remove(path string) error
	open(path string, flags int) (file, error)
	syncFS(dir file) error
	lock(c counter, f file, take bool) error
}

type file interface {
	io.ReaderAt
	io.WriterAt
	io.StringWriter
	io.Closer
	Sync() error
}

type mountFiles struct{}

func (mountFiles) Stat(path string) (fs.FileInfo, error)     { return os.Stat(path) }
func (mountFiles) Link(from, to string) error                { return os.Link(from, to) }
func (mountFiles) Remove(path string) error                  { return os.Remove(path) }
func (mountFiles) Chtimes(path string, a, m time.Time) error { return os.Chtimes(path, a, m) }
func (mountFiles) open(path string, flags int) (file, error) { return os.OpenFile(path, flags, 0o644) }
func (mountFiles) syncFS(dir file) error                     { return unix.Syncfs(int(dir.(*os.File).Fd())) }
func (mountFiles) lock(c counter, f file, take bool) error   { return c.lock(f.(*os.File), take) }

// Rename is not os.Rename, whose lookup would spoil the timing of moveDirectories.
func (mountFiles) Rename(from, to string) (err error) {
	for err = unix.EINTR; err == unix.EINTR; {
		err = unix.Rename(from, to)
	}
	return os.NewSyscallError("rename", err)
}

func (mountFiles) WriteFile(path string, data []byte, perm fs.FileMode) error {
	return os.WriteFile(path, data, perm)
}

type libraryFiles struct{ *library.Volume }

func (v libraryFiles) open(path string, flags int) (file, error) {
	return v.OpenFile(path, flags, 0o644)
}
func (v libraryFiles) syncFS(file) error { return v.Sync() }

func (libraryFiles) lock(c counter, f file, take bool) error {
	l := library.Lock{Flock: c.kind == "flock"}
	if take {
		return f.(*library.File).Lock(l)
	}
	return f.(*library.File).Unlock(l)
}
