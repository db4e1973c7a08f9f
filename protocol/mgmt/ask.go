package mgmt

import (
	"encoding/json"
	"fmt"
	"time"
)

// BrickAsk is a question to the bricks of a volume. It holds all that is needed to ask
// on any node.
type BrickAsk struct {
	Volume string          `json:"volume"`
	Brick  string          `json:"brick,omitempty"` // host:path: only this one
	Method string          `json:"method"`          // one of the Ask constants
	Args   json.RawMessage `json:"args,omitempty"`
	Limit  time.Duration   `json:"limit,omitempty"` // for the answer, if not the usual one
}

// BrickAnswer is what one brick answered.
type BrickAnswer struct {
	Brick
	Online bool            `json:"online"`
	Silent bool            `json:"silent,omitempty"` // not online: its process runs, and did not answer in time
	Code   int             `json:"code,omitempty"`   // of Error, as Error.Code
	Error  string          `json:"error,omitempty"`  // why there is no Body
	Body   json.RawMessage `json:"body,omitempty"`
}

// Question makes a question to the bricks of a volume, or to the one called brick ("host:path").
func (m Method[Q, R]) Question(volume, brick string, q *Q) *BrickAsk {
	args, err := json.Marshal(q)
	if err != nil {
		panic(err) // questions are plain values
	}
	return &BrickAsk{Volume: volume, Brick: brick, Method: m.Name, Args: args}
}

// Read reads what a brick answered to a Question.
func (m Method[Q, R]) Read(a *BrickAnswer) (R, error) {
	var r, none R
	if a.Error != "" {
		return none, &Error{Code: a.Code, Message: a.Error}
	}
	if err := json.Unmarshal(a.Body, &r); err != nil {
		return none, fmt.Errorf("cannot decode the reply from brick %s: %w", a.Name(), err)
	}
	return r, nil
}

// Name is the brick as users write it.
func (b *Brick) Name() string { return b.Host + ":" + b.Path }
