package lease

// SetMemo leaves a value for the next operation under this lease, such as the version that a write has produced.
func (l *Lease) SetMemo(v any) {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	if !l.shared() {
		l.memo = v
	}
}

// TakeMemo removes and returns the value from SetMemo. It is nil if another client may have changed the inode since.
func (l *Lease) TakeMemo() (v any) {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	v, l.memo = l.memo, nil
	return v
}
