package pool

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
)

// infoName is the file that holds this node's UUID.
const infoName = "gofsd.info"

// ownUUID reads the node's UUID, which is made at the first start. A damaged file is written again with the UUID that
// state.json has. Without state.json it gets a new UUID, but only if nothing here belongs to the old one.
func ownUUID(dir string, log *slog.Logger) (string, error) {
	file := filepath.Join(dir, infoName)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		uuid := fop.NewGFID().String()
		return uuid, writeIdentity(file, uuid)
	}
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(text)) {
		if uuid, ok := strings.CutPrefix(strings.TrimSpace(line), "UUID="); ok && validUUID(uuid) {
			return uuid, nil
		}
	}
	uuid, _, err := store.Saved(dir)
	switch {
	case err == nil && validUUID(uuid):
	case unused(dir):
		uuid = fop.NewGFID().String()
	default:
		return "", fmt.Errorf("%s is damaged and does not contain this node's UUID. Add a line UUID=... to it; gofs "+
			"pool list on any other node shows the value", file)
	}
	log.Warn("the file with this node's UUID was damaged; recreating it", "file", file, "uuid", uuid)
	return uuid, writeIdentity(file, uuid)
}

func writeIdentity(file, uuid string) error {
	return durable.WriteFile(file, fmt.Appendf(nil, "UUID=%s\noperating-version=%d\n", uuid, volgen.OpVersion), 0o600)
}

func validUUID(s string) bool {
	_, err := fop.ParseGFID(s)
	return err == nil
}

// unused tells whether there is no configuration in dir, of this node or a pool.
func unused(dir string) bool {
	for _, name := range []string{store.LogName, savedName} {
		if _, err := os.Lstat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return false
		}
	}
	return true
}
