package hooks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/systemd"
	"github.com/gofs/gofs/protocol/mgmt"
)

// skipped has the patterns of names that are never run: the leftovers of package managers, and those of GlusterFS's own
// scripts that work on parts of GlusterFS which gofs replaces. docs/manual/gluster-scripts.md gives the reason for
// each.
const skipped = `*.rpmsave *.rpmnew *.dpkg-* S10selinux-label-brick.sh S10selinux-del-fcontext.sh
	S13create-subdir-mounts.sh S28*Quota-*root-xattr-heal.sh S32gluster_enable_shared_storage.sh
	S56glusterd-geo-rep-create-post.sh S57glusterfind-delete-post*`

// maxOutput is how many bytes of a script's output are logged.
const maxOutput = 16 << 10

// find returns the enabled scripts in dir/1 and dir/*/1, sorted by name. The latter are for links to glusterd's
// directory. Of several with one name only the first counts, even if it is not executable.
func find(dir, command string, ph phase) (scripts []string) {
	if !filepath.IsLocal(command) {
		return nil
	}
	roots := []string{dir}
	links, _ := os.ReadDir(dir)
	for _, l := range links {
		roots = append(roots, filepath.Join(dir, l.Name()))
	}
	paths := map[string]string{}
	for _, root := range slices.Backward(roots) {
		in := filepath.Join(root, "1", command, string(ph))
		entries, _ := os.ReadDir(in)
		for _, e := range entries {
			paths[e.Name()] = filepath.Join(in, e.Name())
		}
	}
	for _, name := range slices.Sorted(maps.Keys(paths)) {
		matches := func(pattern string) bool { ok, _ := filepath.Match(pattern, name); return ok }
		if name[0] != 'S' || slices.ContainsFunc(strings.Fields(skipped), matches) {
			continue
		}
		if st, err := os.Stat(paths[name]); err == nil && st.Mode().IsRegular() && st.Mode()&0o111 != 0 {
			scripts = append(scripts, paths[name])
		}
	}
	return scripts
}

// checkTrusted returns an error if anyone but root and the daemon's user could change what an absolute path leads to.
// It goes from the root down and through every link, so nobody else can replace a part that has been checked.
func checkTrusted(path string) error {
	dir, _ := filepath.Split(strings.TrimRight(path, "/")) // filepath.Dir would get "link/.." wrong
	if dir != "" {
		if err := checkTrusted(dir); err != nil {
			return err
		}
		path = strings.TrimRight(path, "/")
	}
	st, err := os.Lstat(path)
	if err != nil {
		return err
	}
	switch owner := int(st.Sys().(*syscall.Stat_t).Uid); {
	case owner != 0 && owner != os.Geteuid():
		return fmt.Errorf("%s belongs to user %d; chown it to root", path, owner)
	case st.Mode()&fs.ModeSymlink != 0:
		target, err := os.Readlink(path)
		if _, loops := os.Stat(path); err != nil || loops != nil {
			return errors.Join(err, loops)
		}
		if !filepath.IsAbs(target) {
			target = dir + target
		}
		return checkTrusted(target)
	case st.IsDir() && st.Mode()&fs.ModeSticky != 0: // others can add only entries of their own
	case st.Mode()&0o022 != 0:
		return fmt.Errorf("%s is writable by others than root; run chmod go-w on it", path)
	}
	return nil
}

// runBatch runs the scripts in turn, each for at most limit, and logs the outcomes.
func (r *Runner) runBatch(ctx context.Context, b batch, limit time.Duration) {
	workDir, err := os.MkdirTemp(r.runDir, "hook")
	if err == nil {
		defer os.RemoveAll(workDir)
		err = writeWorkDir(workDir, r.pool.Self(), b.definition)
	}
	if err != nil {
		r.log.Error("cannot run hook scripts", "scripts", b.scripts, "volume", b.volume, "error", err)
		return
	}
	env := []string{"PATH=" + os.Getenv("PATH"), "GLUSTERD_WORKDIR=" + workDir,
		"GOFS_SOCK=" + filepath.Join(r.runDir, mgmt.SocketName)}
	for _, script := range b.scripts {
		output, err := runScript(ctx, script, b.arguments(workDir), env, workDir, limit)
		if err != nil {
			r.log.Warn("a hook script failed", "script", script, "volume", b.volume, "error", err, "output", output)
		} else {
			r.log.Info("ran a hook script", "script", script, "volume", b.volume, "output", output)
		}
	}
}

// runScript runs a trusted script and returns the beginning of its output. That goes to a file in tempDir, because a
// script may leave processes behind, which would keep a pipe open.
func runScript(ctx context.Context, path string, args, env []string, tempDir string,
	limit time.Duration) (output string, err error) {

	if err := checkTrusted(path); err != nil {
		return "", fmt.Errorf("refusing to run it: %w", err)
	}
	out, err := os.CreateTemp(tempDir, "output")
	if err != nil {
		return "", err
	}
	defer out.Close()
	// timeout(1) kills the whole process group, even if the daemon has died in the meantime.
	words := append([]string{"timeout", "-s", "KILL", fmt.Sprint(limit.Seconds()), path}, args...)
	if os.Geteuid() == 0 && systemd.Present() {
		words = asService(words, env, out.Name())
	}
	var complaints strings.Builder
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = "/", env, out, out
	if words[0] != "timeout" {
		cmd.Stderr = &complaints // systemd opens the file anew, so these would overwrite the script's output
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	began := time.Now()
	if err = cmd.Run(); err != nil && time.Since(began) >= limit {
		err = fmt.Errorf("it was killed after %v", limit)
	}
	text, _ := io.ReadAll(io.NewSectionReader(out, 0, maxOutput))
	return strings.TrimSpace(string(text) + complaints.String()), err
}

// asService returns a command line that runs words as a transient service and waits for it. A child of the daemon
// would inherit the restrictions of gofsd.service, under which it can neither mount nor change its user.
func asService(words, env []string, output string) []string {
	out := []string{"systemd-run", "--quiet", "--collect", "--description=gofs hook script", "--service-type=oneshot",
		"--property=KillMode=process", "--property=StandardOutput=file:" + output}
	for _, e := range env {
		out = append(out, "--setenv="+e)
	}
	for _, w := range words {
		out = append(out, strings.ReplaceAll(w, "$", "$$")) // systemd expands variables
	}
	return out
}
