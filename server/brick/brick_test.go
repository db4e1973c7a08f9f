package brick

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/volfile/volgen"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == confinedWord {
		tryConfined(os.Args[2])
		return
	}
	goleak.VerifyTestMain(m)
}

const volumeID = "3bc3bed0-d02d-4ad2-a877-13068e2904ac"

// newConfig makes a brick's directory and volfile. options are those of volume set.
func newConfig(t *testing.T, options map[string]string) Config {
	t.Helper()
	tier.Root(t)
	dir, err := os.MkdirTemp("", "brick") // t.TempDir is too long for a socket's name
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	path := filepath.Join(dir, "b")
	if err := os.Mkdir(path, 0o755); err != nil {
		t.Fatal(err)
	}
	id := []byte{0x3b, 0xc3, 0xbe, 0xd0, 0xd0, 0x2d, 0x4a, 0xd2, 0xa8, 0x77, 0x13, 0x06, 0x8e, 0x29, 0x04, 0xac}
	if err := unix.Setxattr(path, "trusted.glusterfs.volume-id", id, 0); err != nil {
		t.Skipf("no trusted.* attributes in %s: %v", dir, err)
	}
	v := &volgen.Volume{Name: "v", Level: feature.Oldest, ID: volumeID, Replica: 3, Arbiter: 1, Options: options,
		Bricks: []volgen.Brick{{ID: "v-client-0", Path: path}, {ID: "v-client-1", Path: path},
			{ID: "v-client-2", Path: path}}}
	cfg := Config{VolfilePath: filepath.Join(dir, "volfile"), Volume: "v", VolumeID: volumeID, Path: path,
		Listen: "127.0.0.1", Socket: filepath.Join(dir, "socket"), Log: slog.New(slog.DiscardHandler),
		Level: new(slog.LevelVar)}
	writeVolfile(t, cfg, volgen.BrickGraph(v, 2))
	return cfg
}

func writeVolfile(t *testing.T, cfg Config, g *volfile.Graph) {
	t.Helper()
	if err := os.WriteFile(cfg.VolfilePath, []byte(g.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

// run runs the brick until the test ends, and returns when it serves.
func run(t *testing.T, cfg Config) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, cfg) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Run = %v", err)
		}
		if _, err := os.Stat(cfg.Socket); err == nil {
			t.Error("the admin socket is left behind")
		}
	})
	await(t, cfg, func(s *mgmt.BrickStatus) bool { return s.Serving })
}

// await asks the brick for its status until good accepts it.
func await(t *testing.T, cfg Config, good func(*mgmt.BrickStatus) bool) *mgmt.BrickStatus {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		c, err := mgmt.Dial(t.Context(), cfg.Socket)
		if err != nil {
			continue
		}
		s, err := mgmt.AskStatus.Call(t.Context(), c, nil)
		c.Close()
		if err == nil && good(s) {
			return s
		}
	}
	t.Fatal("the brick never said what was expected")
	return nil
}

func TestServes(t *testing.T) {
	cfg := newConfig(t, map[string]string{"diagnostics.brick-log-level": "WARNING"})
	run(t, cfg)
	s := await(t, cfg, func(*mgmt.BrickStatus) bool { return true })
	if s.PID != os.Getpid() || s.Path != cfg.Path || s.VolumeID != volumeID || s.Port == 0 {
		t.Errorf("status = %+v", s)
	}
	if cfg.Level.Level() != slog.LevelWarn {
		t.Errorf("log level = %v, want WARN", cfg.Level.Level())
	}
}

func TestCannotStart(t *testing.T) {
	for _, c := range []struct {
		name    string
		breakIt func(t *testing.T, cfg *Config)
		want    string
	}{
		{"another volume's", func(t *testing.T, cfg *Config) {
			if err := unix.Setxattr(cfg.Path, "trusted.glusterfs.volume-id", make([]byte, 16), 0); err != nil {
				t.Fatal(err)
			}
		}, "volume"},
		{"missing", func(t *testing.T, cfg *Config) { os.Remove(cfg.Path) }, "no such file"},
		{"port taken", func(t *testing.T, cfg *Config) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { l.Close() })
			cfg.Port = l.Addr().(*net.TCPAddr).Port
		}, "address already in use"},
		{"no daemon", func(t *testing.T, cfg *Config) { cfg.VolfilePath, cfg.Daemon = "", cfg.Socket },
			"cannot fetch the volfile"},
		{"no server on top", func(t *testing.T, cfg *Config) {
			writeVolfile(t, *cfg, &volfile.Graph{Nodes: []*volfile.Node{{Name: "p", Type: "storage/posix"}}})
		}, "expected protocol/server"},
		{"unknown translator", func(t *testing.T, cfg *Config) {
			writeVolfile(t, *cfg, &volfile.Graph{Nodes: []*volfile.Node{{Name: "p", Type: "storage/bd"},
				{Name: "s", Type: "protocol/server", Subvolumes: []string{"p"},
					Options: []volfile.Option{{Key: feature.Option, Value: feature.Oldest.String()}}}}})
		}, "storage/bd"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := newConfig(t, nil)
			c.breakIt(t, &cfg)
			if err := Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("Run = %v, want ...%s...", err, c.want)
			}
		})
	}
}

// A brick exits when its disk fails the health check, and does not start again until the disk passes. It has lost
// what was not synced, as in a power failure.
func TestFailedDisk(t *testing.T) {
	cfg := newConfig(t, map[string]string{"storage.health-check-interval": "1"})
	cfg.ServedFile = filepath.Join(t.TempDir(), "b.age")
	ended := make(chan error, 1)
	go func() { ended <- Run(t.Context(), cfg) }()
	await(t, cfg, func(s *mgmt.BrickStatus) bool { return s.Serving })
	file := filepath.Join(cfg.Path, ".glusterfs", "health_check")
	for os.Mkdir(file, 0o755) != nil { // a check may create the file again
		os.Remove(file)
	}
	for _, err := range []error{<-ended, Run(t.Context(), cfg)} {
		if !errors.Is(err, unix.EISDIR) {
			t.Errorf("Run = %v, want the error of the health check", err)
		}
	}
	if _, err := os.Stat(filepath.Join(cfg.Path, ".glusterfs", servesFile)); err != nil {
		t.Errorf("the brick has recorded a clean shutdown on a failed disk: %v", err)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	run(t, cfg)
	if _, err := os.Stat(filepath.Join(cfg.Path, ".glusterfs", crashFile)); err != nil {
		t.Errorf("clients are told of no crash: %v", err)
	}
}
