package xlator

import "github.com/gofs/gofs/xlators/fop"

// ReadHalves retries a read that has failed with err as two smaller ones, which meet at a multiple of unit. If every
// copy has a corrupt block somewhere in the range, that lets each part come from a copy where it is intact. read should
// call ReadHalves in turn. A range that cannot be divided fails with err.
func ReadHalves(buf []byte, off, unit int64, err error,
	read func(buf []byte, off int64) (*fop.ReadvReply, error)) (*fop.ReadvReply, error) {

	units := (off%unit + int64(len(buf)) + unit - 1) / unit
	if units < 2 {
		return nil, err
	}
	n := int(units/2*unit - off%unit)
	reply, err := read(buf[:n], off)
	if err != nil || reply.N < n {
		return reply, err
	}
	if reply, err = read(buf[n:], off+int64(n)); err == nil {
		reply.N += n
	}
	return reply, err
}
