package mount

import (
	"errors"
	"os"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/client/volume"
)

func TestSpec(t *testing.T) {
	for _, c := range []struct {
		spec, source string
		servers      []string
		volume, sub  string
	}{
		{"server1:/rep3", "server1:/rep3", []string{"server1"}, "rep3", ""},
		{"server1:rep3", "server1:rep3", []string{"server1"}, "rep3", ""},
		{"server1:/rep3/d/e", "server1:/rep3/d/e", []string{"server1"}, "rep3", "/d/e"},
		{"server1:rep3/d", "server1:rep3/d", []string{"server1"}, "rep3", "/d"},
		{"server1,server2,:/rep3", "server1,server2,:/rep3", []string{"server1", "server2"}, "rep3", ""},
		{"[2001:db8::1]:/rep3", "[2001:db8::1]:/rep3", []string{"2001:db8::1"}, "rep3", ""},
		{"2001:db8::1:/rep3", "2001:db8::1:/rep3", []string{"2001:db8::1"}, "rep3", ""},
	} {
		o, err := ParseHelperArgs([]string{c.spec, "/mnt/m"})
		if err != nil {
			t.Errorf("%s: %v", c.spec, err)
			continue
		}
		if o.Source != c.source || !reflect.DeepEqual(o.Servers, c.servers) || o.Volume != c.volume ||
			o.Subdir != c.sub {
			t.Errorf("%s: source %s, servers %q, volume %s, directory %s", c.spec, o.Source, o.Servers, o.Volume,
				o.Subdir)
		}
	}
}

func TestUsageErrors(t *testing.T) {
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"", 1, "ERROR: Server name/volume name unspecified cannot proceed further..\nPlease specify correct format"},
		{"server1:/rep3", 1, "ERROR: Server name/volume name unspecified"},
		{"server1: /mnt", 1, "ERROR: Server name/volume name unspecified"},
		{"/rep3 /mnt", 1, "ERROR: Server name/volume name unspecified"},
		{"rep3 /mnt", 1, "ERROR: Server name/volume name unspecified"},
		{"s:/v /mnt -o nosuch", 1, "Invalid option nosuch"},
		{"s:/v /mnt -o nosuch=1", 1, "Invalid option: nosuch"},
		{"s:/v /mnt -o worm", 1, "Invalid option worm"},
		{"s:/v /mnt -q", 1, "Illegal option -q"},
		{"s:/v /mnt -o", 1, "requires a value"},
	} {
		_, err := ParseHelperArgs(strings.Fields(c.args))
		var exit *Exit
		if !errors.As(err, &exit) || exit.Code != c.code || !strings.Contains(exit.Message, c.want) {
			t.Errorf("mount.gofs %s: %v, want %q", c.args, err, c.want)
		}
	}
}

// TestOptions reads every option that mount.glusterfs 10.3 knows.
func TestOptions(t *testing.T) {
	const flags = "ro rw acl selinux enable-ino32 mem-accounting resolve-gids global-threading localtime-logging " +
		"fopen-keep-cache auto noauto _netdev x-systemd.automount atime noatime diratime nodiratime relatime " +
		"norelatime strictatime nostrictatime lazyatime nolazyatime dev nodev exec noexec suid nosuid auto_unmount " +
		"nofail defaults sync async dirsync mand nomand silent loud iversion noiversion"
	const values = "log-level=DEBUG log-file=/x.log transport=tcp direct-io-mode=enable volume-name=foo " +
		"volume-id=rep3 " +
		"subdir-mount=d volfile-check=1 server-port=24008 attribute-timeout=2 entry-timeout=3.5 negative-timeout=1 " +
		"gid-timeout=9 lru-limit=100 invalidate-limit=10 background-qlen=5 " +
		"backup-volfile-servers=server2:[::1]:server3 backupvolfile-server=server4 fetch-attempts=5 " +
		"congestion-threshold=7 oom-score-adj=-5 xlator-option=*-client-0.ping-timeout=5 fuse-mountopts=blksize=512 " +
		"use-readdirp=no event-history=1 reader-thread-count=2 auto-invalidation=1 no-root-squash=1 root-squash=1 " +
		"kernel-writeback-cache=yes attr-times-granularity=1 dump-fuse=x fuse-flush-handle-interrupt=1 " +
		"fuse-dev-eperm-ratelimit-ns=1 context=x fscontext=x defcontext=x rootcontext=x halo-max-latency=10 " +
		"halo-max-replicas=1 halo-min-replicas=1 process-name=zz io-engine=x x-y=z"
	o, err := ParseHelperArgs([]string{"server1:/rep3", "/mnt/m", "-sn", "-o", strings.ReplaceAll(flags, " ", ","),
		"-o", strings.ReplaceAll(values, " ", ",")})
	if err != nil {
		t.Fatal(err)
	}
	if !o.Fuse.ACL || !o.Fuse.Ino32 || !o.Fuse.KeepCache || !o.Fuse.DirectIO || !o.Attach.WritebackCache ||
		!o.Attach.NoReaddirplus {
		t.Errorf("%+v %+v", o.Fuse, o.Attach)
	}
	if o.Fuse.AttrTimeout != 2*time.Second || o.Fuse.EntryTimeout != 3500*time.Millisecond ||
		o.Fuse.NegativeTimeout != time.Second || o.Fuse.GroupsTimeout != 9*time.Second {
		t.Errorf("%+v", o.Fuse)
	}
	if !reflect.DeepEqual(o.Servers, []string{"server1", "server2", "::1", "server3", "server4"}) {
		t.Errorf("servers %q", o.Servers)
	}
	if o.Source != "server1:/rep3/d" || o.Subdir != "/d" || o.ServerPort != 24008 || o.FetchAttempts != 5 ||
		o.LogLevel != "DEBUG" || o.Top != "foo" {
		t.Errorf("%+v", o)
	}
	if o.Attach.MaxBackground != 5 || o.Attach.CongestionThreshold != 7 || o.OOMScore != -5 {
		t.Errorf("%+v", o)
	}
	if !reflect.DeepEqual(o.XlatorOptions,
		[]volume.XlatorOption{{Pattern: "*-client-0", Key: "ping-timeout", Value: "5"}}) {
		t.Errorf("%+v", o.XlatorOptions)
	}
	o, err = ParseHelperArgs([]string{"s:/v", "/mnt", "-o", "ro,noatime,nosuid"})
	if err != nil || o.Flags != syscall.MS_RDONLY|syscall.MS_NOATIME|syscall.MS_NOSUID {
		t.Errorf("%+v, %v", o, err)
	}
}

// An option as people type it means the same as the clean one.
func TestOptionsAsTyped(t *testing.T) {
	for typed, clean := range map[string]string{
		"write-back=NEVER":                          "write-back=never",
		" Write-Back = never\r":                     "write-back=never",
		"RO, hard,,":                                "ro,hard",
		"log-level=debug,log-file=/Log":             "log-level=DEBUG,log-file=/Log",
		"log-level=warn,transport=TCP":              "log-level=WARNING",
		"outage-timeout=2 MIN,direct-io-mode=Auto":  "outage-timeout=120",
		`process-name="a:b:c1,c2",subdir-mount="d"`: "subdir-mount=d",
		"fuse-mountopts=noexec":                     "noexec",
		"backup-volfile-servers=a1, b2,NoExec":      "backup-volfile-servers=a1:b2,noexec",
		"user=ann,users,owner,group,X-mount.mkdir,comment=x,uhelper=udisks2,allow_other,iversion": "",
	} {
		got, err := ParseOptions("s:/v", typed)
		want, _ := ParseOptions("s:/v", clean)
		if got.given, want.given = nil, nil; err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %v, or it is not the same as %q", typed, err, clean)
		}
	}
}

func TestMisspeltOptions(t *testing.T) {
	for typed, want := range map[string]string{
		"write-back=nevr":  `Invalid value "nevr" for option write-back: it takes auto, always or never`,
		"write-back":       "it takes auto, always or never",
		"log-level=FOO":    "it takes TRACE",
		"entry-timeout=O":  "it takes a number of seconds",
		"retry=NaN":        "it takes a number of seconds",
		"memory-limit=64":  "it takes a whole number from 192",
		"server-port=0":    "from 1 to 65535",
		"use-readdirp=nah": "it takes yes or no",
		"subdir-mount=":    "it takes a directory",
		"credential=key":   "it takes an absolute path",
		"transport=rdma":   "it takes tcp or socket",
		"context=":         "it takes an SELinux context",
		"hard=yes":         "takes no value",
		"NOAUTO":           "Invalid option NOAUTO",
		"remount,readonly": "Invalid option readonly",
		`context="a,ro`:    "a quote is not closed",
	} {
		_, err := ParseHelperArgs([]string{"s:/v", "/mnt", "-o", typed})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", typed, err, want)
		}
	}
}

func TestXlatorKeys(t *testing.T) {
	for typed, key := range map[string]string{
		"*client*.ping-timeout=10":                   "ping-timeout",
		"*-a.b.ping-timeout=10":                      "ping-timeout",
		"*-client-*.transport.socket.ssl-enabled=on": "transport.socket.ssl-enabled",
		"*-client-*.transport.address-family=inet6":  "address-family",
		"*dht.use-readdirp=yes":                      "use-readdirp",
		"*-replicate-*.read-subvolume=v-client-0":    "read-subvolume",
		"*client*.ping-timout=10":                    "",
		"*dht.partial-listing=on":                    "",
		".ping-timeout=10":                           "",
	} {
		o, err := ParseOptions("s:/v", "xlator-option="+typed)
		if (err != nil) != (key == "") || err == nil && o.XlatorOptions[0].Key != key {
			t.Errorf("%s: %v, %v; want the key %q", typed, o.XlatorOptions, err, key)
		}
	}
}

func TestLabelsAreForTheKernel(t *testing.T) {
	o, err := ParseOptions("s:/v", `context="u:r:t:s0:c1,c2",rootcontext=u:r:t`)
	if want := `,context="u:r:t:s0:c1,c2",rootcontext="u:r:t"`; err != nil || o.Attach.Labels != want {
		t.Errorf("the kernel gets %s, want %s: %v", o.Attach.Labels, want, err)
	}
}

// A process that takes up a running mount reads the arguments that another release has accepted.
func TestOptionsOfRunningMount(t *testing.T) {
	t.Setenv(servingEnv, "0,3,4")
	args := []string{"gofs", "mount", "s:/v", "/mnt", "-o", "memory-limit=1,hard"}
	o, err := ParseHelperArgs(args[2:])
	if err != nil || o.MemoryLimit != defaultMemory || !o.Fuse.Hard || o.Fuse.ACL {
		t.Errorf("%+v, %v", o, err)
	}
	if o, err := ParseHelperArgs(withACL(args)[2:]); err != nil || !o.Fuse.ACL {
		t.Errorf("under this release's supervisor: %+v, %v", o, err)
	}
}

func FuzzOptions(f *testing.F) {
	f.Add(`ro, Write-Back=NEVER,context="a,b",backup-volfile-servers=[::1]:a,b2,fuse-mountopts=noexec`)
	f.Fuzz(func(t *testing.T, list string) {
		if o, err := ParseOptions("s:/v", list); err == nil && !strings.Contains(list, `"`) {
			if key := firstChange(splitOptions(o.shownOptions()), o.given); key != "" {
				t.Errorf("a remount with the same options would change %s", key)
			}
		}
	})
}

func TestCheck(t *testing.T) {
	file := t.TempDir() + "/file"
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	brick := t.TempDir()
	if err := syscall.Setxattr(brick, "trusted.glusterfs.volume-id", make([]byte, 16), 0); err != nil {
		brick = ""
	}
	for _, c := range []struct {
		dir  string
		code int
		want string
	}{
		{"/", 2, "Cannot mount over root"},
		{"/tmp", 2, "Cannot mount over /tmp"},
		{"/nosuch", 1, "ERROR: Mount point does not exist\nPlease specify a mount point"},
		{file, 1, "ERROR: Mount point does not exist"},
		{brick, 2, "ERROR: " + brick + " is in use as a brick of a gluster volume"},
	} {
		if c.dir == "" {
			continue // the filesystem has no trusted xattrs
		}
		err := (&Options{MountPoint: c.dir}).Check()
		var exit *Exit
		if !errors.As(err, &exit) || exit.Code != c.code || !strings.Contains(exit.Message, c.want) {
			t.Errorf("%s: %v, want %q", c.dir, err, c.want)
		}
	}
}

func TestPatience(t *testing.T) {
	for _, c := range []struct {
		opts string
		want time.Duration
	}{
		{"defaults", 0},
		{"defaults,_netdev", bootRetry},
		{"_netdev,retry=0", 0},
		{"retry=90,_netdev", 90 * time.Second},
		{"retry=2", 2 * time.Second},
		{"_netdev,nofail,x-systemd.mount-timeout=5min,x-systemd.requires=gofsd.service", bootRetry},
	} {
		o, err := ParseHelperArgs([]string{"s:/v", "/mnt", "-o", c.opts})
		if err != nil || o.patience() != c.want {
			t.Errorf("%s: %v, want %v; %v", c.opts, o.patience(), c.want, err)
		}
	}
}
