package autospec

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
)

// WithAddedClasses returns a copy of s with the added classes. The copy's Choice lists them too.
func WithAddedClasses(s *tidemill.Spec, added []string) *tidemill.Spec {
	out := *s
	out.Label.Classes = slices.Concat(s.Label.Classes, added)
	if s.Choice == nil {
		return &out
	}
	choice := *s.Choice
	choice.Label = fmt.Sprintf("one of %d classes (multiclass): %s", len(out.Label.Classes), formatClasses(out.Label.Classes))
	choice.Columns = slices.Clone(choice.Columns)
	for i, u := range choice.Columns {
		if u.As == tidemill.AsLabel {
			choice.Columns[i].Why = choice.Label
		}
	}
	if IsLabelTypeGiven(s.Choice) {
		choice.Label += whyGiven
	}
	out.Choice = &choice
	return &out
}
