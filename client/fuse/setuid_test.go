package fuse_test

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/client/fuse"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// asUser returns a command that user 1000 runs.
func asUser(words ...string) *exec.Cmd {
	return exec.Command("setpriv", append([]string{"--reuid=1000", "--regid=1000", "--clear-groups"}, words...)...)
}

// A process with the right to write root's set-user-id program changes it from a new user namespace. Its capabilities
// there must not keep the bit, or its own code would run as root.
func TestSetuidFromUserNamespace(t *testing.T) {
	for _, plain := range []string{"", "probe"} { // the kernel takes the bit away itself on some mounts
		for name, command := range map[string]string{
			"copy_file_range": "cat other 1<>program",
			"fallocate":       "fallocate -p -o0 -l4096 program",
			"write":           "dd if=other of=program conv=notrunc status=none",
		} {
			t.Run(name+" GOFS_PLAIN="+plain, func(t *testing.T) {
				t.Setenv("GOFS_PLAIN", plain)
				v := newVolumeOn(t, fuse.DefaultOptions(), posixBrick)
				program := v.dir + "/program"
				check(t, "chmod", os.Chmod(v.dir, 0o755))
				check(t, "write", os.WriteFile(v.dir+"/other", []byte(strings.Repeat("o", 1<<17)), 0o644))
				check(t, "write", os.WriteFile(program, []byte(strings.Repeat("p", 1<<17)), 0o644))
				check(t, "chown", os.Chown(program, 0, 1000))
				check(t, "chmod", syscall.Chmod(program, 0o4775))
				if out, err := asUser("env", "-C", v.dir, "unshare", "-Ur", "sh", "-c",
					command).CombinedOutput(); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
				if mode := must(os.Stat(program)).Mode(); mode&os.ModeSetuid != 0 {
					t.Errorf("the changed program has the mode %v", mode)
				}
			})
		}
	}
}

// Another client sets the bit while a user has the file open. The write takes it away, also if its answer has no
// attributes, as between replicas that have missed different changes.
func TestSetuidAfterWriteWithoutAttributes(t *testing.T) {
	v := newVolumeOn(t, fuse.DefaultOptions(), func(t testing.TB, env xlator.Env) xlator.Xlator {
		return &bareWrites{xlator.Pass{Child: memBrick(t, env)}}
	})
	check(t, "write", os.WriteFile(v.dir+"/program", []byte("old"), 0o644))
	f := must(os.OpenFile(v.dir+"/program", os.O_WRONLY, 0))
	defer f.Close()
	ctx, other := context.Background(), fop.Req{Caller: &fop.Caller{}}
	look := &fop.LookupReq{Req: other, Parent: fop.RootGFID, Name: "program"}
	g := must(v.brick.Lookup(ctx, look)).Iatt.GFID
	must(v.brick.Setattr(ctx, &fop.SetattrReq{Req: other, GFID: g, Valid: fop.SetMode, Mode: 0o4755}))
	write := asUser("sh", "-c", "printf new")
	write.Stdout = f
	check(t, "write", write.Run())
	if mode := must(v.brick.Lookup(ctx, look)).Iatt.Mode; mode&syscall.S_ISUID != 0 {
		t.Errorf("the changed program has the mode %o", mode)
	}
}

// bareWrites answers writes without attributes.
type bareWrites struct{ xlator.Pass }

func (b *bareWrites) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := b.Child.Open(ctx, q)
	if err == nil {
		r.File = bareFile{r.File}
	}
	return r, err
}

type bareFile struct{ xlator.File }

func (f bareFile) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	r, err := f.File.Writev(ctx, q)
	if err == nil {
		r.ForgetAttrs()
	}
	return r, err
}
