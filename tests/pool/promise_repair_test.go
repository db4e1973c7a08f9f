package pool

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/brickdiff"
	"github.com/gofs/gofs/tests/gofsd"
)

// harmless are the findings that are right about a trial's pool at the best of times.
var harmless = []string{"brick-exposed", "same-node", "conflict-files", "rot-repaired", "state-disk-full",
	"feature-level", "versions", "trash-no-space"} // the last is about the past; checkKept sees a purge without reason

// scrub does not wait for the monthly scrub after an episode with rot, since programs read only some of the copies.
func (t *trial) scrub() {
	if t.destroyed || !t.episode.causes("rot") {
		return
	}
	var asked time.Time
	if err := gofsd.Eventually(yieldingPatience, func() error {
		if time.Since(asked) > 20*time.Second {
			out, err := t.nodes[0].Try("volume", "bitrot", "vol", "scrub", "ondemand")
			asked = time.Now()
			t.note("scrub: %v: %s", err, out)
		}
		time.Sleep(time.Second)
		var files []string
		for _, b := range slices.Concat(t.bricks()...) {
			found, _ := filepath.Glob(b.Dir + "/archive/*")
			files = append(files, found...)
		}
		if left, _ := exec.Command("grep", append([]string{"-lsF", rotten}, files...)...).Output(); len(left) > 0 {
			return fmt.Errorf("a scrub has left rot in\n%s", left)
		}
		return nil
	}); err != nil {
		t.broke(repairable, "", "%v", err)
	}
}

// awaitRebalance waits for the rebalance after a grow, since copies cannot be compared while it changes them. On hard
// disks it takes minutes.
func (t *trial) awaitRebalance() {
	if !t.grown || t.destroyed {
		return
	}
	if err := gofsd.Eventually(yieldingPatience, func() error {
		jobs, err := call(t.nodes[0], mgmt.JobList, &mgmt.NameReq{Name: "vol"})
		for _, j := range jobs {
			if j.Kind == jobkind.Rebalance && (j.State == mgmt.JobRuns || j.State == mgmt.JobWaits) {
				time.Sleep(time.Second)
				return fmt.Errorf("%+v", j.Total)
			}
		}
		return err
	}); err != nil {
		t.broke(repairable, "", "the rebalance does not end: %v", err)
	}
}

// repair is an administrator who knows nothing but which disks are new, and pastes what gofs doctor prints. It returns
// when doctor is content.
func (t *trial) repair() {
	var findings []mgmt.Finding
	tried := map[string]time.Time{}
	for began, limit := time.Now(), patience; time.Since(began) < limit; {
		before := checksOf(findings)
		if findings = t.askDoctor(); checksOf(findings) != before {
			t.note("doctor finds: %s", checksOf(findings))
		}
		limit = max(limit, patienceFor(findings))
		for _, f := range findings {
			for _, r := range f.Remedies {
				if t.isApplicable(f, r.Command) && time.Since(tried[r.Command]) > 20*time.Second {
					tried[r.Command] = time.Now()
					t.paste(f.Node, r.Command)
				}
			}
		}
		time.Sleep(time.Second)
		if len(findings) == 0 || t.destroyed && len(findings) == 1 && findings[0].Check == "split-brain" {
			break
		}
	}
	t.emptied = nil
	if len(findings) == 0 {
		t.note("doctor is content")
		return
	}
	// Files may be gone for good, but a dead disk can always be replaced.
	if t.destroyed && !slices.ContainsFunc(findings, func(f mgmt.Finding) bool { return f.Check == "brick-down" }) {
		t.note("doctor still finds %+v", findings)
		return
	}
	jobs, _ := t.nodes[0].Try("job", "list")
	t.broke(repairable, "", "doctor's commands have not helped: %+v%s\n%s", findings, t.healInfo(), jobs)
	t.T.FailNow()
}

// checksOf names the kinds of findings, so that the history shows what a repair has spent its time on.
func checksOf(findings []mgmt.Finding) string {
	var checks []string
	for _, f := range findings {
		checks = append(checks, f.Check)
	}
	slices.Sort(checks)
	return strings.Join(slices.Compact(checks), ", ")
}

// patienceFor returns how long findings may take to end. A move is no fault, and yields to the programs like a scrub.
func patienceFor(findings []mgmt.Finding) time.Duration {
	if len(findings) == 1 && findings[0].Check == "moves" {
		return yieldingPatience
	}
	return patience
}

// healInfo describes the first few entries that wait to be healed, with their counters on each brick.
func (t *trial) healInfo() (text string) {
	out, _ := t.nodes[0].Try("volume", "heal", "vol", "info")
	var paths []string
	for line := range strings.Lines(out) {
		if path := strings.Fields(line + " -")[0]; path[0] == '/' && len(paths) < 5 && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	for _, path := range paths {
		for _, b := range slices.Concat(t.bricks()...) {
			text += "\n" + strings.TrimPrefix(b.Dir, t.Dir) + path
			for _, name := range brickdiff.XattrNames(b.Dir + path) {
				if strings.HasPrefix(name, "trusted.afr.") || name == "trusted.ec.version" {
					text += fmt.Sprintf(" %s=%x", name, brickdiff.Xattr(b.Dir+path, name))
				}
			}
		}
	}
	return text
}

// askDoctor returns the findings that are not harmless. A busy volume always has a few changes under way, but doctor
// does not count those as pending heals.
func (t *trial) askDoctor() []mgmt.Finding {
	out, err := t.nodes[0].Try("--json", "doctor")
	var reply struct{ Result *mgmt.Health }
	if json.NewDecoder(strings.NewReader(out)).Decode(&reply) != nil || reply.Result == nil {
		return []mgmt.Finding{{Problem: fmt.Sprint("doctor does not answer: ", err, out)}}
	}
	return slices.DeleteFunc(reply.Result.Findings, func(f mgmt.Finding) bool {
		return slices.Contains(harmless, f.Check) || f.Check == "maintenance" && t.releases.restart != nil ||
			f.Check == "clock" && t.plan.hasTraits() || f.Check == "state-disk-slow" && t.plan.has("sd-cards")
	})
}

// isApplicable reports whether the administrator runs a command. One that gives up a brick's data is for new disks
// only, and no server is ever given up. One with a word in capitals needs a decision, and one that only shows
// something cannot help.
func (t *trial) isApplicable(f mgmt.Finding, command string) bool {
	namesNewDisk := func(text string) bool {
		return slices.ContainsFunc(t.emptied, func(n *node) bool { return strings.Contains(text, n.Path("bricks")) })
	}
	if f.Check == "only-copy" { // within the redundancy, no loss has to be accepted
		return t.destroyed && namesNewDisk(f.Problem) && !strings.Contains(f.Problem, " or ") &&
			!strings.HasSuffix(command, " info")
	}
	words := strings.Fields(command)
	has := func(any ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return slices.Contains(any, w) })
	}
	if !strings.HasPrefix(command, "gofs volume ") || has("watch", "status", "info", "list") ||
		regexp.MustCompile(` [A-Z]{2}`).MatchString(command) {
		return false
	}
	byItself := !t.destroyed && t.plan.sparesNeeded() <= len(t.spares) // then the pool gets no help
	return !has("replace-brick", "reset-brick", "remove-brick") || namesNewDisk(command) && !byItself
}

// paste runs a command in root's shell on the named server, or else on the first.
func (t *trial) paste(server, command string) {
	n := t.nodes[max(0, slices.IndexFunc(t.nodes, func(n *node) bool { return n.Addr == server }))]
	ctx, cancel := context.WithTimeout(t.T.Context(), patience)
	defer cancel()
	out, err := gofsd.In(ctx, n.Namespace, "bash", "-c", fmt.Sprintf(`gofs() { %s --gofsd-sock=%s --mode=script "$@"; }; %s`,
		gofs, n.Path("run/gofsd.socket"), command)).CombinedOutput()
	t.note("as doctor says, %s: %v: %s", command, err, strings.TrimSpace(string(out)))
}
