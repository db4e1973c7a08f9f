package gofs

import (
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// A URL names a volume, or a file in it:
//
//	gofs://SERVER[,SERVER...][:PORT]/VOLUME[/PATH]
//
// A server is a host name, an IPv4 address, or an IPv6 address in brackets. Any one server of the pool will do, but
// only those in the URL are asked. The path is taken literally, so "%", "?" and "#" have no special meaning.
type URL struct {
	Servers []string // without brackets
	Port    int      // of all servers; 0 means 24007
	Volume  string
	Path    string // empty, or with a leading slash
}

// ParseURL splits a URL into its parts. The error matches fs.ErrInvalid.
func ParseURL(text string) (URL, error) {
	bad := func(why string) (URL, error) {
		return URL{}, pathError("parse", text,
			also{fmt.Errorf("%s; a URL has the form gofs://SERVER/VOLUME/PATH", why), fs.ErrInvalid})
	}
	rest, ok := strings.CutPrefix(text, "gofs://")
	if !ok {
		return bad("it does not begin with gofs://")
	}
	var u URL
	servers, rest, _ := strings.Cut(rest, "/")
	if i := strings.LastIndexAny(servers, ":]"); i >= 0 && servers[i] == ':' {
		port, err := strconv.ParseUint(servers[i+1:], 10, 16)
		if err != nil || port == 0 {
			return bad(fmt.Sprintf("%q is not a port", servers[i+1:]))
		}
		servers, u.Port = servers[:i], int(port)
	}
	for server := range strings.SplitSeq(servers, ",") {
		host, _, err := net.SplitHostPort(server + ":0")
		if err == nil && strings.Contains(host, ":") {
			_, err = netip.ParseAddr(host)
		}
		if err != nil || host == "" || strings.ContainsAny(host, "@ ") {
			return bad(fmt.Sprintf("%q is not a server", server))
		}
		u.Servers = append(u.Servers, host)
	}
	if u.Volume, _, _ = strings.Cut(rest, "/"); u.Volume == "" {
		return bad("it names no volume")
	}
	u.Path = rest[len(u.Volume):]
	return u, nil
}

// String is the inverse of ParseURL.
func (u URL) String() string {
	servers, port := slices.Clone(u.Servers), ""
	for i, s := range servers {
		if strings.Contains(s, ":") {
			servers[i] = "[" + s + "]"
		}
	}
	if u.Port != 0 {
		port = fmt.Sprint(":", u.Port)
	}
	return "gofs://" + strings.Join(servers, ",") + port + "/" + u.Volume + u.Path
}
