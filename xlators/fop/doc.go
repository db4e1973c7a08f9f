// Package fop has the types of file operations ("fops"): GFID, iatt, caller, and one request and one reply type per
// fop.
//
// It imports nothing of gofs, and everything above it uses these types. Only protocol/wire knows their form on the
// network, only xlators/brick/posix their form on a disk.
//
// Conventions:
//   - An inode is named by its GFID; a directory entry by (Parent, Name). No path ever appears.
//   - Requests are read-only once they were handed to a translator, because one request may be on its way to several
//     subvolumes at once. A layer that wants to change one copies the struct first.
//   - A reply belongs to the caller that receives it.
//   - Sizes and offsets are bytes.
package fop
