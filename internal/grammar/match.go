package grammar

import (
	"fmt"
	"slices"

	"github.com/gofs/gofs/internal/parse"
)

// A Mismatch says where words leave the patterns.
type Mismatch struct {
	Words []string
	At    int  // the first word that no form takes; len(Words) if words are missing
	Twice bool // that word begins a clause which has been given already
	// Expected is what may stand in place of that word. If words are missing, it leaves out what is optional.
	Expected []string
	// secret is set if the command takes one. After a mistake any word may be that, so the error repeats none.
	secret bool
}

func (m *Mismatch) Error() string {
	reason := "arguments are missing"
	switch {
	case m.Twice:
		return m.Words[m.At] + " option given twice"
	case m.secret && m.At < len(m.Words):
		reason = fmt.Sprintf("argument %d is not recognized", m.At+1)
	case m.secret && m.At > 0:
		reason = "something is missing at the end"
	case m.At < len(m.Words):
		reason = "unrecognized word: " + m.Words[m.At]
	case m.At > 0:
		reason = "something is missing after " + m.Words[m.At-1]
	}
	if len(m.Expected) == 0 {
		return reason
	}
	return reason + "; expected " + parse.Choices(m.Expected)
}

// Match says which word is what. Of several readings it takes the one with the most keywords, so that in "volume reset
// v force" the last word is no option. Among those it takes the first form's, in which earlier parts take all they can.
func (g Grammar) Match(words []string) (Args, *Mismatch) {
	s := g.search(search{words: words})
	if s.matched {
		return s.best, nil
	}
	s = g.search(search{words: words, strict: true})
	m := &Mismatch{Words: words, At: s.furthest, Twice: s.twice[s.furthest], secret: g.root.takesSecret()}
	if m.At < len(words) {
		s = g.search(search{words: words[:m.At], strict: true, offering: true})
	}
	for _, name := range s.next {
		if !slices.Contains(m.Expected, name) {
			m.Expected = append(m.Expected, name)
		}
	}
	if s.matched {
		m.Expected = append(m.Expected, "nothing more")
	}
	return nil, m
}

// Next returns what may follow words: keywords, listed values, and the names of placeholders in angle brackets.
func (g Grammar) Next(words []string) []string {
	return g.search(search{words: words, offering: true}).next
}

// A search tries every reading of some words, by backtracking.
type search struct {
	words    []string
	reserved map[int]bool // the positions where a keyword fits
	offering bool         // next also gets the optional parts that may follow the words
	strict   bool         // a list ends at a keyword, or it would swallow a later mistake and hide it

	matched  bool
	best     Args
	furthest int          // the most words that any reading has taken
	twice    map[int]bool // the positions where a clause is repeated
	next     []string     // what readings that have taken all words want next
}

// search goes over the words twice, since the first pass only finds out where keywords fit.
func (g Grammar) search(start search) (s *search) {
	start.reserved = map[int]bool{}
	for range 2 {
		s = new(start)
		s.twice = map[int]bool{}
		s.match(g.root, 0, nil, s.finish)
	}
	return s
}

// A continuation matches the rest of a pattern from word number at. The earlier words have given args, which it must
// copy to keep, since the next reading overwrites them.
type continuation func(at int, args Args)

func (s *search) finish(at int, args Args) {
	if at == len(s.words) && (!s.matched || len(args.Keywords()) > len(s.best.Keywords())) {
		s.matched, s.best = true, slices.Clone(args)
	}
}

// triesOptional reports whether an optional part is tried at word number at.
func (s *search) triesOptional(at int) bool { return at < len(s.words) || s.offering }

// match calls then for each way in which n can take words.
func (s *search) match(n *node, at int, args Args, then continuation) {
	switch n.kind {
	case keyword, placeholder:
		s.word(n, at, args, func(at int, args Args) {
			s.furthest = max(s.furthest, at)
			then(at, args)
		})
	case sequence:
		s.sequence(n.parts, at, args, then)
	case choice:
		for _, p := range n.parts {
			s.match(p, at, args, then)
		}
	case optional:
		if s.triesOptional(at) {
			s.match(n.parts[0], at, args, then)
		}
		then(at, args)
	case repeated:
		s.repeat(n.parts[0], at, args, then)
	case clauses:
		s.clauses(n.parts, nil, at, args, then)
	}
}

func (s *search) word(n *node, at int, args Args, then continuation) {
	switch {
	case at == len(s.words) && n.values() != nil:
		s.next = append(s.next, n.values()...)
	case at == len(s.words):
		s.next = append(s.next, n.name)
	case n.kind == keyword && s.words[at] == n.name:
		s.reserved[at] = true
		then(at+1, append(args, Arg{Name: n.name}))
	case n.kind == placeholder && n.fits(s.words[at]) && (!n.yields || !s.reserved[at]):
		value := s.words[at]
		if at+1 < len(s.words) && !s.reserved[at+1] && n.joins(value, s.words[at+1]) {
			then(at+2, append(args, Arg{n.name, value + " " + s.words[at+1]}))
		}
		if listed, err := parse.Word(value, n.values()...); err == nil {
			value = listed
		}
		then(at+1, append(args, Arg{n.name, value}))
	}
}

func (s *search) sequence(parts []*node, at int, args Args, then continuation) {
	if len(parts) == 0 {
		then(at, args)
		return
	}
	s.match(parts[0], at, args, func(at int, args Args) { s.sequence(parts[1:], at, args, then) })
}

func (s *search) repeat(n *node, from int, args Args, then continuation) {
	later := *n
	later.yields = n.yields && s.strict // GlusterFS takes the first of "force force" for a brick
	s.match(n, from, args, func(at int, args Args) {
		if at > from && s.triesOptional(at) {
			s.repeat(&later, at, args, then)
		}
		then(at, args)
	})
}

// clauses matches those of all that may be repeated, and the others unless they were given here or earlier on the line.
func (s *search) clauses(all, given []*node, at int, args Args, then continuation) {
	for _, clause := range all {
		body := clause.parts[0]
		if body.kind == repeated {
			body = body.parts[0]
		} else if slices.Contains(given, clause) || args.Has(body.keywords()[0]) {
			if at < len(s.words) && s.words[at] == body.keywords()[0] {
				s.reserved[at], s.twice[at] = true, true
			}
			continue
		}
		if s.triesOptional(at) {
			s.match(body, at, args, func(at int, args Args) { s.clauses(all, append(given, clause), at, args, then) })
		}
	}
	then(at, args)
}
