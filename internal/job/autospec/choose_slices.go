package autospec

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/colname"
)

const (
	maxChosenSlices = 3
	// leastSlicedRows is the size of the smallest table that gets slices. The gate tests too few rows of a smaller one.
	leastSlicedRows = 5000
	// A column is sliced if at least two values have a twentieth of the rows each, and together these have half of the rows.
	largeValueOneIn = 20
)

// sliceWords are the words in the names of columns by which results are usually reported.
var sliceWords = []string{
	"country", "region", "market", "locale", "language", "device", "platform", "os", "browser", "channel", "segment", "tier", "plan", "gender", "sex",
}

// ChooseSlices sets gate.slices after InferSettings, unless the job has set it. It chooses categories that split the sample into a few
// large parts, and prefers those with a usual name. Numbers need such a name.
func ChooseSlices(s *tidemill.Spec, schema *arrow.Schema, sample TopicRowSample, labels *Labels) {
	isDefaultGate := s.Gate.Mode != tidemill.GateOff && (s.Gate.Prove == "" || s.Gate.Prove == tidemill.ProveLine)
	if s.Gate.Slices != nil || !isDefaultGate || task.HasOwnBaseline(s) || labels.rows < leastSlicedRows {
		return
	}
	var named, others []arrow.Field
	for _, u := range s.Choice.Columns {
		f, found := colname.Field(schema, u.Name)
		isNamed := slices.ContainsFunc(colname.Words(u.Name), func(word string) bool { return slices.Contains(sliceWords, word) })
		switch {
		case !found || u.Tells > 0:
		case isNamed && slices.Contains([]string{tidemill.AsCategory, tidemill.AsBoth, tidemill.AsNumber}, u.As):
			named = append(named, f)
		case u.As == tidemill.AsCategory:
			others = append(others, f)
		}
	}
	parts := slices.Concat(sample...)
	for _, f := range slices.Concat(named, others) {
		if len(s.Gate.Slices) < maxChosenSlices && readColumn(f, parts).hasFewLargeValues() {
			s.Gate.Slices = append(s.Gate.Slices, f.Name)
		}
	}
}

// hasFewLargeValues reports whether a few values have most of a column's rows.
func (c *column) hasFewLargeValues() bool {
	counts := map[string]int{}
	for i, ok := range c.present {
		if ok {
			counts[c.formatValue(i)]++
		}
	}
	values, rows := 0, 0
	for _, n := range counts {
		if n*largeValueOneIn >= c.len() {
			values, rows = values+1, rows+n
		}
	}
	return values >= 2 && 2*rows >= c.len()
}
