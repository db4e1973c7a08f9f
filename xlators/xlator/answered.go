package xlator

import "context"

type answeredKey struct{}

// Answered returns the context for a change that was answered before the bricks have it (fop.Req.Later). Other clients,
// and this client's own leases, may be waiting for the change. So no request that is made for it may wait for them.
func Answered() context.Context { return context.WithValue(context.Background(), answeredKey{}, true) }

// IsAnswered reports whether ctx comes from Answered.
func IsAnswered(ctx context.Context) bool { return ctx.Value(answeredKey{}) != nil }
