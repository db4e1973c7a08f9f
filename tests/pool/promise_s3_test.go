package pool

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/s3client"
)

// With the feature "s3", clients 5 to 7 of the promise test use the S3 servers of servers 0 to 2, one each. They run on
// the machine of client 0, and so share its faults. A client may also get errors while its own server has a fault.
const firstS3Client, s3Host = 5, 0

func isS3Client(client int) bool { return client >= firstS3Client }

// bucketDir is the bucket's directory. The history has the paths of objects, not their keys.
const bucketDir = "/bucket/"

func keyOf(path string) string { return strings.TrimPrefix(path, bucketDir) }

// s3Settings are what a client has to know.
type s3Settings struct {
	Servers []string
	Key     s3client.Key
}

// connect returns a client of one server. It takes any certificate, since the machines' clocks may be wrong.
func (s *s3Settings) connect(server int, dial s3client.Dialer) *s3client.Client {
	return s3client.New(s3client.Config{Server: net.JoinHostPort(s.Servers[server], s3Port), Bucket: "bucket",
		Key: s.Key, TLS: &tls.Config{InsecureSkipVerify: true}, Dial: dial,
		Timeout: patience * 3 / 4}) // so that the programs can stop in time beside a server that stays silent
}

// s3Service is what a trial knows of S3.
type s3Service struct {
	s3Settings
	hits [3][]period // by server: when its client may get errors. The last has no end while that is so
}

func (s *s3Service) isHit(server int) bool {
	hits := s.hits[server]
	return len(hits) > 0 && hits[len(hits)-1].ended.IsZero()
}

// installS3 puts the tested S3 server beside a gofs that the trial has built or copied.
func (t *trial) installS3() {
	if t.plan.has("s3") && t.program != gofs {
		t.need(gofsd.ShareS3(gofs, t.program))
	}
}

func (t *trial) createBucket() {
	t.nodes[0].Do("s3 bucket create bucket vol:%s", bucketDir)
	t.s3.Key = t.nodes[0].createKey("programs bucket")
	for _, n := range t.nodes {
		t.s3.Servers = append(t.s3.Servers, n.Addr)
	}
}

// s3On returns programs.S3 for a machine.
func (t *trial) s3On(machine int) *s3Settings {
	if machine != s3Host || !t.plan.has("s3") {
		return nil
	}
	return &t.s3.s3Settings
}

// exposeS3 notes which clients an episode may disturb, before it begins. An upgrade restarts every server.
func (t *trial) exposeS3(e episode) {
	for i := range t.s3.Servers {
		if hit := !e.spares(s3Host) || slices.Contains(e.servers(), i) || e.causes("upgrade"); hit && !t.s3.isHit(i) {
			t.s3.hits[i] = append(t.s3.hits[i], period{began: time.Now()})
		}
	}
}

// relieveS3 notes that the episode is over, except for a fault that lasts forever.
func (t *trial) relieveS3() {
	for i, hits := range t.s3.hits {
		if endless := t.episode.endless; t.s3.isHit(i) && (endless.hazard == nil || endless.target != i) {
			hits[len(hits)-1].ended = time.Now()
		}
	}
}

// s3Progress returns the steps that awaitProgress expects of the clients which nothing disturbs.
func (t *trial) s3Progress() (steps []event) {
	for i := range t.s3.Servers {
		if client := firstS3Client + i; !t.s3.isHit(i) && !t.destroyed && t.plan.hasClient(client) {
			steps = append(steps, event{Client: client, Step: "upload"}, event{Client: client, Step: "look"},
				event{Client: client, Step: "swap"})
		}
	}
	return steps
}

// useS3 runs the programs of one server's client. Each has a connection of its own.
func (p programs) useS3(server int) {
	p.Client, p.Mount = firstS3Client+server, ""
	var all sync.WaitGroup
	all.Go(func() { p.upload(p.S3.connect(server, nil)) })
	all.Go(func() { p.raceForRegisters(p.S3.connect(server, nil)) })
	all.Wait()
}

const objectSize = 40 << 10

// upload creates objects, every third one by a multipart upload. Some need a new directory, for which the clients race.
func (p *programs) upload(c *s3client.Client) {
	for n := range p.numbers(time.Second) {
		path := fmt.Sprintf("%snew/%d/%d-%d", bucketDir, n/8, p.Client, n)
		p.step("upload", path, &n, func(string) error {
			if n%3 == 0 {
				return c.PutParts(keyOf(path), content(path, objectSize))
			}
			return c.Put(keyOf(path), content(path, objectSize))
		})
	}
}

// checkS3 checks what the S3 servers have in the end. checkSynced looks for the same objects on mounts.
func (t *trial) checkS3(history []event) {
	var clients []*s3client.Client
	for i := range t.s3.Servers {
		c := t.s3.connect(i, dialFrom(t.clients[s3Host].Namespace))
		defer c.Close()
		clients = append(clients, c)
	}
	for i, c := range clients {
		t.checkUploads(c, i, history)
	}
	if clients != nil && !t.destroyed {
		t.checkRegisters(clients, history)
	}
}

// checkUploads checks that a server lists every confirmed upload, and that its third of all that it lists is whole.
func (t *trial) checkUploads(c *s3client.Client, server int, history []event) {
	var list []s3client.Entry
	err := gofsd.Eventually(patience, func() (err error) { list, err = c.List("new/"); return err })
	if t.failed(repairable, "", err); err != nil {
		return
	}
	for _, e := range succeeded(history, "upload") {
		if !slices.ContainsFunc(list, func(o s3client.Entry) bool { return o.Key == keyOf(e.Path) }) {
			t.failed(synced, e.Path, fmt.Errorf("server %d does not list %s", server, e.Path))
		}
	}
	for i := server; i < len(list); i += len(t.s3.Servers) {
		path := bucketDir + list[i].Key
		got, err := c.Get(list[i].Key)
		if want := content(path, objectSize); err == nil && !bytes.Equal(got.Data, want) {
			err = wrongBytes{fmt.Errorf("through server %d, %s has %s", server, path, wrong(got.Data, want))}
		}
		t.failed(noWrongByte, path, err)
	}
}
