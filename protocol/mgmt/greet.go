package mgmt

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// A Member is what one daemon of a pool shows another before a stream of kind KindPeer or KindRaft is used.
type Member struct {
	UUID string
	// Boot counts the daemon's starts in its lower 32 bits, and above them how often it was
	// taken into the pool anew. One that shows a lower number than before runs on an old
	// copy of its state. The lowest bits are random, and tell two starts from one copy apart.
	Boot uint64
	Key  []byte // the pool's secret, 32 bytes
}

// ErrOutdated is what a member is told that shows a lower Boot than before. Its state was restored from a backup, or
// lost.
var ErrOutdated = errors.New("this node's state is older than its peers last saw it")

// ErrNotMember is what a daemon is told that is not, or no longer, a member of the pool.
var ErrNotMember = errors.New("not a member of this pool")

// An Admit says whether another member may come in: nil, ErrOutdated, ErrNotMember or
// another error, which is told to it.
type Admit func(uuid string, boot uint64) error

// Version names the protocol between daemons, which refuse any other. It does not change from one release to the next:
// feature levels do.
const Version = 3

// ErrLevel is in the error of a greeting if one of the daemons does not support the pool's feature level.
var ErrLevel = errors.New("the two daemons cannot work together")

// A Standing is what a daemon says of its state in a greeting.
type Standing struct {
	Boot   uint64        `json:"boot,omitempty"`  // see Member
	Level  feature.Level `json:"level,omitempty"` // the pool's, as far as it knows
	Levels feature.Range `json:"levels,omitzero"` // those that it supports
}

// checkLevels returns an error unless both daemons support the higher of their levels, which the other is going to
// learn from the log. Both come to the same result, so neither has to be told.
func checkLevels(ours, theirs Standing) error {
	level := max(ours.Level, theirs.Level)
	if err := cmp.Or(ours.Levels.Check("the pool", level, "this gofs"),
		theirs.Levels.Check("the pool", level, "the peer's gofs")); err != nil {
		return fmt.Errorf("%w: %w", ErrLevel, err)
	}
	return nil
}

// greetTime bounds a greeting.
const greetTime = 2 * time.Second

// greeting is one of the messages with which two members admit each other. Both say their standing, or refuse.
type greeting struct {
	Version int `json:"version"`
	Standing
	Refuse string `json:"refuse,omitempty"` // nothing, "outdated", "stranger" (ErrNotMember) or a sentence
}

// check returns the reason to refuse the daemon that sent g, if there is one.
func (g *greeting) check(uuid string, admit Admit) error {
	if g.Version != Version {
		return errors.New("the two daemons speak different versions of the pool protocol; install the same gofs " +
			"on all servers")
	}
	return admit(uuid, g.Boot)
}

// Greet opens a stream of kind to a member of the pool that is called uuid, over an encrypted connection: TLS has
// proven that. It returns when both have admitted each other. The caller closes the connection if there is an error.
// ErrNotMember and ErrOutdated can be relied on.
func Greet(ctx context.Context, nc net.Conn, kind byte, ours Standing, uuid string, admit Admit) error {
	defer bound(ctx, nc)()
	if _, err := nc.Write([]byte(Magic + string(kind))); err != nil {
		return err
	}
	if err := say(nc, &greeting{Standing: ours}); err != nil {
		return err
	}
	theirs, err := hear(nc)
	if err != nil {
		return err
	}
	if err := checkLevels(ours, theirs.Standing); err != nil {
		return err
	}
	if err := theirs.check(uuid, admit); err != nil {
		return errors.Join(fmt.Errorf("refusing %s: %w", uuid, err), say(nc, refusal(err)))
	}
	return say(nc, &greeting{})
}

// Meet answers Greet on a stream whose kind has been read.
func Meet(ctx context.Context, nc net.Conn, ours Standing, uuid string, admit Admit) error {
	defer bound(ctx, nc)()
	theirs, err := hear(nc)
	if err != nil {
		return err
	}
	if err := checkLevels(ours, theirs.Standing); err != nil {
		return errors.Join(err, say(nc, &greeting{Standing: ours}))
	}
	if err := theirs.check(uuid, admit); err != nil {
		return errors.Join(fmt.Errorf("refused %q: %w", uuid, err), say(nc, refusal(err)))
	}
	if err := say(nc, &greeting{Standing: ours}); err != nil {
		return err
	}
	_, err = hear(nc)
	return err
}

// bound limits the time of a greeting; what it returns lifts the limit.
func bound(ctx context.Context, nc net.Conn) func() {
	end := time.Now().Add(greetTime)
	if d, ok := ctx.Deadline(); ok && d.Before(end) {
		end = d
	}
	nc.SetDeadline(end)
	return func() { nc.SetDeadline(time.Time{}) }
}

func say(nc net.Conn, g *greeting) error {
	g.Version = Version
	body, err := json.Marshal(g)
	if err != nil {
		return err
	}
	frame, err := encode(&message{Body: body})
	if err != nil {
		return err
	}
	_, err = nc.Write(frame)
	return err
}

// hear reads the other side's next message; a refusal is an error.
func hear(nc net.Conn) (*greeting, error) {
	m, err := readMessage(nc, strangerFrame)
	if err != nil {
		return nil, fmt.Errorf("greeting: %w", err)
	}
	g := new(greeting)
	if err := json.Unmarshal(m.Body, g); err != nil {
		return nil, fmt.Errorf("greeting cannot be read: %w", err)
	}
	switch g.Refuse {
	case "":
		return g, nil
	case "outdated":
		return nil, ErrOutdated
	case "stranger":
		return nil, ErrNotMember
	}
	return nil, errors.New(g.Refuse)
}

func refusal(err error) *greeting {
	switch {
	case errors.Is(err, ErrOutdated):
		return &greeting{Refuse: "outdated"}
	case errors.Is(err, ErrNotMember):
		return &greeting{Refuse: "stranger"}
	}
	return &greeting{Refuse: err.Error()}
}
