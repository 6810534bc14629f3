package control

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// trips returns a trip within each minute. In the rows storms, their delays share a level that wanders.
func trips(n int, storms tidemill.Range) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{
		{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "length", Type: arrow.PrimitiveTypes.Float64},
		{Name: "delay", Type: arrow.PrimitiveTypes.Float64},
	}, nil))
	defer b.Release()
	random, level := rand.New(rand.NewPCG(1, 2)), 0.0
	for i := range n {
		level = 0.995*level + random.NormFloat64()/10
		if int64(i) < storms.First || int64(i) >= storms.Next {
			level = 0
		}
		length := random.NormFloat64()
		b.Field(0).(*array.TimestampBuilder).Append(arrow.Timestamp(1_700_000_000_000 + int64(i)*60_000 + random.Int64N(60_000)))
		b.Field(1).(*array.Float64Builder).Append(length)
		b.Field(2).(*array.Float64Builder).Append(length + level + random.NormFloat64())
	}
	return b.NewRecordBatch()
}

func TestEarlierLabelsAreFoundInEpisodes(t *testing.T) {
	late := tidemill.Range{First: earlierRows, Next: 2 * earlierRows}
	for name, c := range map[string]struct {
		rows       int
		storms     tidemill.Range
		keys       string
		want, slow bool
	}{
		"storms after the first rows":      {2 * earlierRows, late, "label: {column: delay, delay: 0}", true, false},
		"a short topic that ends calm":     {8000, tidemill.Range{Next: 4000}, "label: {column: delay, delay: 0}", true, true},
		"no storms":                        {2 * earlierRows, tidemill.Range{}, "label: {column: delay, delay: 0}", false, true},
		"storms late in a long topic":      {20 * earlierRows, tidemill.Range{First: 12 * earlierRows, Next: 20 * earlierRows}, "label: {column: delay, delay: 5 rows}", true, true},
		"a delay in time":                  {2 * earlierRows, late, "label: {column: delay, delay: 10m}\ntime: {column: ts}", true, true},
		"a computed label and a condition": {2 * earlierRows, late, "label: {column: excess, delay: 0}\nwhere: length > -1\ncolumns: [{name: excess, expr: 2 * delay}]", true, true},
		"labels that come too late":        {2 * earlierRows, late, "label: {column: delay, delay: 900 rows}", false, true},
	} {
		t.Run(name, func(t *testing.T) {
			if c.slow {
				testrun.SkipUnlessSlow(t, "a further variant")
			}
			s := inferForRows(t, trips(c.rows, c.storms), "trips", c.keys)
			notes := strings.Join(s.Choice.Notes, "\n")
			if hasFeature(s, s.Label.Column+"_last") != c.want || strings.Contains(notes, "where they matter most") != c.want {
				t.Errorf("the features are %v, and the notes %s", s.Features, notes)
			}
		})
	}
}

// With several sources, each may be known at prediction time, as a planned length is.
func TestTheOnlySourceOfALabelIsNoFeature(t *testing.T) {
	for label, want := range map[string]bool{"delay > 1": false, "2 * DELAY + delay": false, "delay > length": true} {
		s := inferForRows(t, trips(1000, tidemill.Range{}), "trips", "label: {column: late}\ncolumns: [{name: late, expr: "+label+"}]")
		if hasFeature(s, "delay") != want || !hasFeature(s, "length") {
			t.Errorf("%s: the columns are used as %v", label, s.Choice.Columns)
		}
	}
}
