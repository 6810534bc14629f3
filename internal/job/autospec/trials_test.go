package autospec_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/autospec"
)

var sensors = arrow.NewSchema([]arrow.Field{
	{Name: "at", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "sensor", Type: arrow.BinaryTypes.String},
	{Name: "load", Type: arrow.PrimitiveTypes.Float64}, {Name: "y", Type: arrow.PrimitiveTypes.Float64},
}, nil)

// readings returns hourly rows from five sensors in random order, and a job with inferred features. Each label is the
// row's load column plus the value of the function level.
func readings(t *testing.T, seed uint64, delay tidemill.Delay, level func(r *rand.Rand, row, sensor int) float64) (*tidemill.Spec, []arrow.RecordBatch) {
	t.Helper()
	r, b := rand.New(rand.NewPCG(seed, 2)), array.NewRecordBuilder(memory.DefaultAllocator, sensors)
	for i := range 3000 {
		sensor, load := r.IntN(5), r.NormFloat64()
		b.Field(0).(*array.TimestampBuilder).Append(arrow.Timestamp(1_700_000_000_000 + int64(i)*3600_000))
		b.Field(1).(*array.StringBuilder).Append(fmt.Sprint("s", sensor))
		b.Field(2).(*array.Float64Builder).Append(load)
		b.Field(3).(*array.Float64Builder).Append(load + level(r, i, sensor))
	}
	log := []arrow.RecordBatch{b.NewRecordBatch()}
	s := &tidemill.Spec{Model: "m", Stream: tidemill.StreamSpec{Topic: "t"}, Label: tidemill.LabelSpec{Column: "y", Delay: delay}}
	if err := autospec.InferSettings(s, sensors, autospec.TopicRowSample{log}, nil); err != nil {
		t.Fatal(err)
	}
	return s, log
}

// wander returns a function that gives each sensor's level, which drifts a little with each row. If shared is set, all
// sensors have the same level.
func wander(shared bool, keep float64) func(*rand.Rand, int, int) float64 {
	var levels [5]float64
	return func(r *rand.Rand, _, sensor int) float64 {
		if shared {
			sensor = 0
		}
		levels[sensor] = keep*levels[sensor] + r.NormFloat64()
		return levels[sensor]
	}
}

func TestEarlierLabelsAreChosenWhereTheyHelp(t *testing.T) {
	for name, c := range map[string]struct {
		delay tidemill.Delay
		level func(*rand.Rand, int, int) float64
		want  string // name of a column that must be chosen
	}{
		"one level":                    {tidemill.Delay{}, wander(true, .98), "y_last"},
		"one level, a delay in rows":   {tidemill.Delay{Rows: 3}, wander(true, .98), "y_last"},
		"one level, a delay in time":   {tidemill.Delay{Time: 2 * time.Hour}, wander(true, .98), "y_last"},
		"a level for each sensor":      {tidemill.Delay{}, wander(false, .98), "y_by_sensor_last"},
		"independent rows":             {tidemill.Delay{}, wander(true, 0), ""},
		"labels that come too late":    {tidemill.Delay{Rows: 200}, wander(true, .8), ""},
		"labels that are never served": {tidemill.Delay{Forever: true}, wander(true, .98), ""},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "a level for each sensor" && name != "one level, a delay in time" && name != "labels that are never served" {
				testrun.SkipUnlessSlow(t, "a further variant")
			}
			s, log := readings(t, 1, c.delay, c.level)
			if c.delay.Time > 0 {
				s.Time.Column = "at"
			}
			got, err := autospec.TryLabelAggregates(t.Context(), s, sensors, log)
			has := slices.ContainsFunc(got.Columns, func(m tidemill.MemorySpec) bool { return m.Name == c.want })
			if err != nil || c.want == "" && len(got.Columns) > 0 || c.want != "" && (!has || got.Gain < .3) {
				t.Errorf("%+v, %v; want %q", got, err, c.want)
			}
		})
	}
}

// If the label's mean drifts slowly, a trial on few rows mostly shows no gain from recent labels as features, because a new
// model still adapts quickly. Only an unbounded job trains long enough to need those features.
func TestShortTrialsUseTheCorrelation(t *testing.T) {
	const seeds = 5
	withoutGain := 0
	for seed := range uint64(seeds) {
		s, log := readings(t, seed+1, tidemill.Delay{Rows: 150}, wander(true, .997))
		try := func(bounded bool) autospec.LabelAggregates {
			s.Train.UntilEnd = bounded
			got, err := autospec.TryLabelAggregates(t.Context(), s, sensors, log)
			if err != nil {
				t.Fatal(err)
			}
			return got
		}
		bounded := try(true)
		if bounded.Gain > 0 {
			continue
		}
		withoutGain++
		if endless := try(false); len(bounded.Columns) > 0 || len(endless.Columns) == 0 || endless.Correlation < .3 {
			t.Errorf("seed %d: a bounded job gets %+v, and an unbounded one %+v", seed+1, bounded, endless)
		}
	}
	if 2*withoutGain < seeds {
		t.Errorf("only %d of %d trials show no gain", withoutGain, seeds)
	}
}

func TestTrendIsChosenWhereItHelps(t *testing.T) {
	for name, c := range map[string]struct {
		level func(*rand.Rand, int, int) float64
		want  bool
	}{
		"growth": {func(r *rand.Rand, row, _ int) float64 { return float64(row)/300 + r.NormFloat64() }, true},
		"a daily rhythm": {func(r *rand.Rand, row, _ int) float64 {
			return 3*math.Sin(float64(row)/24*2*math.Pi) + r.NormFloat64()
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s, log := readings(t, 1, tidemill.Delay{Forever: true}, c.level)
			if got, err := autospec.TimeTrendIfHelpful(t.Context(), s, sensors, log); err != nil || (got != nil) != c.want {
				t.Errorf("%+v, %v", got, err)
			}
		})
	}
}
