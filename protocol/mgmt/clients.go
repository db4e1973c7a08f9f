package mgmt

import (
	"cmp"
	"time"
)

// Commands about machines that mount volumes.
var (
	// ProcessCredential lets a process of root's on the daemon's machine prove to other machines that it is of the
	// pool.
	ProcessCredential = Method[None, *Credential]{"credential", Processes}
	// ClientInvite makes an invitation for a machine outside the pool.
	ClientInvite = Method[InviteReq, *Invitation]{"client invite", Root}
	// ClientAdmit notes the key of the machine that has the secret of an invitation.
	ClientAdmit = Method[AdmitReq, *Admitted]{"client admit", Anyone}
	// ClientCertify notes the key of a machine that has come by a stream of KindCertified.
	ClientCertify = Method[CertifyReq, *Admitted]{"client certify", Anyone}
	// ClientTrust tells an invited machine how the servers are recognized now. Others are refused.
	ClientTrust = Method[None, *Trust]{"client trust", Anyone}
	// ClientList lists the machines that were invited.
	ClientList = Method[None, []InvitedClient]{"client list", Root}
	// ClientInvitations lists the invitations that can still be used.
	ClientInvitations = Method[None, []OpenInvitation]{"client invitations", Root}
	// ClientRevoke ends the invitation of a machine, and its connections.
	ClientRevoke = Method[NameReq, None]{"client revoke", Root}
)

// InviteReq names a machine, and what it may use.
type InviteReq struct {
	Name string `json:"name"`
	Grant
}

// A Grant is what an invited machine may use.
type Grant struct {
	Volume   string `json:"volume,omitempty"` // "": all
	Dir      string `json:"dir,omitempty"`    // in the volume; "": all of it
	ReadOnly bool   `json:"readOnly,omitempty"`
}

// String is the grant in the words of gofs client invite.
func (g Grant) String() string {
	text := cmp.Or(g.Volume, "all")
	if g.Dir != "" {
		text += ":" + g.Dir
	}
	if g.ReadOnly {
		text += " ro"
	}
	return text
}

// InvitedClient is a machine outside the pool that may mount volumes.
type InvitedClient struct {
	Name   string  `json:"name"`
	Key    string  `json:"key"` // the fingerprint of its key
	Grants []Grant `json:"grants"`
	// Until is the end of the certificate with which it came; zero: it was invited.
	Until time.Time `json:"until,omitzero"`
}

// An OpenInvitation is one that no machine has used yet.
type OpenInvitation struct {
	Name string `json:"name"`
	Grant
	Expires time.Time `json:"expires"`
}

// CertifyReq has the fingerprint of a machine's key.
type CertifyReq struct {
	Key string `json:"key"`
}

// Admitted tells a machine as what the pool knows it.
type Admitted struct {
	Name string `json:"name"`
	Trust
}

// Trust is how the servers of a pool are recognized.
type Trust struct {
	Authority []byte `json:"authority"` // the public key of the pool's authority
	// Servers are names and addresses of the pool's servers. The daemons there can prove that they are of the pool.
	Servers []string `json:"servers,omitempty"`
}

// Credential is identity.Credential.
type Credential struct {
	Key         []byte   `json:"key"`              // private; PKCS #8
	Certificate []byte   `json:"certificate"`      // X.509
	Former      [][]byte `json:"former,omitempty"` // certificates by the pool's earlier authorities
	Trust
}

// ServerCredential is the file in a daemon's directory with a Credential for mounts that begin while it is down.
const ServerCredential = "credential.json"
