package rebalance

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/gofs/gofs/ec/disperse"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// A dispersed set's space is that of its data fragments, and so is what an inode takes of it.
func TestPurgeKnowsFragments(t *testing.T) {
	var text string
	for i := range 6 {
		text += fmt.Sprintf("volume b%d\n type storage/mem\nend-volume\n", i)
	}
	text += "volume set\n type cluster/disperse\n option redundancy 2\n subvolumes b0 b1 b2 b3 b4 b5\nend-volume\n"
	cfg := Config{Log: slog.New(slog.DiscardHandler),
		Types: map[string]xlator.New{"storage/mem": mem.New, "cluster/disperse": disperse.New}}
	g, err := cfg.buildForTrash(text)
	if err != nil {
		t.Fatal(err)
	}
	defer g.top.Close()
	if g.fragments != 4 {
		t.Errorf("a file of 4+2 has %d data fragments", g.fragments)
	}
}
