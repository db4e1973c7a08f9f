package mgmt

import (
	"context"
	"encoding/json"
)

// A Method is one command or question as both ends see it. Its declaration is the only place that says how it is
// called, what it asks, what it answers and who may use it:
//
//	VolumeCreate = Method[CreateReq, *VolumeReply]{"volume create", Root}
//
// The daemon answers it with VolumeCreate.Handle, the command line uses VolumeCreate.Call.
type Method[Q, R any] struct {
	Name string // on the wire; of commands, as on the command line
	For  Access
}

// Access says which connections may use a method. Conn.call enforces it, and nothing else does. A method that does not
// say it, the zero value, is refused to all.
type Access int

const (
	_         Access = iota
	Anyone           // whatever reaches the port: mounts, daemons of other pools
	Root             // root on the machine of the process that is asked
	Members          // a daemon of the same pool, which has proven that with Greet
	Processes        // bricks of this machine too, which have given up most of root's rights
	Servers          // root's processes on any server of the pool, proven by their credential
)

// refusal is why a connection of kind as may not use a method for a; nil: it may.
func (a Access) refusal(as Access) error {
	switch {
	case a == Anyone, a == as && a != 0, a == Processes && as == Root, a == Servers && as > Anyone:
		return nil
	case a == Servers:
		return &Error{Code: CodeNotAllowed,
			Message: "only root on a server of the pool may request this; run the command there"}
	case a == Root, a == Processes:
		return &Error{Code: CodeNotAllowed,
			Message: "only root on the daemon's own machine may make changes; run the command there"}
	}
	return &Error{Code: CodeNotAllowed, Message: "only daemons of the same pool may request this"}
}

// None is a request without parameters, or a reply without content.
type None struct{}

// NameReq is a request about the volume, node or brick with this name.
type NameReq struct {
	Name string `json:"name"`
}

// Call asks the other end of c. A nil request is one without parameters. The error is an *Error if the other end
// refused, has ErrConnection in its chain if it was not reached, or is ctx's.
func (m Method[Q, R]) Call(ctx context.Context, c *Client, q *Q) (R, error) {
	if q == nil {
		q = new(Q)
	}
	var r, none R
	if err := c.call(ctx, m.Name, q, &r); err != nil {
		return none, err
	}
	return r, nil
}

// CallAt is Call on a connection of its own to addr, which is as for Dial.
func (m Method[Q, R]) CallAt(ctx context.Context, addr string, q *Q) (R, error) {
	c, err := Dial(ctx, addr)
	if err != nil {
		var none R
		return none, err
	}
	defer c.Close()
	return m.Call(ctx, c, q)
}

// Do is Call for a method whose answer does not matter.
func (m Method[Q, R]) Do(ctx context.Context, c *Client, q *Q) error {
	_, err := m.Call(ctx, c, q)
	return err
}

// Handle adds the method to routes: answer answers it. Errors of type *Error travel as they are, others as their text.
func (m Method[Q, R]) Handle(routes Routes, answer func(context.Context, *Q) (R, error)) {
	read := func(ctx context.Context, body json.RawMessage) (any, error) {
		q := new(Q)
		if len(body) > 0 {
			if err := json.Unmarshal(body, q); err != nil {
				return nil, BadRequest("the request cannot be read: %.200v", err) // err may quote all of it
			}
		}
		return answer(ctx, q)
	}
	routes[m.Name] = Route{For: m.For, answer: read, typed: answer}
}

// Here is Call within the process that answers: q goes to the function that Handle was given.
func (m Method[Q, R]) Here(ctx context.Context, routes Routes, q *Q) (R, error) {
	return routes[m.Name].typed.(func(context.Context, *Q) (R, error))(ctx, q)
}

// Done makes an answer of a function that returns nothing but an error.
func Done[Q any](do func(context.Context, *Q) error) func(context.Context, *Q) (None, error) {
	return func(ctx context.Context, q *Q) (None, error) { return None{}, do(ctx, q) }
}
