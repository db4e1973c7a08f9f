package hooks

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// prepared returns a new directory in which a shell script has run.
func prepared(t *testing.T, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", "umask 022; chmod 755 .; "+script)
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return cmd.Dir
}

func TestFind(t *testing.T) {
	dir := prepared(t, `for f in S1 S3 S4 S13create-subdir-mounts.sh S28v-Quota-root-xattr-heal.sh; do
	install -D /dev/null glusterd/1/set/pre/$f
done
for f in S2 S3 S4; do install -D /dev/null hooks/1/set/pre/$f; done
chmod a-x hooks/1/set/pre/S4
ln -s ../glusterd hooks/a; ln -s ../glusterd hooks/b`) + "/hooks"
	want := []string{dir + "/a/1/set/pre/S1", dir + "/1/set/pre/S2", dir + "/1/set/pre/S3"}
	if got := find(dir, set, pre); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := find(dir, "../../glusterd/1/set", pre); got != nil {
		t.Errorf("a peer can run scripts from elsewhere: %q", got)
	}
}

func TestOnlyTrustedScriptsRun(t *testing.T) {
	const setup = "mkdir a b c; echo echo ran >c/s; chmod 755 c/s; ln -s $PWD/c b/l; ln -s ../b/l/../c/s a/S1; "
	changes := []string{"", "chmod g+w c/s", "chmod o+w,+t c/s", "chmod o+w a", "chmod o+w b", "chmod o+w c",
		"chmod g+w .", "ln -sfn l b/l"}
	if os.Geteuid() == 0 {
		changes = append(changes, "chown 1 c/s", "chown 1 b", "chmod 1777 a; chown -h 1 a/S1")
	}
	for _, change := range changes {
		dir := prepared(t, setup+change)
		out, err := runScript(t.Context(), dir+"/a/S1", nil, nil, dir, time.Minute)
		if safe := change == ""; (out == "ran") != safe || (err == nil) != safe {
			t.Errorf("after %q: %q, %v", change, out, err)
		}
	}
}

func TestTimeLimit(t *testing.T) {
	dir := prepared(t, `echo 'trap "" TERM; sleep 600' >S1; chmod 755 S1`)
	_, err := runScript(t.Context(), dir+"/S1", nil, nil, dir, 100*time.Millisecond)
	if err == nil || !strings.Contains(err.Error(), "killed after") {
		t.Error(err)
	}
}
