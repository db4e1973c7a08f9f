package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/client/mount"
	"github.com/gofs/gofs/internal/tuning"
)

// mountFlags describes the flags of gofs mount, followed by the mount options.
func mountFlags() []form {
	out := []form{
		{"--foreground", "Stay in the foreground."},
		{"--version", "Print the version. Also -V."},
	}
	for _, d := range mount.Describe() {
		out = append(out, form{"-o " + d.Form, d.Text})
	}
	return out
}

// intendedMountFlags guesses what a mistyped flag or mount option among args was meant to be.
func intendedMountFlags(args []string) []string {
	var options []string
	for _, d := range mount.Describe() {
		options = append(options, flagName(d.Form))
	}
	for i, arg := range args {
		list, isList := strings.CutPrefix(arg, "-o")
		if !isList && (i == 0 || args[i-1] != "-o") {
			continue
		}
		for option := range strings.SplitSeq(list, ",") {
			// Many valid options are not described, so let the parser decide which one is wrong.
			if _, err := mount.ParseHelperArgs([]string{"server:/volume", "/mnt", "-o", option}); err != nil {
				if slices.Contains(options, strings.ToLower(flagName(option))) {
					return nil // its value is wrong
				}
				return closest(flagName(option), options)
			}
		}
	}
	return intendedFlags(args, mountFlags())
}

// runMount is mount(8)'s helper, and the process that serves the mount.
func runMount(ctx context.Context, args []string) int {
	signal.Ignore(syscall.SIGHUP) // as in runDaemon; mounting may take a minute at boot
	o, err := mount.ParseHelperArgs(args)
	switch {
	case err != nil:
		defer suggest(os.Stderr, intendedMountFlags(args)) // after the error
	case o.Version:
		fmt.Print(versionText("mount.gofs"))
		return 0
	case o.Help:
		processCommand("mount").printHelp(os.Stdout)
		return 0
	default:
		defer tuning.Mount()()
		tuning.Limit(2 * int64(o.MemoryLimit)) // caches near the limit would keep the collector busy
		err = mount.Run(ctx, o)
	}
	if err == nil {
		return 0
	}
	if err.Error() != "" {
		fmt.Fprintln(os.Stderr, err)
	}
	if exit, ok := errors.AsType[*mount.Exit](err); ok {
		return exit.Code
	}
	return 1
}
