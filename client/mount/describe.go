package mount

import "github.com/gofs/gofs/client/volume"

// A Described option is one of mount -o with what it does, for the manual page.
type Described struct{ Form, Text string }

// Describe lists the options that have an effect, except those of every filesystem (ro,
// noatime, nodev and so on), and what those without are for.
func Describe() []Described {
	return []Described{
		{"_netdev",
			"For fstab: mount(8) and systemd wait for the network, and the mount waits for its servers; see retry."},
		{"acl", "Accepted for compatibility; POSIX access control lists are always on."},
		{"attribute-timeout=SECONDS", "How long the kernel may cache attributes."},
		{"background-qlen=N", "Maximum number of outstanding background requests from the kernel."},
		{"backup-volfile-servers=HOST[:HOST...]",
			"Servers to try if the first one does not respond. Also backupvolfile-server, backupvolfile-servers."},
		{"congestion-threshold=N", "Number of outstanding requests at which the kernel considers the mount congested."},
		{"context=CONTEXT", "The SELinux context of all files. Like fscontext, defcontext and rootcontext, it is " +
			"passed to the kernel if that has SELinux."},
		{"credential=FILE",
			"Where this machine stores the credentials from its invitations; by default " +
				volume.DefaultCredential + "."},
		{"direct-io-mode=yes|no|auto", "Whether files bypass the kernel's page cache."},
		{"dirsync", "Directory changes are on the bricks' disks before the call returns."},
		{"enable-ino32[=yes|no]", "Report 32-bit inode numbers, for legacy applications."},
		{"entry-timeout=SECONDS", "How long the kernel may cache directory entries."},
		{"fetch-attempts=N", "How many times to try all servers, one second apart, before giving up."},
		{"fopen-keep-cache[=yes|no]", "Keep a file's cached pages when it is opened."},
		{"fuse-mountopts=OPTION", "A generic option, such as noexec, in the form that GlusterFS also takes."},
		{"gid-timeout=SECONDS", "How long the groups of a process are cached."},
		{"hard", "During an outage, calls wait for the bricks indefinitely."},
		{"invite=TOKEN",
			"Use an invitation from 'gofs client invite'. Needed once on each machine that is not a server."},
		{"kernel-writeback-cache=yes|no", "Let the kernel coalesce writes in its write-back cache."},
		{"log-file=FILE", "Where to log; by default /var/log/gofs/MOUNT-POINT.log."},
		{"log-level=LEVEL", "TRACE, DEBUG, INFO, WARNING, ERROR, CRITICAL or NONE; by default the volume's " +
			"diagnostics.client-log-level."},
		{"lru-limit=N", "How many unused inodes the kernel caches (Linux 6.18 or later); by default 273 per MiB of " +
			"memory-limit; 0 for no limit."},
		{"memory-limit=MIB", "Memory budget that the mount's caches are sized for; by default 256, at least 192."},
		{"negative-timeout=SECONDS", "How long the kernel may cache a lookup of a name that does not exist."},
		{"oom-score-adj=N", "OOM score adjustment of the mount process."},
		{"outage-timeout=SECONDS", "How long calls wait for unreachable bricks before they fail; by default 42."},
		{"partial-listings", "While a replica set is offline, list the other sets' names and " +
			".gofs-names-are-missing, instead of pausing and failing. Unsafe for backups, which may take the missing " +
			"files for deleted."},
		{"retry=SECONDS", "How long to keep retrying while no server responds or the bricks are not running yet; by " +
			"default 60 with _netdev, otherwise 0. Mounting a volume that does not exist or is not started fails " +
			"immediately."},
		{"run-dir=DIRECTORY",
			"Run directory of the local daemon, which collects the mount's metrics through it; by default /run/gofs."},
		{"server-port=PORT", "Management port of the servers; by default 24007."},
		{"soft", "During an outage, calls fail after outage-timeout. This is the default."},
		{"ssl-dir=DIRECTORY",
			"Directory with glusterfs.pem, .key and .ca, if you use your own CA; by default /etc/ssl."},
		{"subdir-mount=DIRECTORY", "Mount a directory of the volume instead of its root."},
		{"subtype=gofs|glusterfs", "With glusterfs, the mount table shows the type fuse.glusterfs, which libvirt " +
			"requires for live migration. sync and umount do not wait for such a mount, so by default close does."},
		{"sync", "Like dirsync, but writes are synchronous too."},
		{"sync-page=yes|no", "Make sync wait as on kernels before 6.18, even on a later one. For tests."},
		{"transport=tcp|socket", "Accepted for compatibility with old fstab entries; the transport is always TCP."},
		{"use-readdirp=yes|no", "Whether directory listings also fetch the attributes of their entries."},
		{"volume-name=NAME", "Mount this translator of the volume's graph instead of the top one."},
		{"write-back=auto|always|never", "Whether close and namespace operations may return before the bricks have " +
			"the change. Overrides the volume's performance.write-back."},
		{"xlator-option=NAME.KEY=VALUE",
			"Set an option of the translators whose names match NAME, for this mount only. It cannot raise " +
				"ping-timeout or post-op-delay-secs above both the volume's value and the default. " +
				"A KEY that neither gofs nor GlusterFS has is refused."},
	}
}
