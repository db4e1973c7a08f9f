package main

import (
	"fmt"
	"os"
	"syscall"
)

// widthSteps time each namespace operation by itself, in one program. The directories are small, because that is the
// hard case: whatever a directory costs on every set is spread over only a few files.
func widthSteps(prefix string) []step {
	const dirs, filesPerDir = 64, 4
	onDirs := func(name string, op func(dir string) error) step {
		return repeated(prefix+name, "dirs/s", dirs, func(root string, n int) error {
			return op(fmt.Sprintf("%s/d%d", root, n))
		})
	}
	onFiles := func(name string, op func(file string) error) step {
		return repeated(prefix+name, "files/s", dirs*filesPerDir, func(root string, n int) error {
			return op(fmt.Sprintf("%s/d%d/f%d", root, n/filesPerDir, n))
		})
	}
	rmdir := onDirs("rmdir", syscall.Rmdir)
	rmdir.prepare = func(root string) error {
		_, err := onFiles("", func(f string) error { return syscall.Unlink(f + ".link") }).run(root)
		return err
	}
	return []step{
		onDirs("mkdir", func(dir string) error { return os.Mkdir(dir, 0o755) }),
		onFiles("create", func(f string) error { return os.WriteFile(f, block[:1000], 0o644) }),
		onFiles("rename", func(f string) error { return syscall.Rename(f, f+".renamed") }),
		onFiles("link", func(f string) error { return os.Link(f+".renamed", f+".link") }),
		onFiles("unlink", func(f string) error { return syscall.Unlink(f + ".renamed") }),
		rmdir,
	}
}

// repeated returns a step that calls op with each n below count.
func repeated(name, unit string, count int, op func(root string, n int) error) step {
	return step{name: name, unit: unit, writes: true, run: func(root string) (float64, error) {
		for n := range count {
			if err := op(root, n); err != nil {
				return 0, err
			}
		}
		return float64(count), nil
	}}
}

// growthSetups have the same work done on more and more sets, which share three disks.
func growthSetups() (all []setup) {
	for _, sets := range []int{1, 3, 16} {
		name := fmt.Sprint("growth ", sets)
		all = append(all, setup{sets: sets, runs: [][]step{sourceSteps(name+": ", 4)}},
			setup{sets: sets, hardDisks: 3, runs: [][]step{sourceSteps(name+", hard disks: ", 1)}})
	}
	return all
}

// sourceSteps copy a source tree so many times with each of two tools, commit half of the copies, and remove them all.
func sourceSteps(prefix string, copies int) []step {
	const files = 1200
	source := fmt.Sprintf("%s/sources%d", work, files)
	command := func(name, line string) step {
		return step{name: prefix + name, unit: "files/s", writes: true, run: func(dir string) (float64, error) {
			return float64(files * copies), shell(dir, fmt.Sprintf("for i in $(seq %d); do %s; done", copies, line))
		}}
	}
	cp := command("cp -r", "cp -r "+source+" copied$i")
	cp.prepare = func(string) error { return writeTree(source, files, 50) }
	rm := command("rm -rf", "rm -rf copied$i synced$i")
	rm.unit = "sources/s" // each stands for two copies and an object of git
	return []step{cp, command("rsync -a", "rsync -a "+source+"/ synced$i"),
		command("git add, commit", "(cd copied$i; git init -q --template=; git add -A; "+
			"git -c user.name=b -c user.email=b@b -c gc.auto=0 commit -qm x)"), rm}
}
