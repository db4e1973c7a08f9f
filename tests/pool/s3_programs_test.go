package pool

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// These tests use S3 with the programs that people have. The scripts in testdata/s3 set only the endpoint, the key and
// the certificate.

func TestS3WithAWSCLI(t *testing.T) { runS3Script(t, "aws.sh") }
func TestS3WithBoto3(t *testing.T)  { runS3Script(t, "boto3.sh") }
func TestS3WithRclone(t *testing.T) { runS3Script(t, "rclone.sh") }
func TestS3WithRestic(t *testing.T) { runS3Script(t, "restic.sh") }
func TestS3WithS3cmd(t *testing.T)  { runS3Script(t, "s3cmd.sh") }

// s3Programs returns their directory, or skips the test outside the last tier.
func s3Programs(t *testing.T) string {
	tier.All(t)
	dir, err := filepath.Abs("../../bin/rigs/s3clients/bin")
	if err == nil {
		_, err = os.Stat(dir)
	}
	if err != nil {
		t.Fatalf("%v; run dist/rigs.sh s3clients first, as make test-all does", err)
	}
	return dir
}

// An s3User has an account on the client's machine, with nothing in its environment but what common.sh describes.
type s3User struct {
	*s3Pool
	home string
	env  []string
}

func (p *s3Pool) newUser(programs string) *s3User {
	home, ca := p.Dir+"/home", p.Dir+"/ca.pem"
	p.check(os.Mkdir(home, 0o755))
	p.check(os.WriteFile(ca, []byte(p.nodes[0].Do("s3 authority")+"\n"), 0o644))
	return &s3User{p, home, []string{"PATH=" + programs + ":/usr/bin:/bin", "HOME=" + home, "TMPDIR=" + home,
		"LANG=C.UTF-8", "AWS_EC2_METADATA_DISABLED=true", "AWS_ACCESS_KEY_ID=" + p.key.ID,
		"AWS_SECRET_ACCESS_KEY=" + p.key.Secret, "CA=" + ca, "FILES=" + p.file(""),
		"FIRST=" + net.JoinHostPort(p.nodes[0].Addr, s3Port), "SECOND=" + net.JoinHostPort(p.nodes[1].Addr, s3Port)}}
}

// bash returns a command for the user's shell.
func (u *s3User) bash(arguments ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(u.T.Context(), 5*patience)
	u.T.Cleanup(cancel)
	cmd := gofsd.In(ctx, u.name+"-100", append([]string{"bash"}, arguments...)...)
	cmd.Dir, cmd.Env, cmd.WaitDelay = u.home, u.env, 10*time.Second
	return cmd
}

// run runs a command that must succeed, and returns what it has printed.
func (u *s3User) run(cmd *exec.Cmd) string {
	u.T.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		u.T.Fatalf("%s: %v\n%s", cmd.Args[len(cmd.Args)-1], err, out)
	}
	return string(out)
}

func runS3Script(t *testing.T, name string) {
	programs := s3Programs(t)
	tier.Needs(t, "curl")
	p := newS3Pool(t)
	p.mount("vol")
	script, err := filepath.Abs("testdata/s3/" + name)
	p.check(err)
	u := p.newUser(programs)
	t.Log(u.run(u.bash(script)))
}

// The server that restic uses loses power in the middle of a backup. restic goes on when it is back.
func TestS3BackupOutlastsPowerFailure(t *testing.T) {
	programs := s3Programs(t)
	u := newS3PoolOnDisks(t, "2G").newUser(programs)
	u.env = append(u.env, "RESTIC_PASSWORD=secret", "RESTIC_CACERT="+u.Dir+"/ca.pem")
	const restic = "restic --repo s3:https://$FIRST/photos "
	u.run(u.bash("-c", restic+"init"))
	// On this link, restic has its next packs ready before the last ones have arrived.
	u.Sh("tc -n %s-100 qdisc add dev eth0 root tbf rate 80mbit burst 256kb latency 200ms", u.name)

	var said strings.Builder
	ctx, endInput := context.WithCancel(t.Context())
	defer endInput()
	backup, sum := u.bash("-c", restic+"backup --stdin"), sha256.New()
	backup.Stdin = io.TeeReader(noise{ctx, rand.NewChaCha8([32]byte{})}, sum)
	backup.Stdout, backup.Stderr = &said, &said
	u.check(backup.Start())

	n := u.nodes[0]
	u.WaitFor(patience, func() error {
		return errorOf(gofsd.Shell(patience, "cd %s && ls data/*/* && find . -name '.*.gofs-s3-*' -size +1 | grep .",
			n.Path("bricks/vol/photos")))
	})
	u.signalAll(n, "STOP")
	u.Sh("xfs_io -x -c shutdown %s", n.Path("bricks")) // without writing the log
	u.powerOff(n)
	endInput()
	n.remountDisk()
	u.link(n, "up")
	n.Start()
	if err := backup.Wait(); err != nil {
		t.Fatalf("the backup has not gone on: %v\n%s", err, &said)
	}

	n.holdsEqualCopies("vol")
	u.run(u.bash("-c", restic+"check --read-data"))
	restored := u.run(u.bash("-c", "restic --repo s3:https://$SECOND/photos --quiet dump latest stdin | sha256sum"))
	if want := fmt.Sprintf("%x  -\n", sum.Sum(nil)); restored != want {
		t.Errorf("the backup has the checksum %s, and its input %s", restored, want)
	}
}

// noise is random data until its context ends.
type noise struct {
	ctx    context.Context
	source io.Reader
}

func (n noise) Read(data []byte) (int, error) {
	if n.ctx.Err() != nil {
		return 0, io.EOF
	}
	return n.source.Read(data)
}
