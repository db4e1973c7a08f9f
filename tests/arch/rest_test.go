package arch

import (
	"regexp"
	"strings"
	"testing"
)

// onlyByRoot are the methods of the command line that the REST API does not offer, and why.
var onlyByRoot = map[string]string{
	"LoginCreate":       "a stolen token would make others, and outlive its revocation",
	"LoginRevoke":       "a stolen token would lock the operator out",
	"LoginAuthority":    "the connection has shown it already",
	"GetState":          "it writes to any path of the server",
	"PoolCompare":       "it would let a login test guesses of the webhooks' secrets",
	"PeerConfirm":       "the pool that is to be confirmed can create logins",
	"PeerUseInvitation": "the node forgets its logins when it joins",
	"PeerReplace":       "it is a step of an import",
	"PoolImport":        "the pool that needs it has no logins, and it reads any path of the servers",
	"PoolBackup":        "a stolen token would get the pool's secret",
	"PoolRestore":       "a stolen token would make logins, and outlive its revocation",
}

// TestRESTHasAllCommands: what the command line can do, a program can do by HTTP.
func TestRESTHasAllCommands(t *testing.T) {
	const table = "server/mgmt/web/operations.go"
	names, text := files(t, ".go")
	call := regexp.MustCompile(`mgmt\.(\w+)\.(?:Call|Do)\(ctx, c\.conn`)
	for _, name := range names {
		if !strings.HasPrefix(name, "cmd/gofs/") {
			continue
		}
		for _, m := range call.FindAllStringSubmatch(text[name], -1) {
			if strings.Contains(text[table], "mgmt."+m[1]+",") == (onlyByRoot[m[1]] != "") {
				t.Errorf("%s calls %s: it belongs either in %s or in onlyByRoot", name, m[1], table)
			}
		}
	}
}
