package foreign

import (
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
)

// Earlier releases guessed some facts about a file's inputs and outputs. Their jobs and imports must keep giving the
// same answers, so each reader also builds the model as those releases interpreted it.

// AsReadByOldReleases returns the model as earlier releases interpreted its file. Specs with
// tidemill.Former.LooseModelFiles use that interpretation, as do imports without a tidemill.ImportSpec.
func (m *Model) AsReadByOldReleases() *Model { return m.former }

// saveLegacyInterpretation saves a copy of m as its legacy interpretation and returns the copy. In the copy, inputs whose name is
// prefix followed by a number become unnamed.
func (m *Model) saveLegacyInterpretation(prefix string) *Model {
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

// assignLegacyCategories assigns LightGBM's category lists to the inputs with categorical splits, as earlier releases did.
func (m *Model) assignLegacyCategories(infos []string) {
	// feature_infos has [low:high] for a numeric column, a:b:c for a categorical one, and "none" for a constant column
	// of either kind.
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
	default: // Only some of the constant columns are categorical. The topic's column types later determine which.
		m.open = possible
		return
	}
	for k, i := range possible {
		m.Inputs[i].Categorical, m.Inputs[i].Categories = true, m.lists[k]
	}
	m.lists = nil
}

// finishLegacyInterpretation completes the legacy interpretation of a LightGBM model. It assigns the category lists that are still
// unassigned, in order, to the candidate inputs that have categorical splits or are text columns in the topic.
func (m *Model) finishLegacyInterpretation(text func(i int) bool) (*Model, error) {
	var at []int
	for _, i := range m.open {
		if m.Inputs[i].Categorical || text(i) {
			at = append(at, i)
		}
	}
	if len(at) != len(m.lists) {
		return nil, tidemill.Invalid("the file has categories for %d columns, but %d columns of the topic could be categorical", "train without the columns that have only one value", len(m.lists), len(at))
	}
	s := *m
	s.lists, s.open, s.Inputs = nil, nil, slices.Clone(m.Inputs)
	for k, i := range at {
		s.Inputs[i].Categorical, s.Inputs[i].Categories = true, m.lists[k]
	}
	return &s, nil
}
