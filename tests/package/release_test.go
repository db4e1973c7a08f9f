package package_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/tier"
)

// sh runs a script in dir, and returns its output.
func sh(t *testing.T, dir, script string) string {
	t.Helper()
	return strings.TrimSpace(output(t, "sh", "-ec", `cd "$0"; unset MAKEFLAGS; `+script, dir))
}

// commit commits everything, at the time that follows.
const commit = "git add -A; at() { GIT_COMMITTER_DATE=$1 git -c user.name=test -c user.email=test@gofs.example " +
	"commit -q --allow-empty -m test; }; at "

// repository returns a new repository whose only commit has the files of the working tree.
func repository(t *testing.T) string {
	t.Helper()
	tier.All(t)
	dir := t.TempDir()
	sh(t, "../..", "git ls-files -coz --exclude-standard | tar -c --null -T - --ignore-failed-read | tar -xC "+dir)
	sh(t, dir, "git init -q; "+commit+"2027-01-02T03:04:05Z")
	return dir
}

// TestReleaseIsReproducible builds one commit twice: in different directories, one after the other, with and without a
// tag, and with another umask, time zone and host name. It does so for armhf, whose build has the most steps.
func TestReleaseIsReproducible(t *testing.T) {
	tier.Root(t)
	first, second := repository(t), filepath.Join(t.TempDir(), "some/where/else")
	const release = "make release ARCHS=armhf VERSION=1.2.3 >&2; cat bin/release/SHA256SUMS"
	want := sh(t, first, release)
	got := sh(t, first, "umask 077; git clone -q . "+second+"; cd "+second+"; git tag v1.2.3; "+
		"TZ=NZST-12 unshare --uts sh -ec 'hostname other; "+release+"'")
	if got != want {
		t.Errorf("the first build has\n%s\nand the second\n%s", want, got)
	}

	const files = `gofs-1.2.3-20270102030405.armv7hl.rpm
gofs-1.2.3-linux-armhf
gofs-1.2.3-linux-armhf.cdx.json
gofs-1.2.3-linux-armhf.docker.tar
gofs-1.2.3.oci.tar
gofs-csi-1.2.3-linux-armhf
gofs-csi-1.2.3-linux-armhf.cdx.json
gofs-csi-1.2.3-linux-armhf.docker.tar
gofs-csi-1.2.3.oci.tar
gofs-csi-1.2.3.tgz
gofs-csi-1.2.3.yaml
gofs-gluster-compat-1.2.3-20270102030405.noarch.rpm
gofs-gluster-compat_1.2.3-20270102030405_all.deb
gofs-s3-1.2.3-linux-armhf
gofs-s3-1.2.3-linux-armhf.cdx.json
gofs_1.2.3-20270102030405_armhf.deb`
	built := first + "/bin/release"
	if got := sh(t, built, "sha256sum --check SHA256SUMS | sed 's/: OK$//'"); got != files {
		t.Errorf("the release has\n%s", got)
	}
	head := sh(t, first, "git rev-parse HEAD")
	for script, want := range map[string]string{
		"qemu-arm-static gofs-1.2.3-linux-armhf --version": "gofs 1.2.3\nCommit: " + head + "\n",
		"tar -xOf gofs-csi-1.2.3.tgz gofs-csi/Chart.yaml":  "version: 1.2.3\nappVersion: 1.2.3",
		"cat gofs-1.2.3-linux-armhf.cdx.json":              "pkg:golang/github.com/hashicorp/raft@v",
		"cat gofs-s3-1.2.3-linux-armhf.cdx.json":           "pkg:golang/github.com/versity/versitygw@v",
		"grep -ao '.platform.:{[^}]*' gofs-1.2.3.oci.tar":  `"architecture":"arm","os":"linux","variant":"v6"`,
	} {
		if got := sh(t, built, script); !strings.Contains(got, want) {
			t.Errorf("%s: no %q in\n%s", script, want, got)
		}
	}
}

func TestReleaseRefuses(t *testing.T) {
	for change, want := range map[string]string{
		"git tag v0.0.1":   "the tag is v0.0.1, but the version is",
		"echo >>README.md": "the working tree differs",
		"touch new.go":     "the working tree differs",
		"rm -rf .git":      "must name its commit",
	} {
		if got := sh(t, repository(t), change+"; ! make release ARCHS=none 2>&1"); !strings.Contains(got, want) {
			t.Errorf("after %s: %s", change, got)
		}
	}
}

// TestLaterBuildsUpgrade has dpkg and rpm compare the packages of a commit, of changes to it, and of the next commit.
func TestLaterBuildsUpgrade(t *testing.T) {
	dir := repository(t)
	build := func() (deb, rpm, version string) {
		out := t.TempDir()
		sh(t, dir, "make package OUT="+out)
		return sh(t, out, "dpkg-deb -f gofs_*.deb Version"), sh(t, out, "rpm -qp --qf %{evr} gofs-[0-9]*.rpm"),
			sh(t, out, "./gofs-[0-9]*-linux-* --version")
	}
	deb, rpm, _ := build()
	for _, c := range []struct {
		change   string
		modified bool
	}{{"echo >>README.md", true}, {commit + "2027-01-02T03:04:06Z", false}} {
		sh(t, dir, c.change)
		nextDeb, nextRPM, version := build()
		output(t, "dpkg", "--compare-versions", deb, "lt", nextDeb)
		if output(t, "rpm", "--eval", `%[v"`+rpm+`" < v"`+nextRPM+`"]`) != "1\n" {
			t.Errorf("for rpm, %s is not after %s", nextRPM, rpm)
		}
		if strings.Contains(version, "-modified\n") != c.modified {
			t.Errorf("after %s: %s", c.change, version)
		}
		deb, rpm = nextDeb, nextRPM
	}
}

func TestWorkflows(t *testing.T) {
	tier.All(t)
	sh(t, "../..", "$(go -C dist/lint tool -n actionlint) .github/workflows/*.yml")
}
