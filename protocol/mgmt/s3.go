package mgmt

// The commands about S3's buckets and keys (docs/manual/s3.md). A change returns when the S3 servers apply it, or have
// had some time to. One that takes access away fails unless all nodes confirm it, but stays committed.
var (
	// BucketCreate serves a directory as a bucket.
	BucketCreate = Method[BucketReq, *NewBucket]{"s3 bucket create", Root}
	// BucketList lists the buckets by name.
	BucketList = Method[None, []S3Bucket]{"s3 bucket list", Root}
	// BucketSet makes a bucket public or private.
	BucketSet = Method[BucketSetReq, *S3Reply]{"s3 bucket set", Root}
	// BucketDelete stops serving a bucket, and takes it from the keys. Its files stay.
	BucketDelete = Method[NameReq, *DeletedBucket]{"s3 bucket delete", Root}

	// KeyCreate makes a key. Its secret is shown this once.
	KeyCreate = Method[KeyReq, *NewKey]{"s3 key create", Root}
	// KeyList lists the keys by name, without their secrets.
	KeyList = Method[None, []S3Key]{"s3 key list", Root}
	// KeySet changes what a key may do.
	KeySet = Method[KeySetReq, *S3Reply]{"s3 key set", Root}
	// KeyRevoke ends a key.
	KeyRevoke = Method[NameReq, *S3Reply]{"s3 key revoke", Root}

	// S3Overview asks all nodes about their S3 servers.
	S3Overview = Method[None, *S3Service]{"s3 overview", Root}

	// MemberS3 asks a node about its S3 server. The reply is nil while the pool has no bucket.
	MemberS3 = Method[None, *S3Server]{"peer s3", Members}
	// MemberAwaitS3 gives a node's S3 server some time to apply the log up to AwaitReq.Index, and to listen.
	MemberAwaitS3 = Method[AwaitReq, *S3Progress]{"peer await s3", Members}
)

// BucketReq asks for a bucket.
type BucketReq struct {
	Name   string `json:"name"`
	Volume string `json:"volume"`
	Path   string `json:"path,omitempty"` // "" for the volume's root
	Public bool   `json:"public,omitempty"`
}

// BucketSetReq changes a bucket.
type BucketSetReq struct {
	Name string `json:"name"`
	What string `json:"what"` // BucketPublic or BucketPrivate
}

// The values of BucketSetReq.What.
const BucketPublic, BucketPrivate = "public", "private"

// KeyReq asks for a key.
type KeyReq struct {
	Name     string   `json:"name"`
	Buckets  []string `json:"buckets"`
	ReadOnly bool     `json:"readOnly,omitempty"`
	User     string   `json:"user,omitempty"` // USER[:GROUP], as names or numbers; "" for root
	// ID and Secret are credentials that applications already have. Without them the pool makes new ones.
	ID     string `json:"id,omitempty"`
	Secret string `json:"secret,omitempty"`
}

// KeySetReq changes a key. What it leaves out stays.
type KeySetReq struct {
	Name     string   `json:"name"`
	Buckets  []string `json:"buckets,omitzero"` // replaces the list
	ReadOnly *bool    `json:"readOnly,omitempty"`
	User     string   `json:"user,omitempty"` // as in KeyReq
}

// S3Reply is the reply to a change.
type S3Reply struct {
	// Warnings name the nodes through which the change does not work yet, and say why.
	Warnings []string `json:"warnings,omitempty"`
}

// NewBucket is the reply to BucketCreate.
type NewBucket struct {
	S3Bucket
	S3Reply
	Endpoint string `json:"endpoint"` // the URL to give to applications
}

// DeletedBucket is the reply to BucketDelete.
type DeletedBucket struct {
	S3Bucket
	S3Reply
}

// NewKey is the reply to KeyCreate. It has the secret, unless the request had it.
type NewKey struct {
	S3Key
	S3Reply
	Endpoint string `json:"endpoint"` // as in NewBucket
	// OwnCertificate says that this node shows the operator's certificate, and not one from the pool's authority.
	OwnCertificate bool `json:"ownCertificate,omitempty"`
}

// S3Service describes the pool's S3 servers.
type S3Service struct {
	Endpoint  string     `json:"endpoint,omitempty"` // as in NewBucket; "" while there is no bucket
	Servers   []S3Server `json:"servers"`            // by the node's name; none while there is no bucket
	Addresses []Address  `json:"addresses"`          // the floating ones
}

// S3ServerName is the ProcessState.Name of an S3 server.
const S3ServerName = "S3 Server"

// An S3Server is a node's S3 server, as its daemon sees it.
type S3Server struct {
	Node    string `json:"node"`              // its name
	Online  bool   `json:"online"`            // it answers the daemon, and listens
	Problem string `json:"problem,omitempty"` // why it is not online
	Missing string `json:"missing,omitempty"` // the path of its program, if that is not installed
	PID     int    `json:"pid,omitempty"`

	Port          int    `json:"port,omitempty"`
	Endpoint      string `json:"endpoint,omitempty"`
	PlainEndpoint string `json:"plainEndpoint,omitempty"`

	// These are the sums of the counters in Status.
	Requests     uint64 `json:"requests"`
	ClientErrors uint64 `json:"clientErrors"`
	ServerErrors uint64 `json:"serverErrors"`

	Status *S3Status `json:"status,omitempty"` // nil if it does not answer
}

// S3Progress says how far a node's S3 server has followed a change.
type S3Progress struct {
	// Stale says that a process may still be serving by an earlier configuration.
	Stale bool `json:"stale,omitempty"`
	// Problem is why the change does not work through this node; "" if it does.
	Problem string `json:"problem,omitempty"`
}
