package bench

import (
	"math/rand/v2"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/quality/drift"
)

// Stationary streams raise at most one drift alarm per 100,000 rows, even with long-lasting errors and bursts of
// labels.
func TestStationaryStreamsRaiseNoAlarm(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it simulates millions of rows")
	const rows, each = 100_000, 3
	schema := arrow.NewSchema([]arrow.Field{{Name: "event", Type: arrow.FixedWidthTypes.Boolean}}, nil)
	all := 0
	for _, s := range simulatedLossStreams() {
		alarms := 0
		for seed := range uint64(each) {
			next, w := s.make(rand.New(rand.NewPCG(seed, 11)), 0, false), drift.New(nil, "event", 1)
			for range rows / 500 {
				b := array.NewBooleanBuilder(memory.DefaultAllocator)
				losses := make([]float32, 500)
				for i := range losses {
					loss, _, event := next()
					losses[i] = float32(loss)
					b.Append(event)
				}
				batch := array.NewRecordBatch(schema, []arrow.Array{b.NewArray()}, 500)
				for _, a := range w.Add(batch, losses) {
					alarms++
					t.Logf("%s, seed %d, row %d: %s", s.name, seed, a.Row, a.What)
				}
			}
		}
		all += alarms
		if alarms > each {
			t.Errorf("%s: %d alarms in %d rows", s.name, alarms, each*rows)
		}
	}
	t.Logf("%d alarms in %d rows", all, len(simulatedLossStreams())*each*rows)
}
