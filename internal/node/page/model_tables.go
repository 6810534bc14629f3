package page

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

const dash = "–"

// tablesOf returns Model.Tables. index.html has the headings, in sections with these names as their classes.
func tablesOf(m *Model) map[string][][]string {
	tables := map[string][][]string{}
	add := func(table string, cells ...string) { tables[table] = append(tables[table], cells) }
	if s := m.served; s != nil {
		for i := range s.Slices {
			add("slices", sliceCells(&s.Slices[i], s.Unit())...)
		}
		for _, w := range cmp.Or(s.Series, new(tidemill.SeriesErrors)).Worst {
			add("worst-series", w.Key, numtext.Count(w.Rows), tidemill.FormatScaledError(w.ScaledError), tidemill.FormatScaledError(w.Baseline))
		}
	}
	for _, j := range m.labelJoins {
		leftOut := cmp.Or(strings.Join(wire.DescribeOmittedRows(j.LeftOut), "; "), "None")
		add("label-joins", fmt.Sprintf("%s (%s)", j.Pipe, j.State), j.Labels, numtext.Count(j.Written), numtext.Count(j.Waiting), leftOut)
	}
	for _, j := range m.joins {
		found := dash
		if j.JoinedEvents > 0 {
			found = fmt.Sprintf("%.1f %% of %s", 100*float64(j.MatchedEvents)/float64(j.JoinedEvents), numtext.Count(j.JoinedEvents))
		}
		add("joins", j.Name, j.Topic, strings.TrimSpace(j.AggregateText+" "+j.OnClause), found)
	}
	for i := range m.contenders {
		add("contenders", contenderCells(&m.contenders[i])...)
	}
	return tables
}

func sliceCells(s *tidemill.Slice, u numtext.LossUnit) []string {
	f, positives, calibration := s.Figure(u), dash, dash
	if s.Positives != nil {
		positives = numtext.Count(*s.Positives)
	}
	if s.PredictedOverObserved != nil {
		calibration = fmt.Sprintf("%.2f", *s.PredictedOverObserved)
	}
	return []string{f.Title, numtext.Count(s.Rows), positives, f.Text, f.BaselineText, calibration, s.Verdict}
}

func contenderCells(c *wire.Contender) []string {
	name := c.Name
	if c.Version != 0 {
		name += fmt.Sprint(", version ", c.Version)
	}
	if c.Serves {
		name += " (serving)"
	}
	q := c.Recent
	if q == nil {
		return []string{name, c.Kind, "0", dash, dash, dash, dash}
	}
	f := q.Figure(c.Version)
	cells := []string{name, c.Kind, numtext.Count(q.Rows), f.Unit + " " + f.Text, cmp.Or(f.Against, dash), dash, dash}
	for i, x := range []*float64{q.Accuracy, q.AUC} {
		if x != nil {
			cells[5+i] = numtext.Short(*x)
		}
	}
	return cells
}
