package pool

import (
	"errors"
	"fmt"
	"maps"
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
// of an episode begin in order. With "+" they also end in that order, and with "around" in the opposite one. A
// server's fault with the word "forever" goes on through all later episodes, until the programs have finished.
//
// The words are:
//
//   - Kinds: arbiter, replica3, 2+1, 4+2, replica2 (three sets of two), distribute (one brick on each server, without
//     copies); sets=N. Server 2 has the arbiters.
//   - Machines: ext4 or btrfs (otherwise XFS), hard-disks (for the bricks), sd-cards (for the daemons' state), clocks
//     (up to 18 minutes apart), old-kernel (without unique mount IDs, as before Linux 6.8).
//   - Features: write-back, shard, quota, secondary, nfs, gluster, s3, idle-writers, everyday, alone (only the programs
//     of everyday run), trash (synced files are deleted, and restored at the end), worm (they are sealed, and
//     attacked), slow-link, sync-page (a full sync as before Linux 6.18), relay (the image has blocks of 200 KiB, which
//     are always relayed), streams, auto-repair (two spare servers, and delays of 1 s), subtrees (the default
//     placement; without it, a volume that begins with several sets spreads every directory, so that the programs'
//     names cross sets), widening (subtrees, with mounts that widen a directory of six names), naps (idle connections
//     are closed).
//   - Faults of server 0, 1 or 2: slow-server (its packets arrive 40 ms late, which excuses no error), jump-server (its
//     clock goes back an hour, and then ahead by two), stop (in order), power (unsynced data is dropped), cut-server,
//     freeze-server, kill-bricks, hung-disk, full, rot, dead-disk (fails under running bricks, and is mounted again),
//     lost-disk (an empty one takes its place), system-disk (power, after which it is installed anew and imported).
//   - Faults of client 0 or 1: cut-client (25 s), long-cut (55 s, in which it loses its locks), freeze-client,
//     kill-mount, crash-client, upgrade-mount, jump-client, scatter (it overwrites and syncs 40,000 blocks all over an
//     image; for replicas on hard-disks). The last three excuse no error.
//   - Others: freeze-set (all bricks of one set), stranger, snapshot, grow, move (a brick moves, again and again),
//     split (a server is added, and the volume is split to use it), upgrade (gofs pool restart), heal-full, set-option,
//     size (the volume gets its first one, which needs a healthy pool and excludes a later grow).
//
// A fault that goes on forever lasts at least two minutes, and no other fault of a server can follow it. With
// distribute, every fault of a server is beyond the redundancy, so the plan cannot have forever, auto-repair,
// lost-disk, rot, upgrade or split. No fault hits a server that auto-repair or split has added.
//
// A plan with split has a volume by size that fills its servers, and cannot have 4+2, sets, secondary, auto-repair,
// snapshot, grow, move, rot or lost-disk. Each upgrade installs the other of two releases, which differ only in version
// and supported levels, and counts as one server that is out of service. Both have to be complete after the repairs, if
// need be by a second command.
//
// For clocks and old-kernel, the trial builds gofs with tests/machine, which takes a few minutes the first time. The
// library, the NFS client, and S3's clients and servers keep the true time. To try another build there, give the test
// its tree with -source DIR, after go mod download in it.
type plan struct {
	kind     string // a key of volumeKinds
	sets     int
	features []string // of volumeFeatures
	episodes []episode
}

// volumeKinds has the words for "volume create", and how many bricks of a set each of the three servers has.
var volumeKinds = map[string]struct {
	words     string
	perServer int
	usable    int // the percentage of its devices that a volume by size gets; 0 if three servers are too few
}{
	"distribute": {"", 1, 0}, // each brick is a set
	"arbiter":    {"replica 2 arbiter 1", 1, 45},
	"replica2":   {"replica 2", 1, 0}, // see newSet
	"replica3":   {"replica 3", 1, 32},
	"2+1":        {"disperse 3 redundancy 1", 1, 61},
	"4+2":        {"disperse 6 redundancy 2", 2, 0},
}

// redundancy returns how many servers a kind of volume can do without.
func redundancy(kind string) int {
	if kind == "distribute" {
		return 0
	}
	return 1
}

// volumeFeatures are what a plan can switch on. Without them the bricks are on XFS, and close waits.
var volumeFeatures = []string{"ext4", "write-back", "shard", "quota", "secondary", "slow-link", "sync-page", "relay",
	"auto-repair", "nfs", "gluster", "trash", "worm", "everyday", "alone", "btrfs", "hard-disks", "sd-cards", "clocks",
	"old-kernel", "idle-writers", "streams", "subtrees", "widening", "naps", "s3"}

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
	if isS3Client(client) {
		return p.has("s3")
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
	faults     []fault
	nested     bool
	endless    fault // which has begun in this episode or an earlier one, if any
	redundancy int   // of the volume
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
	for _, f := range append([]fault{e.endless}, e.faults...) {
		if f.hazard != nil && f.hits == hitsServer && f.effect > answersLate && !slices.Contains(hit, f.target) {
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

// exceeds reports whether the episode has a fault with this effect, and more outages than the redundancy covers.
func (e episode) exceeds(with effect) bool {
	return e.outages() > e.redundancy && slices.ContainsFunc(e.faults, func(f fault) bool { return f.effect >= with })
}

// keepsLocks reports whether a client is only silent for so short a time that it keeps its locks throughout.
func (e episode) keepsLocks(client int) bool {
	return slices.ContainsFunc(e.faults, func(f fault) bool {
		return f.target == client && (f.name == "cut-client" || f.name == "freeze-client")
	})
}

// spares reports whether the episode leaves a client with all that it needs to go on working without an error.
func (e episode) spares(client int) bool {
	return e.outages() <= e.redundancy && !e.causes("freeze-set") && !slices.ContainsFunc(e.faults, func(f fault) bool {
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
	var endless fault
	for text := range strings.SplitSeq(episodes, ",") {
		e := episode{nested: strings.Contains(text, "around"), endless: endless, redundancy: redundancy(p.kind)}
		for text := range strings.SplitSeq(strings.ReplaceAll(text, "around", "+"), "+") {
			text, forever := strings.CutSuffix(strings.TrimSpace(text), " forever")
			f, err := parseFault(text)
			if err != nil {
				return p, err
			}
			if e.faults = append(e.faults, f); forever {
				e.endless, endless = f, f
			}
		}
		p.episodes = append(p.episodes, e)
	}
	return p, errors.Join(p.checkSplit(), p.checkEndless(), p.checkWithoutRedundancy(), p.checkImports())
}

// checkWithoutRedundancy refuses a plan that needs another copy of a volume which has only one.
func (p plan) checkWithoutRedundancy() error {
	endless := p.episodes[len(p.episodes)-1].endless.hazard != nil
	needsCopy := endless || p.has("auto-repair") || p.causes("lost-disk") || p.causes("rot") || p.causes("upgrade")
	if needsCopy && redundancy(p.kind) == 0 {
		return fmt.Errorf("%s excludes forever, auto-repair, lost-disk, rot and upgrade", p.kind)
	}
	return nil
}

// canLast are the faults that can go on forever, and besideEndless the others that can occur from then on, in addition
// to those of clients.
var (
	canLast       = []string{"stop", "cut-server", "freeze-server", "hung-disk", "full", "power", "dead-disk"}
	besideEndless = []string{"stranger", "snapshot", "heal-full", "set-option"}
)

// checkEndless refuses a plan in which a fault that never ends is not the only one of the servers.
func (p plan) checkEndless() error {
	for _, e := range p.episodes {
		if e.endless.hazard == nil {
			continue
		} else if !slices.Contains(canLast, e.endless.name) {
			return fmt.Errorf("only these can last forever: %v", canLast)
		}
		for _, f := range e.faults {
			if f != e.endless && !f.fitsEndless() {
				return fmt.Errorf("%v cannot occur beside a fault that lasts forever", f)
			}
		}
	}
	return nil
}

func (f fault) fitsEndless() bool {
	return f.hits == hitsClient && f.name != "upgrade-mount" || slices.Contains(besideEndless, f.name)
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
		volume, episodes := drawVolume(r, splits), drawEpisodes(r, splits)
		if slices.Contains(volume, "everyday") {
			episodes = slices.Insert(episodes, 0, "freeze-set")
		}
		text := strings.Join(volume, " ") + ": " + strings.Join(episodes, ", ")
		if p, err := parsePlan(text); err == nil && p.causes("split") == splits {
			return text
		}
	}
}

// drawVolume returns the words before the colon, which parsePlan may refuse.
func drawVolume(r *rand.Rand, splits bool) (words []string) {
	oneOf := func(choices ...string) string {
		word := choices[r.IntN(len(choices))]
		words = append(words, strings.Fields(word)...)
		return word
	}
	if oneOf("arbiter", "arbiter", "replica3", "2+1", "4+2", "replica2", "replica2", "distribute",
		"distribute") != "replica2" {
		oneOf("", "sets=2")
	}
	oneOf("", "subtrees", "widening")
	oneOf("", "ext4", "btrfs")
	oneOf("", "write-back", "write-back")
	oneOf("", "nfs", "gluster")
	for _, feature := range []string{"hard-disks", "sd-cards", "clocks", "old-kernel", "shard", "quota", "secondary",
		"slow-link", "sync-page", "relay", "auto-repair", "idle-writers", "naps"} {
		oneOf("", "", feature)
	}
	if !splits {
		oneOf("", "", "everyday")
	}
	if slices.Contains(words, "shard") || words[0] == "replica2" { // these refuse WORM's enterprise mode
		oneOf("", "trash")
	} else {
		oneOf("", "", "trash", "worm")
	}
	if !splits {
		oneOf("", "", "streams")
		oneOf("", "", "s3")
	}
	return words
}

// drawEpisodes returns four at most. With splits, every other one begins with a split.
func drawEpisodes(r *rand.Rand, splits bool) []string {
	var episodes []string
	for len(episodes) < 4 {
		e := episode{faults: []fault{drawFault(r), drawFault(r)}, redundancy: 1} // or else no data is destroyed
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
			return episodes
		}
	}
	if r.IntN(3) == 0 {
		beside := drawFault(r)
		for !beside.fitsEndless() {
			beside = drawFault(r)
		}
		episodes[3] = fmt.Sprint(canLast[r.IntN(len(canLast))], " ", r.IntN(3), " forever + ", beside)
	}
	return episodes
}

func drawFault(r *rand.Rand) fault {
	kinds := slices.DeleteFunc(hazards(), func(k *hazard) bool {
		// See drawPlan, TestPromisesOfSlowDisks, TestPromisesOfTwoCopies and TestPromisesOfImport.
		return slices.Contains([]string{"freeze-set", "scatter", "size", "system-disk"}, k.name)
	})
	k := kinds[r.IntN(len(kinds))]
	return fault{k, r.IntN(k.hits.count())}
}

// hasWords reports whether the text of a plan has all the words.
func hasWords(plan, words string) bool {
	has := strings.Fields(strings.NewReplacer(":", " ", ",", " ").Replace(plan))
	return !slices.ContainsFunc(strings.Fields(words), func(w string) bool { return !slices.Contains(has, w) })
}

func TestDrawnPlansHaveEverything(t *testing.T) {
	var all string
	for seed := range uint64(200) {
		all += " " + drawPlan(seed)
	}
	wanted := slices.Concat(volumeFeatures, slices.Collect(maps.Keys(volumeKinds)), []string{"forever"})
	for _, h := range hazards() {
		wanted = append(wanted, h.name)
	}
	for _, word := range wanted {
		isDrawn := !slices.Contains([]string{"alone", "scatter", "size", "system-disk"}, word)
		if isDrawn && !hasWords(all, word) {
			t.Errorf("no plan has %s", word)
		}
	}
}
