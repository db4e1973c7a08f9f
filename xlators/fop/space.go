package fop

// Space is an amount of storage, as bricks grant it to clients for their buffered changes (GrantReq).
type Space struct {
	Bytes  int64 // of file data
	Inodes int64 // new files, directories or names, each including the blocks that its metadata needs
}

// Plus returns the sum of two amounts.
func (s Space) Plus(t Space) Space { return Space{s.Bytes + t.Bytes, s.Inodes + t.Inodes} }

// Minus returns what is left of s without t. No field of the result is negative.
func (s Space) Minus(t Space) Space { return Space{max(s.Bytes-t.Bytes, 0), max(s.Inodes-t.Inodes, 0)} }

// Min returns the smaller value of each field.
func (s Space) Min(t Space) Space { return Space{min(s.Bytes, t.Bytes), min(s.Inodes, t.Inodes)} }

// Max returns the larger value of each field.
func (s Space) Max(t Space) Space { return Space{max(s.Bytes, t.Bytes), max(s.Inodes, t.Inodes)} }

// Covers reports whether t fits into s.
func (s Space) Covers(t Space) bool { return s.Bytes >= t.Bytes && s.Inodes >= t.Inodes }
