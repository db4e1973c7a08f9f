package volgen

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/volfile"
)

// NFSID is the name under which a node's NFS server asks for its volfile. No volume can have it.
const NFSID = "gofs/nfs"

// The options of NFS, with GlusterFS's names.
const (
	NFSDisable   = "nfs.disable"
	NFSAnyPort   = "nfs.ports-insecure"
	NFSAllow     = "nfs.rpc-auth-allow"
	NFSReject    = "nfs.rpc-auth-reject"
	NFSAccess    = "nfs.volume-access"
	NFSOwnGroups = "nfs.server-aux-gids"
)

// ServesNFS reports whether a value of NFSDisable, which may be unset, exports the volume.
func ServesNFS(disable string) bool { return isBool(disable) && !parse.IsOn(disable) }

// idleNFS are the other options of GlusterFS's NFS server. Each is fixed, moot or refused.
var idleNFS = strings.Fields(`
	nfs.acl nfs.addr-namelookup nfs.auth-cache-ttl-sec nfs.auth-refresh-interval-sec nfs.drc nfs.drc-size
	nfs.dynamic-volumes nfs.enable-ino32 nfs.event-threads nfs.export-dir nfs.export-dirs nfs.export-volumes
	nfs.exports-auth-enable nfs.mem-factor nfs.mount-rmtab nfs.mount-udp nfs.nlm nfs.outstanding-rpc-limit nfs.port
	nfs.read-size nfs.readdir-size nfs.register-with-portmap nfs.rpc-auth-null nfs.rpc-auth-unix nfs.rpc-statd
	nfs.trusted-sync nfs.trusted-write nfs.write-size`)

// IsNFSSetting reports whether key is an option that concerns only the NFS server, other than NFSDisable.
func IsNFSSetting(key string) bool { return strings.HasPrefix(key, "nfs.") && key != NFSDisable }

// An Export is a volume, or one of its snapshots.
type Export struct {
	Name     string // its path, without the first slash
	Volume   *Volume
	Snapshot string // its UUID; "" for the volume itself
}

// nfsAccess is Access for NFS clients. NFSAllow takes the place of auth.allow rather than adding to it, since a volume
// from GlusterFS usually has auth.allow * beside it. It also lifts server.ssl, which no NFS client could satisfy.
func nfsAccess(v *Volume) *volfile.Node {
	n, o := Access(v), v.Options
	if allow := o[NFSAllow]; allow != "" {
		if allow == "all" { // as GlusterFS shows its default
			allow = "*"
		}
		n.Set("auth.allow", allow)
		n.Set("transport.socket.ssl-enabled", "off")
	}
	if o[NFSReject] != "" && o[NFSReject] != AllowNone {
		n.Set("auth.reject", strings.Trim(o["auth.reject"]+","+o[NFSReject], ","))
	}
	if o[NFSAccess] == "read-only" {
		n.Set("read-only", "on")
	}
	for _, key := range []string{NFSAnyPort, NFSOwnGroups} {
		if parse.IsOn(o[key]) {
			n.Set(key, "on")
		}
	}
	return n
}

// NFSNote says who may use a volume with NFS, or "" if it is not exported.
func NFSNote(v *Volume) string {
	allow := cmp.Or(v.Options[NFSAllow], v.Options["auth.allow"], "*")
	switch {
	case !ServesNFS(v.Options[NFSDisable]):
		return ""
	case allow == AllowNone, v.Options[NFSAllow] == "" && parse.IsOn(v.Options["server.ssl"]):
		return "NFS admits nobody yet; list the clients in " + NFSAllow
	case v.Options[NFSAllow] == "":
		return "NFS admits the addresses in auth.allow (" + allow + "), without encryption"
	}
	return "NFS admits the addresses in " + NFSAllow + " (" + allow + "), without encryption, and whatever " +
		"auth.allow and server.ssl say"
}

// NFSGraph lists what NFS servers export: below the top is the Access of each, under its name, with NFSAnyPort,
// NFSOwnGroups and what identifies its contents. The top has the pool's feature level.
func NFSGraph(exports []Export, level feature.Level) *volfile.Graph {
	g, top := &volfile.Graph{}, &volfile.Node{Name: NFSID, Type: "nfs/server"}
	for _, e := range exports {
		n := nfsAccess(e.Volume)
		n.Name = e.Name
		if n.Set("volume-id", e.Volume.ID); e.Snapshot != "" {
			n.Set("snapshot-id", e.Snapshot)
		} else {
			n.Set("timeline", fmt.Sprint(e.Volume.Timeline))
		}
		top.Subvolumes = append(top.Subvolumes, g.Add(n).Name)
	}
	top.Set(feature.Option, level.String())
	g.Add(top)
	return g
}
