package line

import (
	"slices"
	"time"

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

// correctedColumn returns a joined column that an earlier job reads, and that a job with the same label corrects. It returns "" if there
// is none. The losses cannot decide between such jobs, because a column with values from the future wins.
func correctedColumn(earlier, job *tidemill.Spec) string {
	if earlier.Label.Column != job.Label.Column {
		return ""
	}
	read := used.Columns(job)
	for _, name := range used.Columns(earlier) {
		was, is := lookup.Giving(earlier.Stream.Lookups, name), lookup.Giving(job.Stream.Lookups, name)
		isLeak := isHindsight(was, name) || isHindsight(is, name)
		switch {
		case was == nil:
		case !slices.Contains(read, name):
			if isLeak || hasUse(earlier, name, tellsLabel) || hasUse(job, name, autospec.IsExplicitlyIgnored) {
				return name
			}
		case is != nil && (restatesTimes(was, is) || (is.Back > was.Back && hasUse(earlier, name, tellsLabel))):
			return name
		}
	}
	return ""
}

// isHindsight reports whether the rows of a joined table show that a column is filled in after the events that read it. l may be nil.
func isHindsight(l *tidemill.Lookup, name string) bool {
	return l != nil && slices.ContainsFunc(l.Columns, func(c tidemill.LookupColumn) bool { return c.Name == name && c.Hindsight })
}

// restatesTimes reports whether a look-up states other facts than an earlier one about when the table's rows became known: their time
// column, its zone, or that rows of the event's own time come after the event. A longer distance from the event is only another feature.
func restatesTimes(was, is *tidemill.Lookup) bool {
	isStricter := was.Back == 0 && is.Back == time.Millisecond
	return isStricter || (is.Time != "" && (was.Time != is.Time || was.At != is.At || was.Zone != is.Zone || was.LocalDates != is.LocalDates))
}

// tellsLabel reports whether inference has warned that a column may leak the label.
func tellsLabel(u tidemill.ColumnUse) bool { return u.Tells > 0 }

// hasUse reports whether a job's features were inferred, and its use of a column satisfies a condition.
func hasUse(job *tidemill.Spec, name string, is func(tidemill.ColumnUse) bool) bool {
	return job.Choice != nil && slices.ContainsFunc(job.Choice.Columns, func(u tidemill.ColumnUse) bool { return u.Name == name && is(u) })
}
