package mgmt

import (
	"context"
	"encoding/json"
)

// The pool as one file (docs/manual/pool-file.md).
var (
	// PoolExport returns the file that describes the pool. It has no secrets.
	PoolExport = Method[None, *TextReply]{"pool export", Root}
	// PoolCompare says what it takes to make the pool as a file describes it. It changes nothing.
	PoolCompare = Method[CompareReq, *Comparison]{"pool compare", Root}
	// MemberCheckDevice says what MemberClaimDevice would find. It changes nothing, and refuses a disk that may hold
	// anything.
	MemberCheckDevice = Method[ClaimReq, *DiskCheck]{"peer check device", Members}
)

// CompareReq is a pool's file.
type CompareReq struct {
	Text []byte `json:"text"`
	// Variables has the secrets that the file refers to, by name.
	Variables map[string]string `json:"variables,omitempty"`
}

// A Comparison is the difference between a file and the pool.
type Comparison struct {
	Steps []Step `json:"steps"` // in their order; none if there are Refusals
	// Notes are differences that stay.
	Notes []string `json:"notes,omitempty"`
	// Refusals say why the file cannot be applied. Each begins with its line.
	Refusals []string `json:"refusals,omitempty"`
}

// A Step is one call of a method.
type Step struct {
	Text string `json:"text"` // for a person; no other step of the Comparison has the same
	// Detail is what to know before agreeing. An earlier Comparison may have lacked it.
	Detail  string          `json:"detail,omitempty"`
	Method  string          `json:"method"`
	Request json.RawMessage `json:"request,omitempty"` // may have secrets
	// Reveals says that more can be checked afterwards, such as the disks of a new server. So before a step without it,
	// the file has to be compared again.
	Reveals bool `json:"reveals,omitempty"`
}

// Step returns the step that calls m.
func (m Method[Q, R]) Step(text string, q *Q) Step {
	request, _ := json.Marshal(q) // requests have only types that JSON can hold
	return Step{Text: text, Method: m.Name, Request: request}
}

// Take carries the step out, and returns what its reply has to tell a person.
func (s *Step) Take(ctx context.Context, c *Client) (remarks []string, _ error) {
	var r struct {
		Warning         string
		Warnings, Notes []string
	}
	err := c.call(ctx, s.Method, s.Request, &r)
	if r.Warning != "" {
		remarks = []string{r.Warning}
	}
	return append(append(remarks, r.Warnings...), r.Notes...), err
}

// A DiskCheck describes a disk or directory that is a device, or may become one.
type DiskCheck struct {
	Device string `json:"device,omitempty"` // its ID, if it is one of the pool's under another name
	Raw    bool   `json:"raw,omitempty"`
	Format bool   `json:"format,omitempty"` // it has yet to be formatted
	Size   uint64 `json:"size"`             // bytes that volumes could store there, at most
	// Identity is the same for all names of a disk, and for the directories of one filesystem.
	Identity string `json:"identity"`
}
