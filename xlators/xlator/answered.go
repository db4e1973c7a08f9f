package xlator

import "context"

type answeredKey struct{}

// Answered returns the context in which write-behind sends a change that it has already acknowledged. Healers, other
// clients and this client's own leases may be waiting for that change, so nothing done on its behalf may wait for them.
//
// This is the only context value that translators use. Like a deadline, it has to reach every request that the change
// causes, including the repairs that dht makes on the way. A field that one of those failed to copy would deadlock.
func Answered() context.Context { return context.WithValue(context.Background(), answeredKey{}, true) }

// IsAnswered reports whether ctx comes from Answered.
func IsAnswered(ctx context.Context) bool { return ctx.Value(answeredKey{}) != nil }
