package main

import (
	"cmp"
	"fmt"
)

// copyGroups compare "gofs fs cp -r" with "cp -r" onto a mount in each of its two modes, for a local tree of small
// files. All of them end with a sync of the bricks.
func (g *gofsSystem) copyGroups() []group {
	source := work + "/source"
	prepare := func(dir string) error {
		return cmp.Or(makeTar(treeFiles)(dir),
			sh("mkdir -p %s %[1]s-mount && tar -xf %s -C %[1]s --exclude .git", source, tarOf(treeFiles)))
	}
	compare := func(prefix string, far bool) group {
		row := func(name, command string) step {
			return step{name: prefix + name, unit: "files/s", cold: true, run: func(dir string) (float64, error) {
				return treeFiles, sh("set -e; gofs=%q server=%s from=%s to=%q mount=%s; %s", g.in()+g.bin, address,
					source, prefix+name, dir, command)
			}}
		}
		return group{prepare: prepare, far: far, steps: []step{
			row("gofs fs cp -r", `$gofs fs cp -r $from "gofs://$server/v/$to"`),
			row("cp -r", `cp -r $from "$mount/$to"; sync -f $mount`),
			row("cp -r, close waits", fmt.Sprintf(`$gofs mount -o write-back=never $server:/v $from-mount
				cp -r $from "$from-mount/$to"; umount $from-mount; sync -f %s/b?`, work))}}
	}
	return []group{compare("upload: ", false), compare("upload, 0.5 ms: ", true)}
}
