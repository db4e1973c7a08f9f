package mgmt

import "encoding/json"

// What a daemon asks a process that several bricks share. The last two name a brick by its pid file.
var (
	// AskAttach starts a brick there, and returns when its pid file is locked. Code CodeNoSpace: it takes no more.
	AskAttach = Method[AttachAsk, None]{"attach", Root}
	// AskDetach has a brick stop, as SIGTERM does one with a process of its own.
	AskDetach = Method[NameReq, None]{"detach", Root}
	// AskEnded returns when a brick has ended.
	AskEnded = Method[NameReq, None]{"ended", Root}
)

// AttachAsk is what a process of its own would have been started with.
type AttachAsk struct {
	Config json.RawMessage `json:"config,omitempty"` // a child.Config
	Args   []string        `json:"args"`             // instead of Config, from a daemon of 0.10
	Stderr string          `json:"stderr"`           // the file that is told why the brick cannot serve
	Most   int             `json:"most"`             // how many bricks the process may have with this one
}
