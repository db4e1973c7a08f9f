package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/gofs/gofs/client/mount"
	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/volfile/volgen"
)

// man writes the manual pages: what commands and options there are comes from the same
// tables as the programs themselves.
func (c *cli) man(_ context.Context, args grammar.Args) error {
	if err := os.MkdirAll(args.Get("<DIRECTORY>"), 0o755); err != nil {
		return fmt.Errorf("cannot create the directory: %w", err)
	}
	for name, text := range pages() {
		path := filepath.Join(args.Get("<DIRECTORY>"), name)
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			return fmt.Errorf("cannot write the page: %w", err)
		}
		fmt.Fprintln(c.stdout, path)
	}
	return nil
}

// pages are the texts of the manual pages by file name.
func pages() map[string]string {
	return map[string]string{"gofs.8": gofsPage(), "gofs-daemon.8": daemonPage(), "mount.gofs.8": mountPage()}
}

// page builds a manual page in man(7)'s macros.
type page struct{ strings.Builder }

func newPage(name, summary string) *page {
	p := &page{}
	fmt.Fprintf(p, ".TH %s 8 \"\" \"gofs %s\" \"gofs\"\n", strings.ToUpper(name), version)
	p.section("NAME")
	fmt.Fprintf(p, "%s \\- %s\n", roff(name), roff(summary))
	return p
}

func (p *page) section(title string) { fmt.Fprintf(p, ".SH %s\n", title) }

func (p *page) text(s string) { fmt.Fprintf(p, "%s\n", roff(s)) }

// paragraph begins with a blank line.
func (p *page) paragraph(s string) { fmt.Fprintf(p, ".PP\n%s\n", roff(s)) }

// item is an entry of a list with what it means.
func (p *page) item(head, s string) { fmt.Fprintf(p, ".TP\n.B %s\n%s\n", roff(head), roff(s)) }

func (p *page) items(forms []form) {
	for _, f := range forms {
		p.item(f.pattern, f.help)
	}
}

// roff escapes text so that it is shown as it is.
func roff(s string) string {
	s = strings.NewReplacer(`\`, `\e`, "-", `\-`, "\n", " ").Replace(s)
	if strings.HasPrefix(s, ".") || strings.HasPrefix(s, "'") {
		s = `\&` + s
	}
	return s
}

func gofsPage() string {
	p := newPage("gofs", "manage and mount a distributed filesystem")
	p.section("SYNOPSIS")
	for _, form := range []string{"gofs [OPTIONS] COMMAND...", "gofs daemon [FLAGS]",
		"gofs mount SERVER:/VOLUME DIRECTORY [-o OPTIONS]", "gofs"} {
		p.text(form)
		p.WriteString(".br\n")
	}
	p.section("DESCRIPTION")
	p.text("gofs stores volumes in directories (bricks) on several servers. It uses GlusterFS's on-disk format and " +
		"accepts the commands of gluster(8). Commands are sent to the daemon on this machine.")
	p.paragraph("Without a command, gofs reads commands from standard input, one per line. On a terminal it offers " +
		"line editing and history, and Tab completes commands, volumes and peers. The name of a management command " +
		"can be abbreviated as long as it is unambiguous.")
	p.section("COMMANDS")
	for _, g := range groups() {
		fmt.Fprintf(p, ".SS %s\n", g)
		for _, cmd := range g.filter(allCommands()) {
			p.items(cmd.forms())
			for _, example := range cmd.examples {
				p.WriteString(".br\n")
				p.text("Example: gofs " + example)
			}
			if g == groupFiles {
				for _, f := range cmd.flags() {
					p.WriteString(".br\n")
					p.text(f.pattern + ": " + f.help)
				}
			}
		}
	}
	p.section("OPTIONS")
	p.items(globalFlags())
	p.section("VOLUME OPTIONS")
	p.text("Change these with volume set; volume get VOLUME all shows the current values.")
	for _, h := range volgen.Helps() {
		p.item(h.Key, h.Text+" Default: "+h.Default+".")
	}
	p.paragraph("Groups, for volume set VOLUME group: " + strings.Join(volgen.Groups(), ", ") + ".")
	p.section("FILES")
	p.item(defaultWorkDir, "The daemon's configuration.")
	p.item(defaultRunDir, "Sockets, pid files, dumps.")
	p.item(defaultLogDir, "Logs.")
	p.item("~/.gofs_history", "History of the interactive prompt.")
	p.section("EXIT STATUS")
	p.text("0 on success; 1 if the command failed or was invalid, or its question was not answered with yes; " +
		"254 or 255 for invalid options.")
	p.section("SEE ALSO")
	p.text("gofs-daemon(8), mount.gofs(8)")
	return p.String()
}

func daemonPage() string {
	p := newPage("gofs-daemon", "the management daemon of gofs")
	p.section("SYNOPSIS")
	p.text("gofs daemon [FLAGS]")
	p.section("DESCRIPTION")
	p.text("Every server in a pool runs this daemon. It replicates the configuration with the other servers, starts " +
		"the local bricks, and serves requests from the command line and from mounts. It stays in the foreground and " +
		"exits on SIGTERM; bricks and mounts keep running. On SIGHUP it reopens its log.")
	p.paragraph("Several daemons can run on one machine if each has its own loopback address and directories.")
	p.section("FLAGS")
	p.items(processCommand("daemon").flags())
	p.section("SEE ALSO")
	p.text("gofs(8)")
	return p.String()
}

func mountPage() string {
	p := newPage("mount.gofs", "mount a gofs volume")
	p.section("SYNOPSIS")
	p.text("mount -t gofs [-o OPTIONS] SERVER[,SERVER...]:/VOLUME[/SUBDIR] DIRECTORY")
	p.section("DESCRIPTION")
	p.text("mount(8) calls this program. It fetches the volume's definition from the first server that responds, " +
		"connects to the bricks, and serves the mount from a background process until umount(8). It reconnects to " +
		"servers automatically and applies changes to the volume without a remount.")
	p.paragraph("In /etc/fstab:")
	p.paragraph("server1,server2:/data /mnt/data gofs defaults,_netdev 0 0")
	p.section("OPTIONS")
	for _, d := range mount.Describe() {
		p.item(d.Form, d.Text)
	}
	p.paragraph("The generic mount options (ro, noatime, nodev, noexec, nosuid and their opposites) have their usual " +
		"meaning. Other options of mount.glusterfs are accepted and ignored.")
	p.section("EXIT STATUS")
	p.text("0 if the volume was mounted; otherwise 1, with the reason on standard error.")
	p.section("SEE ALSO")
	p.text("gofs(8), mount(8), fstab(5)")
	return p.String()
}
