package autospec_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

var schema = arrow.NewSchema([]arrow.Field{
	{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "card", Type: arrow.BinaryTypes.String}, {Name: "shop", Type: arrow.BinaryTypes.String},
	{Name: "amount", Type: arrow.PrimitiveTypes.Float64}, {Name: "fraud", Type: arrow.PrimitiveTypes.Int64},
}, nil)

// payments returns n card payments at many shops. If bursts is set, a stolen card is used repeatedly within minutes.
// Otherwise fraud is random.
func payments(t *testing.T, n int, bursts bool) []arrow.RecordBatch {
	t.Helper()
	r := rand.New(rand.NewPCG(3, 4))
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	now, stolen, left := int64(1_790_000_000_000), 0, 0
	for range n {
		now += r.Int64N(20_000)
		card, fraud := r.IntN(1000), int64(0)
		switch {
		case left > 0 && r.IntN(3) == 0:
			card, fraud, left = stolen, 1, left-1
		case left == 0 && r.IntN(60) == 0:
			stolen, left = card, 5+r.IntN(10)
		}
		if !bursts {
			card = r.IntN(1000)
		}
		b.Field(0).(*array.TimestampBuilder).Append(arrow.Timestamp(now))
		b.Field(1).(*array.StringBuilder).Append(fmt.Sprintf("c%d", card))
		b.Field(2).(*array.StringBuilder).Append(fmt.Sprintf("s%d", r.IntN(80)))
		b.Field(3).(*array.Float64Builder).Append(r.ExpFloat64())
		b.Field(4).(*array.Int64Builder).Append(fraud)
	}
	rows := b.NewRecordBatch()
	t.Cleanup(rows.Release)
	return []arrow.RecordBatch{rows}
}

// chosen returns a job that names only its label, with features inferred from the given rows.
func chosen(t *testing.T, log []arrow.RecordBatch) *tidemill.Spec {
	t.Helper()
	s := &tidemill.Spec{Model: "m", Stream: tidemill.StreamSpec{Topic: "payments"}, Label: tidemill.LabelSpec{Column: "fraud"}}
	some := log[0].NewSlice(0, 1000)
	defer some.Release()
	if err := autospec.InferSettings(s, schema, autospec.TopicRowSample{{some}}, nil); err != nil {
		t.Fatal(err)
	}
	return s
}

// Windowed counts are proposed for the key that predicts the label, and for no other key.
func TestHelpful(t *testing.T) {
	for _, tells := range testrun.SlowSize(t, []bool{true}, []bool{true, false}) {
		log := payments(t, 12_000, tells)
		s := chosen(t, log)
		keys, err := autospec.FindCandidateKeys(s, schema, log)
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, k := range keys.All {
			names = append(names, k.Column)
		}
		if keys.Time != "ts" || !slices.Equal(names, []string{"card", "shop"}) {
			t.Fatalf("found %+v", keys)
		}
		helpful, gain, err := keys.SelectLossReducingKeys(t.Context(), s, schema, log)
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%+v help, by %.3f of the loss", helpful, gain)
		if !tells {
			if len(helpful) > 0 {
				t.Errorf("of chance %+v tell something", helpful)
			}
			continue
		}
		if len(helpful) != 1 || helpful[0].Column != "card" || gain < 0.1 {
			t.Errorf("%+v help, by %.3f of the loss", helpful, gain)
		}
		with := autospec.WithWindowedCounts(s, keys.Time, helpful)
		if len(s.Columns) > 0 || s.Time.Column != "" || with.Time.Column != "ts" || len(with.Features) != len(s.Features)+len(with.Columns) {
			t.Errorf("%+v becomes %+v", s, with)
		}
	}
}

// No keys are found if the rows are not in time order, if no values repeat, or if there are few rows.
func TestNothingToFind(t *testing.T) {
	log := payments(t, 12_000, true)
	s := chosen(t, log)
	few := log[0].NewSlice(0, 2000)
	defer few.Release()
	if keys, err := autospec.FindCandidateKeys(s, schema, []arrow.RecordBatch{few}); err != nil || len(keys.All) > 0 {
		t.Errorf("few rows: %+v, %v", keys, err)
	}
	order := rand.New(rand.NewPCG(5, 6)).Perm(int(log[0].NumRows()))
	mixed, err := rows.TakeByIndex(log[0], order, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer mixed.Release()
	if keys, err := autospec.FindCandidateKeys(s, schema, []arrow.RecordBatch{mixed}); err != nil || len(keys.All) > 0 {
		t.Errorf("rows in no order: %+v, %v", keys, err)
	}
	s.Choice.Columns = slices.DeleteFunc(s.Choice.Columns, func(c tidemill.ColumnUse) bool { return c.As == tidemill.AsTime })
	if keys, err := autospec.FindCandidateKeys(s, schema, log); err != nil || len(keys.All) > 0 {
		t.Errorf("no time: %+v, %v", keys, err)
	}
}
