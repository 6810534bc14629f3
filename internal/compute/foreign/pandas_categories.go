package foreign

import (
	"errors"
	"slices"
	"strconv"
	"strings"
)

// A LightGBM file lists the values of each pandas categorical column in column order, but does not name these columns.
// They need not be the columns with categorical splits: an ordered category is split like a number, and a column of
// integers can be split by category.

// Fit describes how a topic's column matches one of a LightGBM file's category lists. Can is true if the column may
// have been a pandas categorical with these values in training. Must is true if it was certainly categorical, as any
// text column was.
type Fit struct{ Can, Must bool }

// ErrLists means that the category lists of a LightGBM file cannot be matched to its columns unambiguously.
var ErrLists = errors.New("the file lists the values of pandas categories, and it is not clear to which columns they belong")

// MatchCategoriesToInputs returns m with each category list assigned to its input. Models from libraries other than LightGBM are
// returned unchanged.
func (m *Model) MatchCategoriesToInputs(fit func(i int, categories []string) Fit) (*Model, error) {
	switch {
	case len(m.lists) == 0:
		return m, nil
	case m.former == nil:
		return m.finishLegacyInterpretation(func(i int) bool { return fit(i, nil).Must })
	}
	return m.bestCategoryMatching(fit)
}

// bestCategoryMatching finds the best assignment of the category lists to the inputs, by dynamic programming. It fails unless the
// best assignment is unique.
func (m *Model) bestCategoryMatching(fit func(i int, categories []string) Fit) (*Model, error) {
	type choice struct {
		input  int
		before *choice
	}
	type state struct {
		score, ways int // ways is the number of assignments with this score, capped at 2
		last        *choice
	}
	spare := len(m.Inputs) - len(m.lists)
	if spare < 0 || spare*len(m.lists) > 1<<24 {
		return nil, ErrLists
	}
	best := make([]state, len(m.lists)+1) // best partial assignment, indexed by the number of lists assigned so far
	best[0].ways = 1
	for i := range m.Inputs {
		must, evidence := fit(i, nil).Must, m.categoryMatchScorer(i)
		for k := min(i+1, len(m.lists)); k >= max(0, i-spare); k-- {
			if must {
				best[k] = state{}
			}
			if k == 0 || k <= i-spare || best[k-1].ways == 0 {
				continue
			}
			gain, possible := evidence(len(m.lists[k-1]))
			if !possible || !fit(i, m.lists[k-1]).Can {
				continue
			}
			with := state{best[k-1].score + gain, best[k-1].ways, &choice{i, best[k-1].last}}
			if best[k].ways == 0 || with.score > best[k].score {
				best[k] = with
			} else if with.score == best[k].score && gain > 0 { // a tie between constant columns (gain 0) is harmless, because no tree reads them
				best[k].ways = 2
			}
		}
	}
	if best[len(m.lists)].ways != 1 {
		return nil, ErrLists
	}
	s := *m
	s.owner, s.Inputs = m, slices.Clone(m.Inputs)
	for i := range s.Inputs {
		s.Inputs[i].Categories = nil
	}
	for k, c := len(m.lists)-1, best[len(m.lists)].last; c != nil; k, c = k-1, c.before {
		s.Inputs[c.input].Categorical, s.Inputs[c.input].Categories = true, m.lists[k]
	}
	return &s, nil
}

// categoryMatchScorer returns a function that rates input i as the owner of a list of n categories. The function returns a score
// for the match, and whether the input's training values can be codes of n categories at all.
func (m *Model) categoryMatchScorer(i int) func(n int) (gain int, possible bool) {
	if i >= len(m.ranges) || m.ranges[i] == "none" {
		return func(int) (int, bool) { return 0, true }
	}
	// A range of numbers is written as [low:high], and categories as a:b:c, where -1 stands for a missing value.
	gain, lowest := 3, -1
	if m.ranges[i][0] == '[' {
		gain, lowest = 1, 0
	}
	highest, codes := 0, true
	for text := range strings.SplitSeq(strings.Trim(m.ranges[i], "[]"), ":") {
		code, err := strconv.Atoi(text)
		highest, codes = max(highest, code), codes && err == nil && code >= lowest
	}
	return func(n int) (int, bool) {
		if highest == n-1 {
			return gain + 1, codes
		}
		return gain, codes && highest < n
	}
}
