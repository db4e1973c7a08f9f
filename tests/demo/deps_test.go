package demo

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// onBareMachine runs a script in a directory that stands for the root of a machine with only the basic programs. There,
// "deps" runs dist/deps.sh and "program NAME TEXT" installs a shell script. It returns the output.
func onBareMachine(t *testing.T, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", `top=$PWD/../..; cd "$DPKG_ROOT"
wants=etc/systemd/system/multi-user.target.wants
mkdir -p bin usr/sbin $wants
for p in chmod find grep ln ls mount rm setsid; do ln -s "$(command -v $p)" bin/; done
program() { printf '#!/bin/sh\n%s\n' "$2" >bin/$1; chmod +x bin/$1; }
program id 'echo 0'
deps() { PATH=$PWD/bin "$top/dist/deps.sh" "$@" || echo "exit $?"; }
`+script)
	cmd.Env = append(os.Environ(), "DPKG_ROOT="+t.TempDir())
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

func TestDeps(t *testing.T) {
	for name, c := range map[string]struct{ script, want string }{
		"nothing is missing": {`program mkfs.xfs; program getfattr; deps demo`, ``},
		"without apt": {`deps demo`, `
deps: make demo needs programs that are not installed: mkfs.xfs getfattr
deps: on Fedora, RHEL and their relatives, install them with: dnf install xfsprogs attr
exit 1`},
		"without root": {`program apt-get; program id 'echo 1000'; deps demo`, `
deps: make demo needs programs that are not installed: mkfs.xfs getfattr
deps: run it as root, or install them with: sudo apt-get install xfsprogs attr
exit 1`},
		"apt fails": {`program apt-get 'exit 100'; deps demo; ls usr/sbin`, `
deps: installing xfsprogs attr
deps: apt-get could not install xfsprogs attr; fix the error above and try again
exit 1`},
		"no new service is started or enabled": {`ln -s none $wants/old.service
program apt-get "usr/sbin/policy-rc.d; echo policy \$? \$* >log; ln -s none $wants/new.service"
deps demo; cat log; ls $wants; ls usr/sbin`, `
deps: installing xfsprogs attr
policy 101 install -y --no-install-recommends xfsprogs attr
old.service`},
	} {
		t.Run(name, func(t *testing.T) {
			if got := onBareMachine(t, c.script); strings.TrimSpace(got) != strings.TrimSpace(c.want) {
				t.Errorf("got:\n%s\nwant:%s", got, c.want)
			}
		})
	}
}
