package gluster

import (
	"fmt"
	"regexp"
	"strconv"
)

// A Client is one connection of one graph of a client process.
type Client struct {
	Process    string // unique, and the same in all its graphs
	Graph      int    // rises with each new volfile
	PID        int
	Host       string
	Reconnects int // how many handshakes this graph has made before
}

var clientID = regexp.MustCompile(
	`^CTX_ID:(\S+)-GRAPH_ID:(\d{1,9})-PID:(\d+)-HOST:([[:graph:]]*)-PC_NAME:(?:.*-RECON_NO:-(\d{1,9})$)?`)

// ParseClient reads the process-uuid of a handshake. If that has another form, as before GlusterFS 4.0, the result has
// all of it as its Process, and no Host.
func ParseClient(id string) Client {
	m := clientID.FindStringSubmatch(id)
	if m == nil {
		return Client{Process: id}
	}
	number := func(digits string) int { n, _ := strconv.Atoi(digits); return n }
	return Client{Process: m[1], Graph: number(m[2]), PID: number(m[3]), Host: m[4], Reconnects: number(m[5])}
}

func (c Client) String() string {
	if c.Host == "" {
		return strconv.Quote(c.Process)
	}
	return fmt.Sprintf("process %d on %s", c.PID, c.Host)
}
