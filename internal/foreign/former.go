package foreign

import (
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
)

// Earlier releases guessed some facts about a file's inputs and outputs. Their jobs and imports must go on giving the same answers, so
// each reader also builds the model as those releases saw it.

// Former returns the model as jobs before tidemill.RulesLanes read it, and imports without a tidemill.ImportSpec.
func (m *Model) Former() *Model { return m.former }

// keepFormer saves the present state of m as its former reading. Every input called PREFIX and a number loses its name there.
func (m *Model) keepFormer(prefix string) *Model {
	f := *m
	f.owner, f.Inputs = m, slices.Clone(m.Inputs)
	for i := range f.Inputs {
		if rest, ok := strings.CutPrefix(f.Inputs[i].Name, prefix); ok && prefix != "" {
			if _, err := strconv.Atoi(rest); err == nil {
				f.Inputs[i].Name = ""
			}
		}
	}
	m.former = &f
	return &f
}

// assignFormerly gives LightGBM's lists of categories to the inputs with categorical splits.
func (m *Model) assignFormerly(infos []string) {
	// Ranges of numbers are [low:high], categories a:b:c, and a constant column of either kind is none.
	var certain, possible []int
	for i := range m.Inputs {
		switch {
		case i >= len(infos) || infos[i] == "none":
			possible = append(possible, i)
		case !strings.HasPrefix(infos[i], "["):
			certain, possible = append(certain, i), append(possible, i)
			m.Inputs[i].Categorical = true
		}
	}
	if len(m.lists) == 0 {
		return
	}
	switch len(m.lists) {
	case len(certain):
		possible = certain
	case len(possible):
	default: // some constant columns are texts, and the topic says which
		m.open = possible
		return
	}
	for k, i := range possible {
		m.Inputs[i].Categorical, m.Inputs[i].Categories = true, m.lists[k]
	}
	m.lists = nil
}

// settleFormerly gives the lists that assignFormerly left open to the inputs that are texts in the topic.
func (m *Model) settleFormerly(text func(i int) bool) (*Model, error) {
	var at []int
	for _, i := range m.open {
		if m.Inputs[i].Categorical || text(i) {
			at = append(at, i)
		}
	}
	if len(at) != len(m.lists) {
		return nil, tidemill.Invalid("the file has categories of %d columns, and %d columns of the topic can be those", "train without the columns that have one value alone", len(m.lists), len(at))
	}
	s := *m
	s.lists, s.open, s.Inputs = nil, nil, slices.Clone(m.Inputs)
	for k, i := range at {
		s.Inputs[i].Categorical, s.Inputs[i].Categories = true, m.lists[k]
	}
	return &s, nil
}
