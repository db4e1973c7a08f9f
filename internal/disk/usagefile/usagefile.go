// Package usagefile reads the file in which a brick with a size limit saves how much it stores. The brick starts from
// that count, and the daemon shows it while the brick is offline.
package usagefile

import (
	"encoding/binary"
	"os"
	"path/filepath"

	"github.com/gofs/gofs/xlators/fop"
)

// Name is the file's name in .glusterfs. It holds 256 big-endian numbers of 8 bytes each.
const Name = "gofs-usage"

// Read returns the bytes that the brick in dir last counted, by the first byte of the inodes' GFIDs. They are all zero
// if the file is missing or too short.
func Read(dir string) (parts [256]int64) {
	if f, err := os.Open(filepath.Join(dir, fop.HiddenDir, Name)); err == nil {
		defer f.Close()
		_ = binary.Read(f, binary.BigEndian, parts[:]) // stores nothing if it fails
	}
	return parts
}

// Total returns the sum of Read, in bytes.
func Total(dir string) uint64 {
	var sum int64
	for _, n := range Read(dir) {
		sum += n
	}
	return uint64(max(sum, 0))
}
