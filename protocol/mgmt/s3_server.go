package mgmt

import (
	"net/netip"
	"time"
)

// What a daemon and its node's S3 server say to each other (docs/design/s3.md). The server is a program of its own,
// which may have been upgraded before the daemon, so these types only gain fields.

// S3ConfigID is the name under which the S3 server watches its S3Config, as JSON, the way other children watch a
// volfile. It has secrets, so only root gets it, on the daemon's local socket.
const S3ConfigID = "gofs.s3"

// AskS3Status asks the S3 server what it is doing.
var AskS3Status = Method[None, *S3Status]{"s3 status", Root}

// S3Config is all that an S3 server knows of the pool.
type S3Config struct {
	// Revision rises with every change of the buckets or keys.
	Revision  uint64 `json:"revision"`
	Level     int    `json:"level"`               // the pool's feature level
	Port      int    `json:"port"`                // for HTTPS
	PlainPort int    `json:"plainPort,omitempty"` // for HTTP; 0 for none
	// Floating has all floating addresses of the pool. A server that listens on one address only also listens on these,
	// whether or not its node has them at the moment (internal/freebind).
	Floating []netip.Addr `json:"floating,omitempty"`
	// Certificates has one for each name and address of the node, or only the operator's. A client is shown the first
	// that fits the name which it asks for, or else the address which it has connected to, or else the first of all.
	Certificates []S3Certificate `json:"certificates"`
	Buckets      []S3Bucket      `json:"buckets"`
	Keys         []S3Key         `json:"keys"`
}

// An S3Certificate is a certificate chain and its private key, in PEM.
type S3Certificate struct {
	Chain string `json:"chain"`
	Key   string `json:"key"`
}

// An S3Bucket is a directory that is served as a bucket. What applications set through S3, such as its versioning, is
// stored in the directory.
type S3Bucket struct {
	Name    string    `json:"name"`
	Volume  string    `json:"volume"`
	Path    string    `json:"path"` // from the volume's root, clean, with a leading slash
	Created time.Time `json:"created"`
	// Public lets anybody get the objects that the user nobody can read, without a key. They cannot list them.
	Public bool `json:"public,omitempty"`
	// LockMode is that of the locks which objects can have on its volume: GOVERNANCE or COMPLIANCE, or "" for none.
	LockMode string `json:"lockMode,omitempty"`
	Stopped  bool   `json:"stopped,omitempty"` // its volume is not started
}

// An S3Key is the credential of an application.
type S3Key struct {
	Name    string    `json:"name"`
	ID      string    `json:"id"`               // the access key ID
	Secret  string    `json:"secret,omitempty"` // the secret access key. Listings leave it out
	Created time.Time `json:"created"`

	Buckets  []string `json:"buckets"` // the only ones that it may use
	ReadOnly bool     `json:"readOnly,omitempty"`
	// The key acts as this user: permissions apply to it, and it owns the files that it creates.
	UID uint32 `json:"uid"`
	GID uint32 `json:"gid"`
}

// S3Status describes a node's S3 server.
type S3Status struct {
	Revision uint64 `json:"revision"`          // of the S3Config that it applies
	Problem  string `json:"problem,omitempty"` // why it does not listen; "" if it does
	// Buckets has the counters since the process began, by the bucket's name.
	Buckets map[string]S3Counters `json:"buckets,omitempty"`
	// Unreachable says, by the bucket's name, why the last attempt to reach its directory has failed.
	Unreachable map[string]string `json:"unreachable,omitempty"`
}

// S3Counters count the use of a bucket through one server.
type S3Counters struct {
	Requests     map[string]uint64 `json:"requests"`     // by the operation, such as "PutObject"
	ClientErrors uint64            `json:"clientErrors"` // replies with a status of 4xx
	ServerErrors uint64            `json:"serverErrors"` // and of 5xx
	Read         uint64            `json:"read"`         // bytes of objects
	Written      uint64            `json:"written"`      // likewise
}
