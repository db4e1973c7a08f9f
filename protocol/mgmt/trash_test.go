package mgmt

import "testing"

func TestShortageOfSets(t *testing.T) {
	for _, c := range []struct {
		what string
		free []uint64 // of 1000 on each set
		want int64
	}{
		{"enough", []uint64{100}, 0},
		{"too little", []uint64{80}, 40},
		{"too little on all sets", []uint64{80, 90}, 70},
		{"one set is left tight by a split", []uint64{50, 900}, 0},
		{"one set is full", []uint64{4, 900}, 40},
	} {
		var sets []Supply
		for _, free := range c.free {
			sets = append(sets, Supply{1000, free})
		}
		if got := shortage(sets, LargeTrash); got != c.want {
			t.Errorf("%s: %d, not %d", c.what, got, c.want)
		}
	}
}

func TestShortageOfBricks(t *testing.T) {
	brick := func(disk, bytes, inodes uint64) Available {
		return Available{Bytes: Supply{6000, bytes}, Inodes: Supply{6000, inodes}, Disk: disk}
	}
	for _, c := range []struct {
		what          string
		sets          [][]Available
		bytes, inodes int64
	}{
		{"one copy lacks inodes, and the fuller one does not", [][]Available{{brick(1, 900, 900), brick(2, 5000, 300)}},
			0, 420},
		{"a copy is on btrfs", [][]Available{{brick(1, 900, 900), {Bytes: Supply{6000, 900}}}}, 0, 0},
		{"a set is offline", [][]Available{{brick(1, 900, 900)}, nil}, 0, 0},
		{"a shared disk counts once", [][]Available{{brick(1, 540, 900)}, {brick(1, 540, 900)}, {brick(1, 540, 900)}},
			180, 0},
		{"size limits share nothing", [][]Available{{brick(0, 540, 900)}, {brick(0, 540, 900)}}, 360, 0},
	} {
		if bytes, inodes := TrashShortage(c.sets, LargeTrash, LargeTrash); bytes != c.bytes || inodes != c.inodes {
			t.Errorf("%s: %d bytes and %d inodes, not %d and %d", c.what, bytes, inodes, c.bytes, c.inodes)
		}
	}
}

// Live files take 94 % of a volume, so the trash cannot leave the usual reserve free.
func TestTrashOfNearlyFullVolume(t *testing.T) {
	for held, want := range map[int64]int64{100: 0, 300: 0, 500: 260} {
		sets := [][]Available{{{Bytes: Supply{Total: 10000, Free: uint64(600 - held)}}}}
		if bytes, _ := TrashShortage(sets, held, 0); bytes != want {
			t.Errorf("a trash of %d has to give up %d, not %d", held, bytes, want)
		}
	}
}
