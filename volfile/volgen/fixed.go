package volgen

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The values of a boolean option that is fixed, with their synonyms.
var (
	alwaysOn  = []string{"on", "yes", "true", "enable", "1"}
	alwaysOff = []string{"off", "no", "false", "disable", "0"}
)

// fixed are options of which one value describes what gofs always does: volume create sets some, as GlusterFS does, and
// people others. The value is shown as it was set. Other values are refused, unless the option is in moot.
var fixed = []struct {
	key    string
	values []string
}{
	{"cluster.lookup-unhashed", alwaysOn},
	{"cluster.metadata-self-heal", alwaysOff},
	{"cluster.data-self-heal", alwaysOff},
	{"cluster.entry-self-heal", alwaysOff},
	{"cluster.eager-lock", alwaysOn},
	{"cluster.granular-entry-heal", alwaysOn},
	{"cluster.use-anonymous-inode", alwaysOn},
	{"features.acl", alwaysOn},
	{"features.ctime", alwaysOn},
	{"network.remote-dio", alwaysOff},
	{"nfs.acl", alwaysOn},
	{"nfs.enable-ino32", alwaysOff},
	{"nfs.export-dirs", alwaysOn},
	{"nfs.export-volumes", alwaysOn},
	{"nfs.exports-auth-enable", alwaysOff},
	{"nfs.nlm", alwaysOn},
	{"nfs.port", []string{"2049"}},
	{"nfs.register-with-portmap", alwaysOn},
	{"nfs.rpc-auth-null", alwaysOn},
	{"nfs.rpc-auth-unix", alwaysOn},
	{"performance.client-io-threads", alwaysOff},
	{"performance.io-cache", alwaysOff},
	{"performance.parallel-readdir", alwaysOff},
	{"performance.strict-o-direct", alwaysOn},
	{"server.manage-gids", alwaysOff},
	{"storage.fips-mode-rchecksum", alwaysOn},
	{"storage.gfid2path-separator", []string{":"}},
	{"transport.address-family", []string{"inet", "inet6"}},
}

// isFixed tells whether the value is what gofs always does.
func isFixed(key, value string) bool {
	for _, f := range fixed {
		if f.key == key {
			return slices.Contains(f.values, strings.ToLower(value))
		}
	}
	return false
}

func checkFixed(key, value string, values []string) error {
	if slices.Contains(values, strings.ToLower(value)) {
		return nil
	}
	shown := values
	if len(values) == len(alwaysOn) { // the synonyms go without saying
		shown = values[:1]
	}
	text := fmt.Sprintf("option %s can only be %s in gofs", key, strings.Join(shown, " or "))
	if why := reason(key); why != "" {
		text += ": " + why
	}
	return errors.New(text)
}
