package mgmt

import "context"

type hurryKey struct{}

// InAHurry returns a context for calls whose answers are only shown to a person. The daemon then answers without the
// nodes that are silent for a moment, so nothing may be decided by such an answer. Older daemons wait for them.
func InAHurry(ctx context.Context) context.Context { return context.WithValue(ctx, hurryKey{}, true) }

func inAHurry(ctx context.Context) bool { return ctx.Value(hurryKey{}) != nil }
