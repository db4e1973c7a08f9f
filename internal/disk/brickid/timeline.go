package brickid

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gofs/gofs/internal/durable"
)

// TimelineFile is beside File, and says how often the volume had been restored to a snapshot when the brick last
// started.
const TimelineFile = File + "-timeline"

// SetBackFile is there while the brick refuses to start because its disk was set back to an older state. The proof is
// on the server's own disk, which an import may not have.
const SetBackFile = File + "-set-back"

// Timeline returns that number for the brick in dir, or 0 if it has none.
func Timeline(dir string) uint64 {
	text, _ := os.ReadFile(filepath.Join(dir, ".glusterfs", TimelineFile))
	n, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	return n
}

// WriteTimeline records it durably.
func WriteTimeline(dir string, n uint64) error {
	return durable.WriteFile(filepath.Join(dir, ".glusterfs", TimelineFile), fmt.Appendln(nil, n), 0o600)
}
