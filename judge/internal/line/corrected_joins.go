package line

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/job/autospec"
)

// correctedColumnOfAnchor returns a joined column that the anchor reads and the job of version v has corrected, or "". A job that goes on
// must first have trained as many rows as the anchor, so that a model is not withdrawn before its successor has had a chance.
func (p *Driver) correctedColumnOfAnchor(v *tidemill.Version) string {
	s, job := p.models.Scorer(p.line.Anchor().Version), &p.rows.Spec
	if s == nil {
		return ""
	}
	anchor := s.Model().Version()
	if anchor.Outside() || anchor.Lineage == v.Lineage || (job.Train.End == nil && v.Examples < anchor.Examples) {
		return ""
	}
	return correctedColumn(s.Model().Spec(), job)
}

// correctedColumn returns a joined column that an earlier job reads, and that a job with the same label leaves out, or joins by other
// times. It returns "" if there is none. The losses cannot decide between such jobs, because a column with values from the future wins.
func correctedColumn(earlier, job *tidemill.Spec) string {
	if earlier.Label.Column != job.Label.Column {
		return ""
	}
	read := used.Columns(job)
	for _, name := range used.Columns(earlier) {
		was, is := lookup.Giving(earlier.Stream.Lookups, name), lookup.Giving(job.Stream.Lookups, name)
		switch {
		case was == nil:
		case !slices.Contains(read, name) && !isLeftOutByInference(job, name):
			return name
		case is != nil && !comparesSameTimes(was, is):
			return name
		}
	}
	return ""
}

// comparesSameTimes reports whether two look-ups compare the same times in the same way.
func comparesSameTimes(a, b *tidemill.Lookup) bool {
	return a.Time == b.Time && a.At == b.At && a.Back == b.Back && a.End == b.End && a.Zone == b.Zone && a.LocalDates == b.LocalDates
}

// isLeftOutByInference reports whether a job omits a column because of its values, and not because the user has said so.
func isLeftOutByInference(job *tidemill.Spec, name string) bool {
	return job.Choice != nil && slices.ContainsFunc(job.Choice.Columns, func(u tidemill.ColumnUse) bool {
		return u.Name == name && !autospec.IsExplicitlyIgnored(u)
	})
}
