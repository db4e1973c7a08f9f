package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/grammar"
	"github.com/gofs/gofs/protocol/mgmt"
)

// matchLine matches a command line, which lacks the leading "gofs".
func matchLine(line string) (grammar.Args, error) {
	words := strings.Fields(line)
	cmd, n, _ := lookup(commands(), words)
	return (&cli{stdout: io.Discard}).match(cmd, words[n:])
}

// requestOf returns what build makes of a command line.
func requestOf[Q any](line string, build func(grammar.Args) (Q, error)) (q Q, _ error) {
	args, err := matchLine(line)
	if err != nil {
		return q, err
	}
	return build(args)
}

// A reader expands a pattern as a person reads it. It shares no code with package grammar.
type reader struct{ tokens []string }

// sentences returns the shortest sentence of a pattern, and enough others to use each of its parts.
func sentences(pattern string) []string {
	r := reader{regexp.MustCompile(`<[^>]*>|\.\.\.|[][{}|]|[\w-]+`).FindAllString(pattern, -1)}
	return r.alternatives()
}

func (r *reader) take() (token string) {
	if len(r.tokens) > 0 {
		token, r.tokens = r.tokens[0], r.tokens[1:]
	}
	return token
}

func (r *reader) alternatives() (all []string) {
	for current := []string{""}; ; {
		var part []string
		switch token := r.take(); token {
		case "", "]", "}":
			return append(all, current...)
		case "|":
			all, current = append(all, current...), []string{""}
			continue
		case "[":
			part = append([]string{""}, r.alternatives()...)
		case "{":
			part = r.alternatives()
		default:
			if part = []string{token}; strings.Contains(token, "|") {
				part = strings.Split(strings.Trim(token, "<>"), "|")
				if part[1] == "all" {
					part[0] = "<" + part[0] + ">"
				}
			}
		}
		if len(r.tokens) > 0 && r.tokens[0] == "..." {
			r.take()
			for i := range part {
				part[i] = strings.Repeat(" "+part[i], 3) // the bricks of one set
			}
		}
		shortest := current[0]
		for i := range current {
			current[i] += " " + part[0]
		}
		for _, variant := range part[1:] {
			current = append(current, shortest+" "+variant)
		}
	}
}

// sample returns a valid value for a placeholder, which is word number i and follows the word before. It also returns
// what a request that carries the value contains.
func sample(placeholder, before string, i int) (value, sent string) {
	switch name := strings.ToUpper(strings.Trim(placeholder, "<>")); {
	case name == "COUNT" || name == "GID" || name == "NUMBER" || name == "PERCENT" || before == "list-cnt":
		value = cmp.Or(map[string]string{"replica": "3", "arbiter": "1", "disperse": "3", "disperse-data": "2",
			"redundancy": "1"}[before], fmt.Sprint(70+i))
	case name == "SIZE" || name == "BYTES-PER-SECOND":
		return "3 MB", "3145728"
	case name == "SECONDS":
		return "7", "7000000000"
	case name == "TIME" && (before == "since" || before == "until"):
		return "2027-01-15 12:00", "2027-01-1"
	case name == "TIME":
		value = "7 min"
	case name == "TCP":
		value = "tcp"
	case name == "DAEMON":
		return "glusterd", ""
	case name == "COMMAND":
		return "volume", ""
	case name == "GROUP":
		return "virt", "features.shard"
	case name == "RANGE":
		return "0,77-1", "77"
	case name == "HOST::VOLUME":
		value = "far::copy"
	case name == "VOLNAME:/PATH":
		return "vol:/dir", `"volume":"vol","path":"/dir"`
	case strings.Contains(name, "BRICK") || name == "DEVICE" || name == "HOST:/PATH":
		value = fmt.Sprint("s1:/word", i)
	case name[0] == '/' || name == "PATH":
		value = fmt.Sprint("/word", i)
	default:
		value = fmt.Sprint("word", i)
	}
	return value, value
}

// TestEveryUsageIsTrue types each form of each command as its usage describes it. The command must take it, and pass
// every value on to the daemon.
func TestEveryUsageIsTrue(t *testing.T) {
	t.Chdir(t.TempDir()) // gofs man writes files
	// These forms use a value on the daemon's answer, which the stub does not give, or have nothing to ask of it.
	unsent := regexp.MustCompile(`^top.* count|heal-count replica|keep-both|config <OPTION>$|label <HOSTNAME>$|` +
		`^email (test|remove)|^device add( all)? tag`)
	// These name a local file, or end at the first server that the stub refuses.
	staysHere := regexp.MustCompile(`^apply|^pool (backup|restore|import server)|secret-file`)
	for _, cmd := range commands() {
		for _, pattern := range cmd.listed() {
			for _, sentence := range sentences(strings.TrimPrefix(pattern, cmd.name())) {
				var words, values []string
				tokens := append([]string{""}, strings.Fields(sentence)...)
				for i, token := range tokens[1:] {
					if token[0] == '<' || token != strings.ToLower(token) || token == "option" {
						value, sent := sample(token, tokens[i], i)
						token, values = value, append(values, sent)
					}
					words = append(words, strings.Fields(token)...)
				}
				sent, err := runStubbed(t, &cmd, words)
				line := strings.Join(slices.Concat(cmd.words, words), " ")
				if errors.As(err, new(usage)) {
					t.Errorf("gofs %s: %v", line, err)
				} else if cmd.local || errors.Is(err, errNoNFS) || staysHere.MatchString(line) ||
					unsent.MatchString(cmd.name()+strings.Join(tokens, " ")) {
					continue
				}
				for _, value := range values {
					if !strings.Contains(sent, value) {
						t.Errorf("gofs %s does not send %s: %v\n%q", line, value, err, sent)
					}
				}
			}
		}
	}
}

// runStubbed runs a command, and returns the requests that it has sent.
func runStubbed(t *testing.T, cmd *command, words []string) (sent string, _ error) {
	routes := stubRoutes()
	if cmd.name() == "volume quota" { // it asks whether quota is enabled before it sets an option
		mgmt.QuotaList.Handle(routes, func(context.Context, *mgmt.QuotaListReq) (*mgmt.Quotas, error) {
			return &mgmt.Quotas{}, nil
		})
	}
	var requests strings.Builder
	c := &cli{stdout: io.Discard, stderr: io.Discard, conn: serveRecording(t, routes, &requests)}
	defer c.conn.Close()
	c.options([]string{"--yes", "--gofsd-sock=gofsd.socket"}) // or "client upgrade" would find this machine's mounts
	err := c.run(t.Context(), cmd, words)
	return requests.String(), err
}

// TestValuesAsTyped covers values that the shell splits, or that have a meaning of their own.
func TestValuesAsTyped(t *testing.T) {
	for line, want := range map[string]string{
		"volume expand v size +1G":                `"by":1073741824`,
		"volume expand v size 1 gb":               `"size":1073741824`,
		"volume quota v limit-usage /x 10 GB":     `"hard":10737418240`,
		"volume quota v limit-usage /x 10 gb 75%": `:75`,
		"volume quota v limit-usage /x 10 75":     `"hard":10,`,
		"volume create v replica 3 size 1 G none": "none means no replication",
		"volume create v tag a size 1G tag b":     `["a","b"]`,
		"volume create v size 1G replcia 3":       "unrecognized word: replcia",
		"volume rebalance v start --dry-run /d":   `"/d"`,
		"volume rebalance v throttle LAZY 5 mb":   `"lazy"`,
		"volume reset v force":                    `"force":true`,
		"volume trash v empty until 3M":           "is not a time",
		"snapshot delete volume":                  "is missing",
		"volume create v size much":               "is not a valid size",
		"volume quota v limit-usage /x 1,5GB":     `"1,5GB" has a comma`,
		"volume quota v limit-usage /x 1G 7,5%":   `"7,5%" has a comma`,
		"volume quota v limit-objects /x 1,000":   `"1,000" has a comma`,
		"volume quota v alert-time 1,5h":          `"1,5h" has a comma`,
		"volume trash v empty until 1,5h":         `"1,5h" has a comma`,
		"volume create v size 1,5 GB":             `"1,5 GB" has a comma`,
		"top interval 0,5":                        `"0,5" has a comma`,
		"volume create v gid 1 size 1G gid 2":     "gid option given twice",
		"device add s1:/d size 1G size 2G":        "size option given twice",
		"volume set v a 1 group virt":             "a group cannot be set together",
		"completion csh":                          "use bash, zsh or fish",
		"peer probe s1:24007":                     "without a port",
		"device add s1:/d zone":                   "something is missing after zone",
	} {
		words := strings.Fields(line)
		cmd, n, _ := lookup(commands(), words)
		if sent, err := runStubbed(t, cmd, words[n:]); !strings.Contains(fmt.Sprint(sent, err), want) {
			t.Errorf("gofs %s: %v, sent %q, want %s", line, err, sent, want)
		}
	}
}

// TestEveryUsageErrorHasAReason cuts each example short, and makes it too long.
func TestEveryUsageErrorHasAReason(t *testing.T) {
	for _, cmd := range commands() {
		for _, example := range cmd.examples {
			words := append(strings.Fields(example), "extra", "words")
			for n := len(cmd.words); n <= len(words); n++ {
				_, err := (&cli{stdout: io.Discard}).match(&cmd, words[len(cmd.words):n])
				if u, ok := errors.AsType[usage](err); ok && u.reason == "" {
					t.Errorf("gofs %s is refused without a reason", strings.Join(words[:n], " "))
				}
			}
		}
	}
}

func TestUsageErrorRepeatsNoSecret(t *testing.T) {
	const email = "email add x a@example.com "
	for line, want := range map[string]string{
		email + "server h user me pasword SEKRIT": "argument 7 is not recognized; expected from, password, severity",
		email + "server h password my SEKRIT":     "argument 7 is not recognized",
		email + "password SEKRIT":                 "something is missing at the end; expected server",
		"webhook add x https://h.test SEKRIT":     "argument 3 is not recognized; expected token",
		"webhook add https://h.test/SEKRIT":       "something is missing at the end; expected <URL>",
		"peer join SEKRIT":                        "something is missing at the end; expected <TOKEN>",
		"volume geo-replication v create SEKRIT":  "argument 3 is not recognized; expected token",
	} {
		_, err := matchLine(line)
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "SEKRIT") {
			t.Errorf("%s: got %v, want %s", line, err, want)
		}
	}
}

// A usage error shows the form that the user has tried.
func TestUsageShowsTheClosestForm(t *testing.T) {
	for line, want := range map[string]string{
		"volume create v replica 3":           "<NEW-BRICK>...",
		"volume create v replica 3 size much": "size {<SIZE>|max}",
		"volume rebalance v throttle":         "throttle <lazy",
		"volume set v nfs.disable":            "<KEY> <VALUE>",
	} {
		words := strings.Fields(line)
		cmd, n, _ := lookup(commands(), words)
		if got := strings.Join(cmd.usageFor(words[n:]), "\n"); !strings.Contains(got, want) {
			t.Errorf("gofs %s shows %q, want %q in it", line, got, want)
		}
	}
}
