package store

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A jobScript carries out the orders of testdata/jobs.txt.
type jobScript struct {
	s    *State
	jobs int // how many have begun
}

// TestJobs: the transcript says which orders a job takes in which state, and what they change.
func TestJobs(t *testing.T) {
	text, err := os.ReadFile("testdata/jobs.txt")
	if err != nil {
		t.Fatal(err)
	}
	j := &jobScript{s: newState()}
	bricks := make([]Brick, 4)
	for i := range bricks {
		bricks[i] = scriptBrick(strconv.Itoa(i))
	}
	for _, c := range []*Command{node, {CreateVolume: &Volume{Name: "v", ID: "id", Replica: 2, Bricks: bricks}},
		{StartVolume: &VolumeChange{Name: "v"}}} {
		if j.s, err = j.s.Apply(c); err != nil {
			t.Fatal(err)
		}
	}
	order, got := "", ""
	for i, line := range strings.Split(string(text), "\n") {
		switch want, outcome := strings.CutPrefix(line, "  "); {
		case outcome && got != want:
			t.Errorf("line %d: %s\n got %s\nwant %s", i+1, order, got, want)
		case !outcome && line != "" && line[0] != '#':
			order, got = line, j.do(strings.Fields(line))
		}
	}
}

func scriptBrick(name string) Brick {
	return Brick{Node: "node-1", Host: "h", Path: "/" + name, ID: "v-client-" + name}
}

func (j *jobScript) do(words []string) string {
	next, err := j.s.Apply(j.command(words))
	if err != nil {
		return "refused: " + err.Error()
	}
	if words[0] == "start" {
		j.jobs++
	}
	j.s = next
	return j.show()
}

// command reads an order.
func (j *jobScript) command(words []string) *Command {
	v := j.s.Volumes["v"]
	c := &ChangeJob{Volume: "v", Job: fmt.Sprint("j", j.jobs), Do: words[0], Force: slices.Contains(words, "force")}
	b := &ChangeBricks{Name: "v", ID: "id", Before: v.Bricks, After: slices.Clone(v.Bricks), Replica: 2, Graph: v.Graph,
		Sets: v.Sets}
	switch words[0] {
	case "start":
		c.New = &Job{ID: fmt.Sprint("j", j.jobs+1), Kind: words[1], State: JobWaits}
		for _, w := range words[2:] {
			c.New.Leaving = append(c.New.Leaving, v.Bricks[slices.IndexFunc(v.Bricks,
				func(b Brick) bool { return strings.HasSuffix(b.ID, "-"+w) })].ID)
		}
	case "begin", "pass":
		if words[0] == "pass" {
			c.Part, _ = strconv.Atoi(words[1])
			words = words[1:]
		}
		for _, n := range words[1:] {
			c.Parts = append(c.Parts, Part{Node: n})
		}
	case "stop":
		for _, w := range words[1:] {
			files, _ := strconv.ParseUint(w, 10, 64)
			c.Parts = append(c.Parts, Part{Progress: Progress{Files: files}})
		}
	case "report", "end":
		c.Do = ReportJob
		c.Part, _ = strconv.Atoi(words[1])
		files, _ := strconv.ParseUint(words[2], 10, 64)
		c.Progress = &Progress{Files: files, Ended: words[0] == "end"}
	case "late":
		c.Job, c.Do = "j0", words[1]
	case "volume":
		if words[1] == "stop" {
			return &Command{StopVolume: &VolumeChange{Name: "v"}}
		}
		return &Command{DeleteVolume: &VolumeChange{Name: "v"}}
	case "replace":
		i, _ := strconv.Atoi(words[1])
		b.After[i].Disk++
		return &Command{ChangeBricks: b}
	case "add":
		for _, name := range words[1:] {
			b.After = append(b.After, scriptBrick(name))
		}
		if len(v.Sets) > 0 {
			b.Sets = append(slices.Clone(v.Sets), v.LastSet+1)
		}
		return &Command{ChangeBricks: b}
	case "remove":
		b.After, b.Sets = nil, nil
		for i, brick := range v.Bricks {
			if brick.Stage == Going {
				continue
			}
			if b.After = append(b.After, brick); i%2 == 0 {
				b.Sets = append(b.Sets, v.SetNumbers()[i/2])
			}
		}
		return &Command{ChangeBricks: b}
	}
	return &Command{ChangeJob: c}
}

// show is the job with its parts, and the bricks: ' replaced, - leaving, ! going.
func (j *jobScript) show() string {
	v, job := j.s.Volumes["v"], j.s.Jobs["v"]
	if v == nil {
		return "no volume"
	}
	out := "no job"
	if job != nil {
		out = job.Kind + " " + string(job.State)
		if job.Paused {
			out += " paused"
		}
		for _, p := range job.Parts {
			out += " " + p.Node
			if p.Progress.Files > 0 {
				out += fmt.Sprint(":", p.Progress.Files)
			}
			if p.Progress.Ended {
				out += "."
			}
			if p.Passed {
				out += "(passed)"
			}
		}
	}
	out += ";"
	for _, b := range v.Bricks {
		out += " " + strings.TrimPrefix(b.Path, "/") + strings.Repeat("'", int(b.Disk)) +
			map[Stage]string{Leaving: "-", Going: "!"}[b.Stage]
	}
	if len(v.Sets) > 0 {
		out += " (set " + strings.Trim(fmt.Sprint(v.Sets), "[]") + ")"
	}
	return out + fmt.Sprint("; graph ", v.Graph)
}
