package mgmt

import "net/netip"

// The commands about floating addresses (docs/manual/nfs.md).
var (
	// AddressAdd returns once a node has the address, or has had a few seconds to take it.
	AddressAdd = Method[AddressReq, *Address]{"address add", Root}
	// AddressRemove takes the IP address as the name, with or without a prefix length. It returns when no node has it.
	AddressRemove = Method[NameReq, None]{"address remove", Root}
	// AddressList lists them in their order, as this node knows them.
	AddressList = Method[None, []Address]{"address list", Root}

	// MemberRenew asks the leader which addresses the calling node may have now.
	MemberRenew = Method[RenewReq, *RenewReply]{"peer renew addresses", Members}
	// MemberUnfit asks the leader why each node cannot take each address, by Address.ID and then by the node's UUID.
	MemberUnfit = Method[None, map[string]map[string]string]{"peer unfit", Members}
)

// AddressReq describes a new floating address.
type AddressReq struct {
	Address string `json:"address"` // with the length of its network's prefix, such as 10.0.0.100/24
	// Interface is its name on all nodes. By default each takes the one that has an address in that network.
	Interface string `json:"interface,omitempty"`
}

// An Address is a floating address.
type Address struct {
	Address   netip.Prefix `json:"address"`
	Interface string       `json:"interface,omitempty"`
	Node      string       `json:"node,omitempty"` // the name of the one that has it
	State     AddressState `json:"state"`
	// Unfit says why nodes cannot take it, by their names. It is empty while the pool has no leader.
	Unfit map[string]string `json:"unfit,omitempty"`
}

// An AddressState says whether clients reach an address.
type AddressState string

// The states of an address.
const (
	AddressServed   AddressState = "served"
	AddressMoving   AddressState = "moving"
	AddressUnserved AddressState = "unserved" // no node can take it, or the pool has no majority
)

// RenewReq is a node's sign of life.
type RenewReq struct {
	Node string `json:"node"` // its UUID
	// Unfit has each address that the node knows, by its ID, and says why the node cannot serve it; "" if it can.
	Unfit map[string]string `json:"unfit"`
	// CutOff is a volume that its NFS server has lately been unable to reach, although the volume was available.
	CutOff string `json:"cutOff,omitempty"`
	// S3Down: it should have an S3 server, and that does not answer or listen.
	S3Down bool `json:"s3Down,omitempty"`
	// Stopping: its daemon is about to end.
	Stopping bool `json:"stopping,omitempty"`
}

// RenewReply reflects all changes of the configuration that were made before the request was sent.
type RenewReply struct {
	Incarnations map[string]uint64 `json:"incarnations,omitempty"` // of the addresses that the node has, by their IDs
}
