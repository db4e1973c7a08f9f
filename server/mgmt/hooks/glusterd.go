package hooks

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gofs/gofs/server/mgmt/store"
)

// This file has what scripts expect from glusterd: their arguments, and its working directory.

func (b *batch) arguments(workDir string) []string {
	args := append([]string{"--volname=" + b.volume}, b.args...)
	dir := "--gd-workdir=" + workDir
	// ifStarted says whether so many volumes are started before the command, or after it.
	ifStarted := func(before, after int) string {
		if b.phase == pre && b.started == before || b.phase == post && b.started == after {
			return "yes"
		}
		return "no"
	}
	switch b.command {
	case Start:
		return append(args, "--first="+ifStarted(0, 1), "--version=1", "--volume-op=start", dir)
	case Stop:
		return append(args, "--last="+ifStarted(1, 0))
	case Reset, AddBrick:
		return append(args, "--version=1", "--volume-op="+b.command, dir)
	case address:
		return b.args
	case set:
		return append(args, dir)
	}
	return args
}

// writeWorkDir fills dir with the files in which scripts look up this node's UUID, and a volume's status, options and
// bricks. v may be nil.
func writeWorkDir(dir, node string, v *store.Volume) error {
	files := map[string]string{"glusterd.info": "UUID=" + node + "\n"}
	if v != nil {
		status := slices.Index([]store.Status{store.Created, store.Started, store.Stopped}, v.Status)
		info := fmt.Appendf(nil, "count=%d\nstatus=%d\nreplica_count=%d\nvolume-id=%s\n", len(v.Bricks), status,
			v.Copies(), v.ID)
		for _, o := range v.Options {
			info = fmt.Appendf(info, "%s=%s\n", o.Key, strings.ReplaceAll(o.Value, "\n", " "))
		}
		for i, b := range v.Bricks {
			name := strings.ReplaceAll(b.Name(), "/", "-")
			name = name[max(0, len(name)-255):] // gofs allows paths that are too long for a file name
			info = fmt.Appendf(info, "brick-%d=%s\n", i, name)
			files["vols/"+v.Name+"/bricks/"+name] = fmt.Sprintf("uuid=%s\nhostname=%s\npath=%s\nbrick-id=%s\n",
				b.Node, b.Host, b.Path, b.ID)
		}
		files["vols/"+v.Name+"/info"] = string(info)
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			return err
		}
	}
	return nil
}
