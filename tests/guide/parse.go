package guide

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// A Block is a fenced block of commands.
type Block struct {
	Section  string // the heading above it, without the # signs
	Line     int    // of its opening fence, from 1
	Untested bool   // it begins with "# Not tested: REASON"
	Steps    []Step
	Output   string // what the page says that it prints, if anything
}

// A Step is a part of a block on one machine. Commands for several machines make a step for each.
type Step struct{ Machine, Script string }

var (
	heading  = regexp.MustCompile(`^#+ (.*)`)
	fence    = regexp.MustCompile("^( *)```(.*)")
	untested = regexp.MustCompile(`^# Not tested: \S`)
	machines = regexp.MustCompile(`(?m)^# On (.+):\n`)
	and      = regexp.MustCompile(`, | and `)
)

// Parse returns the blocks of commands in a page's Markdown. An error names the line of a block that is not closed, or
// whose commands or output would go unchecked by mistake.
func Parse(text string) (blocks []Block, err error) {
	section := ""
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		if m := heading.FindStringSubmatch(lines[i]); m != nil {
			section = m[1]
		}
		m := fence.FindStringSubmatch(lines[i])
		if m == nil {
			continue
		}
		block, indent, language, body := Block{Section: section, Line: i + 1}, m[1], m[2], ""
		for i++; i < len(lines) && lines[i] != indent+"```"; i++ {
			body += strings.TrimPrefix(lines[i], indent) + "\n"
		}
		if i == len(lines) {
			return nil, fmt.Errorf("line %d: the block is not closed", block.Line)
		}
		if blocks, err = add(blocks, block, language, body); err != nil {
			return nil, fmt.Errorf("line %d: %w", block.Line, err)
		}
	}
	return blocks, nil
}

// add appends a fenced block to blocks if it has commands, or attaches it to the last one if it has their output.
func add(blocks []Block, b Block, language, body string) ([]Block, error) {
	switch language {
	case "sh":
		b.Untested, b.Steps = untested.MatchString(body), steps(body)
		return append(blocks, b), nil
	case "text":
		last := len(blocks) - 1
		if last < 0 || blocks[last].Section != b.Section || blocks[last].Output != "" {
			return nil, errors.New("a text block shows output, and must follow an sh block in the same section")
		}
		blocks[last].Output = body
	case "", "bash", "shell", "console":
		return nil, errors.New("mark the block as sh (commands), text (their output), or with a file's language")
	}
	return blocks, nil
}

// steps divides a block's commands at the comments that name machines.
func steps(body string) (all []Step) {
	scripts := machines.Split(body, -1)
	if strings.TrimSpace(scripts[0]) != "" {
		all = append(all, Step{Script: scripts[0]})
	}
	for i, m := range machines.FindAllStringSubmatch(body, -1) {
		for _, name := range and.Split(m[1], -1) {
			all = append(all, Step{Machine: strings.TrimPrefix(name, "the "), Script: scripts[i+1]})
		}
	}
	return all
}
