package fuse

import (
	"cmp"
	"encoding/binary"
	"slices"
	"syscall"
)

// The kernel keeps inodes as long as the machine has memory, and this process has a node for each. One find(1) through
// millions of files would take gigabytes. So above Options.MostNodes the kernel is asked to forget those that were
// looked up longest ago. It keeps what programs use.

// pruneShare is the part of the nodes that goes at once, as a divisor.
const pruneShare = 8

// countAdded wakes pruneNodes, but not for each new node: all of them may be in use. mu is held.
func (t *nodeTable) countAdded() {
	if t.added++; t.most == 0 || len(t.byID) <= t.most || t.added < t.most/pruneShare {
		return
	}
	t.added = 0
	select {
	case t.crowded <- struct{}{}:
	default:
	}
}

// oldest returns the nodes that are too many. They count as used now, or those that stay would be chosen each time.
func (t *nodeTable) oldest() (ids []uint64) {
	type use struct {
		at uint64
		n  *node
	}
	t.mu.RLock()
	all := make([]use, 0, len(t.byID))
	for _, n := range t.byID {
		all = append(all, use{n.used, n})
	}
	t.mu.RUnlock()
	slices.SortFunc(all, func(a, b use) int { return cmp.Compare(a.at, b.at) })
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, u := range all[:max(0, len(all)-t.most+t.most/pruneShare)] {
		u.n.used = t.uses
		ids = append(ids, u.n.id)
	}
	return ids
}

// pruneNodes keeps the nodes few until the mount ends.
func (b *Bridge) pruneNodes() {
	for {
		select {
		case <-b.mounted.Done():
			return
		case <-b.nodes.crowded:
		}
		if d := b.device.Load(); d != nil && d.prune(b.nodes.oldest()) == syscall.EINVAL {
			b.log.Info("this kernel evicts inodes only under memory pressure; lru-limit requires Linux 6.18")
			return
		}
	}
}

// notifyPrune is FUSE_NOTIFY_PRUNE, of Linux 6.18.
const notifyPrune = 9

// prune has the kernel forget the nodes that nothing uses. The message is fuse_out_header (length, code, 8 bytes of
// zero), fuse_notify_prune_out (count, 12 bytes of zero), and the ids.
func (d *device) prune(ids []uint64) error {
	const head = 32
	m, order := make([]byte, head, head+8*len(ids)), binary.NativeEndian
	order.PutUint32(m, uint32(cap(m)))
	order.PutUint32(m[4:], notifyPrune)
	order.PutUint32(m[16:], uint32(len(ids)))
	for _, id := range ids {
		m = order.AppendUint64(m, id)
	}
	return d.write(m)
}
