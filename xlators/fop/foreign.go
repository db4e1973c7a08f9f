package fop

// AdoptedXattr is on an inode that another program put on the brick (internal). A copy of its directory that lacks its
// name has not removed it.
const AdoptedXattr = "trusted.glusterfs.gofs-adopted"

// ForeignXattr (internal) is on the root of a brick that had files before the volume was created. A heal daemon removes
// it when it has gone through all of them.
const ForeignXattr = "trusted.glusterfs.gofs-foreign"
