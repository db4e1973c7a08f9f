// Package glusterd reads and controls the GlusterFS installation on this machine: its state files, its processes and
// their statedumps. It knows nothing of gofs's pools.
package glusterd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gofs/gofs/xlators/fop"
)

// A Dir is glusterd's working directory.
type Dir string

// DefaultDir is where all distributions have it.
const DefaultDir Dir = "/var/lib/glusterd"

// Path returns the path of a file in the directory.
func (d Dir) Path(names ...string) string { return filepath.Join(string(d), filepath.Join(names...)) }

// State is the configuration of a pool as one node has it.
type State struct {
	UUID    string
	Peers   map[string]Peer // by UUID, without the node itself
	Options Fields          // of the whole pool
	Volumes map[string]*Volume
}

// A Peer is another node.
type Peer struct {
	Hosts  []string // at least one
	Member bool     // it is a "Peer in Cluster"
}

// A Volume is the content of vols/NAME.
type Volume struct {
	Header  Fields // the lines of the info file that are neither options nor bricks
	Options Fields
	Bricks  []Brick
	// Rebalancing says that this node has begun a rebalance, and has not recorded its end.
	Rebalancing bool
}

// The values of the fields "type" and "status" in a Volume's header.
const (
	Distribute, Replicate, Disperse = 0, 2, 4
	Created, Started, Stopped       = 0, 1, 2
)

// A Brick is the content of a file in vols/NAME/bricks.
type Brick struct {
	Node, Host, Path, ID string
	Leaving              bool // remove-brick has been started, and neither committed nor stopped
}

// Fields are the KEY=VALUE lines of a state file.
type Fields map[string]string

// Int returns a number, or 0 if the field is missing.
func (f Fields) Int(key string) int {
	n, _ := strconv.Atoi(f[key])
	return n
}

// maxFile is far more than the info file of a volume with thousands of bricks needs.
const maxFile = 4 << 20

func parseFields(text string) (Fields, error) {
	if len(text) > maxFile {
		return nil, errors.New("it is too large")
	}
	f := Fields{}
	for i, line := range slices.Collect(strings.Lines(text)) {
		line, whole := strings.CutSuffix(line, "\n")
		if key, value, ok := strings.Cut(line, "="); ok && whole && !strings.Contains(line, "\x00") {
			f[key] = value
		} else if line != "" {
			return nil, fmt.Errorf("line %d is not a complete KEY=VALUE", i+1)
		}
	}
	return f, nil
}

func damaged(file, why string, a ...any) error {
	return fmt.Errorf("%s is damaged: %s. Restore it from a backup or from another node", file, fmt.Sprintf(why, a...))
}

// readFields reads a file, in which the named fields must be UUIDs.
func readFields(file string, uuids ...string) (Fields, error) {
	in, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	text, err := io.ReadAll(io.LimitReader(in, maxFile+1))
	if err != nil {
		return nil, err
	}
	f, err := parseFields(string(text))
	if err != nil {
		return nil, damaged(file, "%v", err)
	}
	for _, key := range uuids {
		if _, err := fop.ParseGFID(f[key]); err != nil {
			return nil, damaged(file, "it has no valid %s", key)
		}
	}
	return f, nil
}

// Read reads the state, whether or not the directory is fenced. An error names the file.
func (d Dir) Read() (*State, error) {
	info, err := readFields(d.Path("glusterd.info"), "UUID")
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("this is not a GlusterFS server: %w", err)
	} else if err != nil {
		return nil, err
	}
	s := &State{UUID: info["UUID"], Volumes: map[string]*Volume{}}
	if s.Options, err = readFields(d.Path("options")); err != nil {
		return nil, err
	}
	delete(s.Options, "global-option-version")
	if s.Peers, err = d.readPeers(); err != nil {
		return nil, err
	}
	volumes, err := os.ReadDir(d.volumes())
	for _, e := range volumes {
		if err == nil && e.IsDir() {
			s.Volumes[e.Name()], err = readVolume(filepath.Join(d.volumes(), e.Name()))
		}
	}
	return s, err
}

func (d Dir) readPeers() (map[string]Peer, error) {
	files, err := os.ReadDir(d.Path("peers"))
	peers := map[string]Peer{}
	for _, e := range files {
		file := d.Path("peers", e.Name())
		if strings.HasSuffix(file, ".tmp") {
			continue
		}
		f, err := readFields(file, "uuid")
		if err != nil {
			return nil, err
		}
		p := Peer{Member: f["state"] == "3"}
		for i := 1; f[fmt.Sprint("hostname", i)] != ""; i++ {
			p.Hosts = append(p.Hosts, f[fmt.Sprint("hostname", i)])
		}
		if p.Hosts == nil || strings.HasPrefix(p.Hosts[0], "-") {
			return nil, damaged(file, "it has no valid hostname1")
		}
		peers[f["uuid"]] = p
	}
	return peers, err
}

func readVolume(dir string) (*Volume, error) {
	file := filepath.Join(dir, "info")
	info, err := readFields(file, "volume-id")
	if err != nil {
		return nil, err
	}
	for _, key := range []string{"type", "count", "status", "replica_count", "disperse_count", "redundancy_count"} {
		if _, err := strconv.ParseUint(info[key], 10, 16); err != nil {
			return nil, damaged(file, "it has no valid %s", key)
		}
	}
	v := &Volume{Header: Fields{}, Options: Fields{}}
	for i := 0; info[fmt.Sprint("brick-", i)] != ""; i++ {
		b, err := readBrick(filepath.Join(dir, "bricks", filepath.Base(info[fmt.Sprint("brick-", i)])))
		if err != nil {
			return nil, err
		}
		v.Bricks = append(v.Bricks, b)
	}
	for key, value := range info {
		if strings.Contains(key, ".") {
			v.Options[key] = value
		} else if !strings.HasPrefix(key, "brick-") {
			v.Header[key] = value
		}
	}
	if n := len(v.Bricks); n == 0 || n != info.Int("count") || n%v.Width() != 0 || info.Int("status") > Stopped {
		return nil, damaged(file, "its counts and status do not fit the %d bricks that it lists", n)
	}
	progress, err := readFields(filepath.Join(dir, "node_state.info"))
	v.Rebalancing = progress["status"] == "1" || progress["status"] == "5" // moving files; fixing layouts
	return v, err
}

// Width returns the number of bricks in each replicated or dispersed set, and otherwise 1.
func (v *Volume) Width() int {
	return max(1, v.Header.Int("replica_count"), v.Header.Int("disperse_count"))
}

func readBrick(file string) (Brick, error) {
	f, err := readFields(file, "uuid")
	b := Brick{Node: f["uuid"], Host: f["hostname"], Path: filepath.Clean(f["path"]), ID: f["brick-id"],
		Leaving: f.Int("decommissioned") != 0}
	if err == nil && (b.Host == "" || b.ID == "" || !filepath.IsAbs(b.Path)) {
		err = damaged(file, "it needs a hostname, a path and a brick-id")
	}
	return b, err
}

// Snapshots returns the names of the LVM snapshots.
func (d Dir) Snapshots() (names []string) {
	files, _ := filepath.Glob(d.Path("snaps", "*", "info"))
	for _, file := range files {
		names = append(names, filepath.Base(filepath.Dir(file)))
	}
	return names
}

// OwnHooks returns the paths of the enabled hook scripts that did not come with GlusterFS.
func (d Dir) OwnHooks() []string {
	stock := strings.Fields(`S10selinux-label-brick.sh S10selinux-del-fcontext.sh S13create-subdir-mounts.sh
		S28Quota-enable-root-xattr-heal.sh S29CTDBsetup.sh S29CTDB-teardown.sh S30samba-set.sh S30samba-start.sh
		S30samba-stop.sh S31ganesha-start.sh S32gluster_enable_shared_storage.sh S56glusterd-geo-rep-create-post.sh
		S57glusterfind-delete-post`)
	files, _ := filepath.Glob(d.Path("hooks", "1", "*", "*", "S*"))
	return slices.DeleteFunc(files, func(file string) bool { return slices.Contains(stock, filepath.Base(file)) })
}
