package recovery

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"math"
	"sync/atomic"

	"github.com/gofs/gofs/xlators/fop"
)

// deriveGFID returns the GFID for a request's number, which nobody can predict without the key. The GFIDs of
// consecutive requests share their first two bytes, which name the directory of their handles (.glusterfs/xx/yy). With
// random ones, each handle would be in a directory that the brick has to read or create first.
func deriveGFID(key cipher.Block, request uint64) fop.GFID {
	const inARow = 11 // bits of the request's number: some hundred files
	var g, row fop.GFID
	binary.BigEndian.PutUint64(g[:], request)
	key.Encrypt(g[:], g[:])
	row[15] = 1
	binary.BigEndian.PutUint64(row[:], request>>inARow)
	key.Encrypt(row[:], row[:])
	copy(g[:2], row[:])
	g[6] = g[6]&0x0f | 0x40 // version 4, as fop.NewGFID
	g[8] = g[8]&0x3f | 0x80
	return g
}

// NewGFIDSource returns the function from which a front end above NewTranslator takes the GFIDs of new inodes. They
// are cheaper for the bricks than those of fop.NewGFID. The function is safe for concurrent use.
func NewGFIDSource() func() fop.GFID {
	const requestsPerInode = 16 // about as in a mount
	random := fop.NewGFID()
	key, _ := aes.NewCipher(random[:]) // it fails only for another length
	var request atomic.Uint64
	return func() fop.GFID { return deriveGFID(key, request.Add(requestsPerInode)) }
}

// gfid returns the GFID of what a request creates. It is the same when another process gets the request again.
func (m *Memory) gfid(request uint64) fop.GFID { return deriveGFID(m.gfids, request) }

// Name returns a unique name for the mount, which is the same in all its processes.
func (m *Memory) Name() string {
	name := m.gfid(math.MaxUint64)
	return name.String()
}

// secret is like Name, but no other client learns it.
func (m *Memory) secret() fop.GFID { return m.gfid(math.MaxUint64 - 1) }

// requester is like secret, but the clients that recover this one's operations learn it.
func (m *Memory) requester() fop.GFID { return m.gfid(math.MaxUint64 - 2) }
