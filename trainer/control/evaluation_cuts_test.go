package control

import (
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

func TestProofAt(t *testing.T) {
	for _, test := range []struct {
		begin, end, least, every int64
		gate                     tidemill.GateSpec
		want                     int64
	}{
		{end: 6000, least: 500, want: 4800},
		{begin: 1000, end: 7000, least: 500, want: 5800},
		{end: 3000, least: 1000, want: 1950},
		{end: 1500, least: 1000},
		{end: 6000, least: 500, gate: tidemill.GateSpec{Mode: tidemill.GateOff}},
		{end: 6000, least: 500, gate: tidemill.GateSpec{Every: 1}},
		{begin: 10, end: 10, least: 1},
		{end: 6000, least: 500, every: 4800},
		{end: 6000, least: 500, every: 5000, want: 4800},
	} {
		s := &tidemill.Spec{Gate: test.gate}
		s.Stream.Offsets, s.Gate.MinExamples, s.Train.Snapshot.Rows = []int64{test.begin, 0}, test.least, test.every
		if got := evaluationCutPosition(s, tidemill.Cut{test.end, 0}); got != test.want {
			t.Errorf("%+v: %d", test, got)
		}
	}
}

func TestTenthOf(t *testing.T) {
	for _, test := range []struct {
		gate       tidemill.GateSpec
		rows, want int64
	}{
		{rows: 900, want: 90}, {rows: 2099, want: 210}, {rows: 2100}, {rows: 9},
		{gate: tidemill.GateSpec{Mode: tidemill.GateOff}, rows: 900}, {gate: tidemill.GateSpec{Every: 1}, rows: 900},
	} {
		test.gate.MinExamples = 1000
		if got := snapshotIntervalForShortJob(&tidemill.Spec{Gate: test.gate}, test.rows); got != test.want {
			t.Errorf("%+v: every %d rows", test, got)
		}
	}
}

func TestTenths(t *testing.T) {
	for _, test := range []struct {
		begin, next, end int64
		every            bool
		first, last      int64
		n                int
	}{
		{next: 1000, first: 100, last: 1000, n: 10},
		{begin: 500, next: 1000, first: 550, last: 1000, n: 10},
		{next: 1000, end: 400, first: 40, last: 400, n: 10},
		{next: 100, end: 1 << 40, first: 10, last: 100, n: 10}, // the job's end lies far beyond the rows that have arrived
		{end: 1 << 40, n: 1},
		{next: 19, first: 19, last: 19, n: 1},
		{next: 1000, every: true, first: 1000, last: 1000, n: 1},
	} {
		s := &tidemill.Spec{}
		s.Stream.Offsets = []int64{test.begin}
		if test.end > 0 {
			s.Train.End = tidemill.Cut{test.end}
		}
		if test.every {
			s.Gate.Every = 1
		}
		got := gateCutsAtBacklogTenths(s, tidemill.Cut{test.next})
		if len(got) != test.n || got[0] != test.first || got[len(got)-1] != test.last {
			t.Errorf("%+v: %v", test, got)
		}
	}
}

// A short label delay adds cuts to the second half of the existing rows. The rows are one second apart, and the last has a wrong time.
func TestCutsForDelay(t *testing.T) {
	const rows = 10_000
	stream := mem.New(mem.Config{})
	defer stream.Close()
	schema := arrow.NewSchema([]arrow.Field{{Name: "ts", Type: arrow.PrimitiveTypes.Int64}}, nil)
	topic, err := stream.Create(t.Context(), "t", 1, schema)
	if err != nil {
		t.Fatal(err)
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for i := range int64(rows) {
		b.Field(0).(*array.Int64Builder).Append(1_700_000_000 + i + i/(rows-1)*1e9)
	}
	rec := b.NewRecordBatch()
	defer rec.Release()
	if _, err := topic.Append(t.Context(), 0, rec, ""); err != nil {
		t.Fatal(err)
	}
	info, err := topic.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for delay, gap := range map[tidemill.Delay]int64{
		{}: 1000, {Forever: true}: 1000, {Rows: 500}: 250, {Rows: 1}: 100, {Rows: 5000}: 1000, {Time: 500 * time.Second}: 250, {Time: 24 * time.Hour}: 1000,
	} {
		s := &tidemill.Spec{Label: tidemill.LabelSpec{Delay: delay}, Time: tidemill.TimeSpec{Column: "ts"}}
		j := asPlaced(&openedJob{doc: &spec.Document{Spec: s}, topic: topic, info: info})
		want := []int64{1000, 2000, 3000, 4000}
		for at := int64(5000); at <= rows; at += gap {
			want = append(want, at)
		}
		tenths := gateCutsAtBacklogTenths(s, info.Next)
		delayRows, err := j.labelDelayInRows(t.Context(), tenths)
		if got := addCutsForLabelDelay(s, tenths, delayRows); err != nil || !slices.Equal(got, want) {
			t.Errorf("delay %s: cuts at %v, want %v; %v", delay, got, want, err)
		}
	}
}
