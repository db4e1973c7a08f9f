package timeouts

import "time"

// A set of two that has the pool as its witness (xlators/brick/witness). Safety depends on none of these.
const (
	// WitnessPoll is how often a client asks whether a brick serves alone, and so how soon it answers a recall.
	WitnessPoll = time.Second
	// FirstClaim is how long a client that has reached one brick waits for the other. It allows for one more attempt
	// to connect.
	FirstClaim = Reconnect + Reconnect/2
	// Claim is how long a brick waits for the pool's log. A client takes it for slow only after longer than that.
	Claim = Frame / 2
)
