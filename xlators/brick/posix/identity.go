package posix

import (
	"fmt"
	"strings"

	"github.com/gofs/gofs/internal/disk/brickid"
)

// checkIdentity refuses a directory that is another brick than id.
func (b *brick) checkIdentity(id string) error {
	if id == "" {
		return nil
	}
	has, err := brickid.Read(b.dir)
	if err != nil || has == "" || has == id {
		return err
	}
	brick, _, _ := strings.Cut(id, "#")
	if earlier, _, _ := strings.Cut(has, "#"); earlier == brick {
		return fmt.Errorf("directory %s is an old copy of brick %s, which has since been replaced; mount the current "+
			"disk, or rebuild this one with gofs volume reset-brick", b.dir, brick)
	}
	return fmt.Errorf(
		"directory %s is brick %s and not %s: disks or paths were swapped; move each back to its original path",
		b.dir, has, id)
}
