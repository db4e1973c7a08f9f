package pool

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A plan says which volume the promise test builds, and what goes wrong with it. As text:
//
//	arbiter sets=2 ext4 write-back shard: stop 0 + power 1, cut-client 0 around snapshot
//
// Before the colon come the kind of volume and its features. After it come the episodes, one after another. The faults
// of an episode begin in order. With "+" they also end in that order, and with "around" in the opposite one.
type plan struct {
	kind     string // a key of volumeKinds
	sets     int
	features []string // of volumeFeatures
	episodes []episode
}

// volumeKinds has the words for "volume create", and how many bricks of a set each of the three servers has. Every kind
// survives the loss of one server.
var volumeKinds = map[string]struct {
	words     string
	perServer int
	usable    int // the percentage of its devices that a volume by size gets; 0 if three servers are too few
}{
	"arbiter":  {"replica 2 arbiter 1", 1, 45},
	"replica2": {"replica 2", 1, 0}, // see newSet
	"replica3": {"replica 3", 1, 32},
	"2+1":      {"disperse 3 redundancy 1", 1, 61},
	"4+2":      {"disperse 6 redundancy 2", 2, 0},
}

// volumeFeatures are what a plan can switch on. Without them the bricks are on XFS, and close waits.
var volumeFeatures = []string{"ext4", "write-back", "shard", "quota", "secondary", "slow-link", "sync-page", "relay",
	"auto-repair", "nfs", "gluster", "trash", "worm", "everyday", "alone"}

func (p plan) has(feature string) bool { return slices.Contains(p.features, feature) }

// protection returns the feature that keeps files which programs try to destroy, or "".
func (p plan) protection() string {
	if i := slices.IndexFunc(p.features, func(f string) bool { return f == "trash" || f == "worm" }); i >= 0 {
		return p.features[i]
	}
	return ""
}

// hasClient reports whether a client takes part in the plan.
func (p plan) hasClient(client int) bool {
	if p.has("alone") {
		return client < libraryClient
	}
	return (client != nfsClient || p.has("nfs")) && (client != glusterClient || p.has("gluster"))
}

// causes reports whether the plan has the hazard of that name.
func (p plan) causes(name string) bool {
	return slices.ContainsFunc(p.episodes, func(e episode) bool { return e.causes(name) })
}

// blockSize returns how many bytes of a block the images use. With "relay" that is enough for a relayed write.
func (p plan) blockSize() int {
	if p.has("relay") {
		return imageStride
	}
	return page
}

// sparesNeeded returns how many bricks of one set the plan's faults can take offline.
func (p plan) sparesNeeded() (n int) {
	for _, e := range p.episodes {
		n += len(e.servers()) * volumeKinds[p.kind].perServer
	}
	return n
}

// An episode is some faults that overlap.
type episode struct {
	faults []fault
	nested bool
}

// A fault is a kind from hazards, and the server or client that it hits.
type fault struct {
	*hazard
	target int
}

func (f fault) String() string {
	if f.hits == hitsPool {
		return f.name
	}
	return fmt.Sprint(f.name, " ", f.target)
}

// servers returns the servers that have a fault in the episode, other than being slow.
func (e episode) servers() (hit []int) {
	for _, f := range e.faults {
		if f.hits == hitsServer && f.effect > answersLate && !slices.Contains(hit, f.target) {
			hit = append(hit, f.target)
		}
	}
	return hit
}

func (e episode) causes(name string) bool {
	return slices.ContainsFunc(e.faults, func(f fault) bool { return f.name == name })
}

// outages returns how many servers can be out of service at once. An upgrade takes each in turn, and cannot know that
// another is about to fail.
func (e episode) outages() int {
	if e.causes("upgrade") {
		return len(e.servers()) + 1
	}
	return len(e.servers())
}

// exceeds reports whether the episode has a fault with this effect while another server has a fault too. That is more
// than the volume's redundancy covers.
func (e episode) exceeds(with effect) bool {
	return e.outages() > 1 && slices.ContainsFunc(e.faults, func(f fault) bool { return f.effect >= with })
}

// keepsLocks reports whether a client is only silent for so short a time that it keeps its locks throughout.
func (e episode) keepsLocks(client int) bool {
	return slices.ContainsFunc(e.faults, func(f fault) bool {
		return f.target == client && (f.name == "cut-client" || f.name == "freeze-client")
	})
}

// spares reports whether the episode leaves a client with all that it needs to go on working without an error.
func (e episode) spares(client int) bool {
	return e.outages() <= 1 && !e.causes("freeze-set") && !slices.ContainsFunc(e.faults, func(f fault) bool {
		return f.hits == hitsClient && f.target == client && f.effect > answersLate
	})
}

func parsePlan(text string) (plan, error) {
	volume, episodes, _ := strings.Cut(text, ":")
	p := plan{sets: 1}
	for word := range strings.FieldsSeq(volume) {
		_, isKind := volumeKinds[word]
		switch sets, _ := strconv.Atoi(strings.TrimPrefix(word, "sets=")); {
		case isKind:
			p.kind = word
		case sets > 0:
			p.sets = sets
		case slices.Contains(volumeFeatures, word):
			p.features = append(p.features, word)
		default:
			return p, fmt.Errorf("%q is neither a kind of volume nor one of %v", word, volumeFeatures)
		}
	}
	if p.kind == "" {
		return p, fmt.Errorf("%q names no kind of volume", volume)
	}
	for text := range strings.SplitSeq(episodes, ",") {
		e := episode{nested: strings.Contains(text, "around")}
		for text := range strings.SplitSeq(strings.ReplaceAll(text, "around", "+"), "+") {
			f, err := parseFault(strings.TrimSpace(text))
			if err != nil {
				return p, err
			}
			e.faults = append(e.faults, f)
		}
		p.episodes = append(p.episodes, e)
	}
	return p, p.checkSplit()
}

func parseFault(text string) (fault, error) {
	for _, k := range hazards() {
		for target := range k.hits.count() {
			if f := (fault{k, target}); f.String() == text {
				return f, nil
			}
		}
	}
	return fault{}, fmt.Errorf("%q is not a fault; see hazards", text)
}

// drawPlan returns the text of the plan that a seed stands for. One in six has splits.
func drawPlan(seed uint64) string {
	r := rand.New(rand.NewPCG(seed, 0))
	for splits := r.IntN(6) == 0; ; {
		text := drawCandidate(r, splits)
		if p, _ := parsePlan(text); p.causes("split") == splits && p.checkSplit() == nil {
			// These are not drawn, so that older seeds keep their faults.
			protection := []string{"", "", "trash ", "worm "}[seed%4]
			pairs := seed%7 < 2 && !splits
			if p.has("shard") || pairs { // these refuse WORM's enterprise mode
				protection = strings.Replace(protection, "worm", "trash", 1)
			}
			if pairs {
				text = "replica2 sets=1" + text[strings.Index(text, "sets=")+len("sets=1"):]
			}
			if seed%5 < 2 && !splits {
				text = "everyday " + strings.Replace(text, ": ", ": freeze-set, ", 1)
			}
			return []string{"", "nfs ", "gluster "}[seed%3] + protection + text
		}
	}
}

// drawCandidate returns a plan that checkSplit may refuse. With splits, every other episode begins with one.
func drawCandidate(r *rand.Rand, splits bool) string {
	words := []string{[]string{"arbiter", "arbiter", "replica3", "2+1", "4+2"}[r.IntN(5)],
		fmt.Sprint("sets=", 1+r.IntN(2))}
	for _, feature := range volumeFeatures {
		isDrawn := !slices.Contains([]string{"nfs", "gluster", "trash", "worm", "everyday", "alone"}, feature)
		if isDrawn && (r.IntN(3) == 0 || feature == "write-back" && r.IntN(2) == 0) {
			words = append(words, feature)
		}
	}
	var episodes []string
	for len(episodes) < 4 {
		e := episode{faults: []fault{drawFault(r), drawFault(r)}}
		a, b := e.faults[0], e.faults[1]
		if a.hits == b.hits && a.target == b.target { // a machine that is off cannot be frozen as well
			continue
		}
		if a.name == "lost-disk" && b.name == "lost-disk" { // no volume would be left to check
			continue
		}
		names := []string{a.String(), b.String()}
		// A slow server takes none of the redundancy, so any pair can have one as well. Half of them are server 2,
		// which has the arbiters.
		if a.effect > answersLate && b.effect > answersLate && r.IntN(3) == 0 {
			names = slices.Insert(names, 0, fmt.Sprint("slow-server ", min(r.IntN(4), 2)))
		}
		if splits && len(episodes)%2 == 0 {
			names = slices.Insert(names, 0, "split")
		}
		episodes = append(episodes, strings.Join(names, []string{" + ", " around "}[r.IntN(2)]))
		if e.exceeds(destroysData) { // what follows could not be judged
			break
		}
	}
	return strings.Join(words, " ") + ": " + strings.Join(episodes, ", ")
}

func drawFault(r *rand.Rand) fault {
	kinds := slices.DeleteFunc(hazards(), func(k *hazard) bool { return k.name == "freeze-set" }) // see drawPlan
	k := kinds[r.IntN(len(kinds))]
	return fault{k, r.IntN(k.hits.count())}
}

func TestDrawnPlansParse(t *testing.T) {
	for seed := range uint64(200) {
		if _, err := parsePlan(drawPlan(seed)); err != nil {
			t.Errorf("%s: %v", drawPlan(seed), err)
		}
	}
}
