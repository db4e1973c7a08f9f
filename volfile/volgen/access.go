package volgen

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/volfile"
)

// AllowNone as auth.allow opens the volume to no address.
const AllowNone = "none"

// AllowInsecure is the option with which a client that is admitted by its address needs no privileged port.
const AllowInsecure = "server.allow-insecure"

// PrivilegedPorts is the option of a protocol/server that requires one.
const PrivilegedPorts = "privileged-ports"

// Closed returns the options with which a volume admits servers and invited machines only, and encrypts. New volumes
// have them. Volume reset comes back to them: GlusterFS's defaults would open the volume to all.
func Closed() [][2]string { return [][2]string{{"auth.allow", AllowNone}, {"client.ssl", "on"}} }

// IsAccess tells whether an option says which machines may use the volume, or what they may do.
func IsAccess(key string) bool {
	return key == "client.ssl" || key == "features.read-only" || key == "auth.ssl-allow" ||
		key == AllowInsecure || key == NFSAllow || key == NFSReject || key == NFSAccess ||
		slices.ContainsFunc(acting, func(a spec) bool { return a.key == key && a.typ == "protocol/server" })
}

func (v *Volume) squashes() bool {
	return parse.IsOn(v.Options["server.root-squash"]) || parse.IsOn(v.Options["server.all-squash"])
}

// An Allowance is one part of auth.allow: "ADDRESS", which is for the whole volume, or "/DIR(ADDRESS|ADDRESS)".
type Allowance struct {
	Dir       string // clean and absolute
	Addresses []string
}

// ParseAllow reads auth.allow. A part that has neither form has no addresses.
func ParseAllow(list string) (out []Allowance) {
	if list == AllowNone {
		return nil
	}
	for part := range strings.SplitSeq(list, ",") {
		a := Allowance{"/", []string{part}}
		if strings.HasPrefix(part, "/") {
			dir, rest, _ := strings.Cut(part, "(")
			a = Allowance{Dir: path.Clean(dir)}
			if addresses, closed := strings.CutSuffix(rest, ")"); closed {
				a.Addresses = strings.Split(addresses, "|")
			}
		}
		out = append(out, a)
	}
	return out
}

// Invited is a machine outside the pool that may use a volume.
type Invited struct {
	Name, Key string // Key is a fingerprint
	Dir       string // "": the whole volume
	ReadOnly  bool
}

// String is NAME=KEY, and limits behind it as in a URL: ?dir=%2Fa&ro=.
func (m Invited) String() string {
	limits := url.Values{}
	if m.Dir != "" {
		limits.Set("dir", m.Dir)
	}
	if m.ReadOnly {
		limits.Set("ro", "")
	}
	return strings.TrimSuffix(m.Name+"="+m.Key+"?"+limits.Encode(), "?")
}

// ParseInvited reads the option invited of a protocol/server: Strings, with commas between them. It leaves out what it
// cannot read.
func ParseInvited(list string) (out []Invited) {
	for part := range strings.SplitSeq(list, ",") {
		machine, query, _ := strings.Cut(part, "?")
		name, key, ok := strings.Cut(machine, "=")
		if limits, err := url.ParseQuery(query); ok && err == nil {
			out = append(out, Invited{name, key, limits.Get("dir"), limits.Has("ro")})
		}
	}
	return out
}

// AllowsName tells whether auth.ssl-allow lets a machine in that was invited, or certified, under this name.
func (v *Volume) AllowsName(name string) bool {
	list, set := v.Options["auth.ssl-allow"]
	return !set || slices.ContainsFunc(strings.Split(list, ","), func(pattern string) bool {
		matches, _ := path.Match(strings.TrimSpace(pattern), name)
		return matches
	})
}

// Access returns a protocol/server with the options that server/admission reads.
func Access(v *Volume) *volfile.Node {
	n := &volfile.Node{Type: "protocol/server"}
	apply(v, n, side{brick: true})
	if v.InPool {
		n.Set("proofs", "on")
	}
	if v.InPool && v.Level >= feature.PrivilegedPorts && !parse.IsOn(v.Options[AllowInsecure]) {
		n.Set(PrivilegedPorts, "on")
	}
	if parse.IsOn(v.Options["features.read-only"]) {
		n.Set("read-only", "on")
	}
	var invited []string
	for _, m := range v.Invited {
		invited = append(invited, m.String())
	}
	if invited != nil {
		n.Set("invited", strings.Join(invited, ","))
	}
	if len(v.Detached) > 0 {
		n.Set("detached", strings.Join(v.Detached, ","))
	}
	if v.Rekeyed > 0 {
		n.Set("rekeyed", fmt.Sprint(v.Rekeyed))
	}
	return n
}

// checkAccess is CheckTogether for these options.
func checkAccess(v *Volume) error {
	if parse.IsOn(v.Options["server.ssl"]) && !parse.IsOn(v.Options["client.ssl"]) {
		return errors.New(
			"with server.ssl on and client.ssl off, no client could mount the volume; set client.ssl first")
	}
	return nil
}

// OpenNote says what the volume's auth.allow means; "": it opens nothing.
func OpenNote(v *Volume) string {
	switch allow := v.Options["auth.allow"]; {
	case allow == AllowNone:
		return ""
	case parse.IsOn(v.Options["server.ssl"]):
		return "server.ssl is on: machines in auth.allow need an invitation or a certificate, too"
	}
	who := "root"
	if v.Level < feature.PrivilegedPorts || parse.IsOn(v.Options[AllowInsecure]) {
		who = "any user"
	}
	return "warning: " + who + " on a machine that has, or spoofs, an address in auth.allow can access the volume as " +
		"any other user. 'gofs client invite' is safer; set auth.allow to none to undo this"
}
