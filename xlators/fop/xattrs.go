package fop

import "strings"

// XattrTraits say how gofs treats an xattr that is stored on a brick. An application's own xattrs have none.
type XattrTraits uint8

const (
	// XattrInternal is hidden from applications, which cannot set it either. All xattrs in the table are.
	XattrInternal XattrTraits = 1 << iota
	// XattrPerBrick may differ between good copies, so the healer neither compares nor copies it.
	XattrPerBrick
	// XattrClientState is maintained by the client's translators. Whoever may change the inode may change it.
	XattrClientState
	// XattrServersOnly may be set only from a server of the pool, because a wrong value would damage the brick.
	XattrServersOnly
	// XattrCached is small and read by most lookups, so the brick keeps it in memory. Failing to read it is an error.
	XattrCached
	// XattrDirty holds counters that a client raises with its lock, to announce a change.
	XattrDirty
	// XattrUnservable means that the bytes on the brick are not the file's contents.
	XattrUnservable
)

// internalXattrs is the one table of internal xattrs, and is never modified. The first matching row applies. A name
// that ends in * is a prefix, and the rest of the xattr's name must then contain the second column.
var internalXattrs = [...]struct {
	name, containing string
	traits           XattrTraits
}{
	{DirtyXattr, "", XattrClientState | XattrCached | XattrPerBrick | XattrDirty},
	{MarkPrefix + "*", "", XattrClientState | XattrCached | XattrPerBrick},
	{LayoutXattr + "*", "", XattrClientState | XattrCached},
	{GenerationXattr, "", XattrClientState | XattrCached},
	{AdoptedXattr, "", XattrClientState},
	{DeleterXattr, "", XattrClientState},
	{ShardPrefix + "*", "", XattrCached},
	{ReceiptsXattr, "", XattrCached | XattrPerBrick},                                      // healed as data
	{FragmentXattr, "", XattrClientState | XattrCached | XattrPerBrick | XattrUnservable}, // outside a dispersed set
	{"trusted.ec.*", "", XattrClientState | XattrCached | XattrPerBrick},

	{GFIDXattr, "", XattrServersOnly | XattrPerBrick},
	{PathXattrPrefix + "*", "", XattrServersOnly | XattrPerBrick},
	{VolumeIDXattr, "", XattrServersOnly | XattrPerBrick},
	{ChecksumXattr, "", XattrServersOnly | XattrPerBrick},
	{TimesXattr, "", XattrPerBrick},          // healed as times
	{StoredLabel, "", 0},                     // applications see it as Label
	{Label, "", XattrPerBrick},               // the one that the brick's own kernel has set
	{"trusted.SGI_ACL_*", "", XattrPerBrick}, // XFS's view of the ACLs
	{"glusterfs.*", "", XattrPerBrick},

	// Features of GlusterFS that gofs does not have.
	{BadFileXattr, "", XattrPerBrick | XattrUnservable},
	{"trusted.bit-rot.*", "", XattrPerBrick},
	{"trusted.pgfid.*", "", XattrPerBrick},
	{QuotaPrefix + "*", "", XattrServersOnly | XattrPerBrick}, // only read when a volume is taken over
	{"trusted.glusterfs.volume-mark*", "", XattrServersOnly | XattrPerBrick},
	{"trusted.glusterfs.*", ".xtime", XattrServersOnly | XattrPerBrick},
	{"trusted.glusterfs.*", ".stime", XattrServersOnly | XattrPerBrick},
	{"trusted.glusterfs.*", ".entry_stime", XattrServersOnly | XattrPerBrick},

	{"trusted.glusterfs.*", "", XattrServersOnly},
	{"trusted.*", ".glusterfs.", 0},
}

// XattrIs reports whether the xattr that a brick stores under this name has any of the traits.
func XattrIs(name string, traits XattrTraits) bool {
	for i := range internalXattrs {
		row := &internalXattrs[i]
		prefix, open := strings.CutSuffix(row.name, "*")
		if rest, ok := strings.CutPrefix(name, prefix); ok && (open || rest == "") && strings.Contains(rest,
			row.containing) {
			return (row.traits|XattrInternal)&traits != 0
		}
	}
	return false
}

// IsRootsXattr reports whether an xattr belongs to an application of root's: it is trusted.* but not internal.
func IsRootsXattr(name string) bool {
	return strings.HasPrefix(name, "trusted.") && !XattrIs(name, XattrInternal)
}

// DirtyMark returns the xattr among xs that is XattrDirty, if there is one.
func DirtyMark(xs []Xattr) (Xattr, bool) {
	for _, x := range xs {
		if XattrIs(x.Name, XattrDirty) {
			return x, true
		}
	}
	return Xattr{}, false
}
