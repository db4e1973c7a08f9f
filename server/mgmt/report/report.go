// Package report collects what a bug report needs from one machine: its system, its mounts and the ends of its logs.
//
// A report is sent to strangers, so it is made of a fixed list of files, none of which is meant to have a secret. It
// never has the daemon's directory. What might be one all the same is blanked out (Redactor).
package report

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

const (
	// Of the mostLogs that were written last, a report has the last logBytes. That fits into one message.
	mostLogs, logBytes = 32, 256 << 10
	// collectTime is how long a node may take.
	collectTime = 30 * time.Second
)

// Handle adds to routes what answers mgmt.ReportNode.
func Handle(p *pool.Pool, logDir string, routes mgmt.Routes) {
	mgmt.MemberReport.Handle(routes, func(context.Context, *mgmt.None) (map[string][]byte, error) {
		return Collect(logDir, NewRedactor(secretsOf(p.State())...)), nil
	})
	mgmt.ReportNode.Handle(routes, func(ctx context.Context, q *mgmt.NameReq) (map[string][]byte, error) {
		files, errs := pool.Each(ctx, p, []string{q.Name}, collectTime, mgmt.MemberReport, &mgmt.None{})
		return files[q.Name], errs[q.Name]
	})
}

// secretsOf returns those secrets of the configuration that are text.
func secretsOf(s *store.State) (secrets []string) {
	for _, w := range s.Webhooks {
		secrets = append(secrets, w.URL, w.Token)
	}
	for _, k := range s.S3Keys {
		secrets = append(secrets, k.Secret)
	}
	return secrets
}

// Collect returns this machine's files by their names in the report. One that cannot be read has the error instead.
func Collect(logDir string, r *Redactor) map[string][]byte {
	files := map[string][]byte{}
	add := func(name, path string) {
		text, err := tail(path)
		if err != nil {
			name, text = name+".error", []byte(err.Error()+"\n")
		}
		files[name] = r.Redact(text)
	}
	for _, path := range []string{"/etc/os-release", "/proc/version", "/proc/uptime", "/proc/loadavg", "/proc/meminfo",
		"/proc/diskstats", "/proc/self/mountinfo"} {
		add("system/"+filepath.Base(path), path)
	}
	for _, name := range newestLogs(logDir) {
		add("log/"+name, filepath.Join(logDir, name))
	}
	return files
}

// newestLogs returns the paths of logs within dir: the daemon's own first, since a thousand bricks could crowd it out.
func newestLogs(dir string) (names []string) {
	written := map[string]time.Time{}
	fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || !strings.HasSuffix(strings.TrimSuffix(name, ".1"), ".log") {
			return nil
		}
		if info, err := e.Info(); err == nil {
			names, written[name] = append(names, name), info.ModTime()
		}
		return nil
	})
	isLater := func(name string) int {
		if name == "gofsd.log" || name == "audit.log" {
			return 0
		}
		return 1
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(isLater(a)-isLater(b), written[b].Compare(written[a]))
	})
	return names[:min(len(names), mostLogs)]
}

// tail returns the whole lines among the last logBytes of a file. Half a line could hold half a secret.
func tail(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	_, short := f.Seek(-logBytes, io.SeekEnd)
	text, err := io.ReadAll(io.LimitReader(f, logBytes))
	if short == nil {
		text = text[slices.Index(text, '\n')+1:]
	}
	return text, err
}

// A Redactor blanks out what may be a secret.
type Redactor struct {
	known  *strings.Replacer
	values *regexp.Regexp
}

// Blank stands in a report for what has been left out.
const Blank = "REDACTED"

// NewRedactor returns one for these secrets, and for the values of anything that is called like a secret. That includes
// the options user.*, in which people keep what they like.
func NewRedactor(secrets ...string) *Redactor {
	var pairs []string
	for _, s := range secrets {
		if s != "" {
			pairs = append(pairs, s, Blank)
		}
	}
	const names = `invite|token|passw(?:or)?d|secret|user\.[^\s=]+`
	return &Redactor{strings.NewReplacer(pairs...),
		regexp.MustCompile(fmt.Sprintf(`(?i)\b(%s)=(?:"(?:[^"\\\n]|\\.)*"|(?:[^"\\\n]|\\.)*)`, names))}
}

// Redact returns text without secrets. A value without quotes may have spaces, so the rest of its text goes too.
func (r *Redactor) Redact(text []byte) []byte {
	return r.values.ReplaceAll([]byte(r.known.Replace(string(text))), []byte("${1}="+Blank))
}
