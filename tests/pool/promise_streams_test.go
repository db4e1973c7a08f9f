package pool

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"
)

// A stream is a large file that one client overwrites from end to end, and the other reads likewise. So faults find
// bursts of writes under way, and data that was read ahead. Its sectors are those of an image. The one after its blocks
// names the last step that has synced them all.
const streamBlocks, streamBlockSize = 12, 1 << 20

func streamOf(client int) string { return fmt.Sprint("/stream", client) }

func (p *programs) writeStream() {
	for n := range p.numbers(500 * time.Millisecond) {
		p.step("stream", streamOf(p.Client), &n, func(path string) error {
			return withFile(path, os.O_CREATE|os.O_WRONLY, func(f *os.File) error {
				for block := range streamBlocks {
					if _, err := f.Write(bytes.Repeat(imageSector(block, n), streamBlockSize/sector)); err != nil {
						return err
					}
				}
				return inOrder(f.Sync, func() error { _, err := f.Write(imageSector(streamBlocks, n)); return err })
			})
		})
	}
}

// readStream follows the other client's stream, which must never go back behind a step that it has named.
func (p *programs) readStream() {
	seen := 0
	for n := range p.numbers(3 * time.Second) {
		p.step("follow", streamOf(1-p.Client), &n, func(path string) (err error) {
			seen, err = checkStream(path, seen)
			return err
		})
	}
}

// checkStream reads a stream. Each sector must be from a step no earlier than synced, or than the stream itself says.
// It returns the later of the two.
func checkStream(path string, synced int) (int, error) {
	err := withFile(path, os.O_RDONLY, func(f *os.File) error {
		data := make([]byte, streamBlockSize)
		if _, err := f.ReadAt(data[:sector], streamBlocks*streamBlockSize); err != nil && err != io.EOF {
			return err
		}
		synced = max(synced, int(binary.BigEndian.Uint32(data[4:])))
		for block := 0; block < streamBlocks && synced > 0; block++ {
			if _, err := io.ReadFull(f, data); err != nil {
				return err
			}
			if err := checkSectors(data, block, synced); err != nil {
				return err
			}
		}
		return nil
	})
	if synced == 0 && errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	return synced, err
}
