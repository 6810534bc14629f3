package skew

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/jobs"
)

type payment struct{ card, cents, ms, arrives int64 }

var payments = arrow.NewSchema([]arrow.Field{
	{Name: "card", Type: arrow.PrimitiveTypes.Int64}, {Name: "cents", Type: arrow.PrimitiveTypes.Int64},
	{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "fraud", Type: arrow.PrimitiveTypes.Int64},
}, nil)

// pay returns payments in the order of their arrival. A card pays about four times an hour. The given share of the
// payments arrives up to lateness late.
func pay(r *rand.Rand, n int, late float64, lateness time.Duration) []payment {
	log := make([]payment, n)
	for i := range log {
		ms := 1_790_000_000_000 + int64(i)*9000
		log[i] = payment{r.Int64N(100), r.Int64N(10_000), ms, ms}
		if r.Float64() < late {
			log[i].arrives += r.Int64N(lateness.Milliseconds())
		}
	}
	slices.SortStableFunc(log, func(a, b payment) int { return cmp.Compare(a.arrives, b.arrives) })
	return log
}

// write creates a topic, and spreads the payments over its partitions at random.
func write(t *testing.T, r *rand.Rand, stream source.Stream, name string, partitions int, log []payment) {
	t.Helper()
	topic, err := stream.Create(t.Context(), name, partitions, payments)
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	builders := make([]*array.RecordBuilder, partitions)
	for p := range builders {
		builders[p] = array.NewRecordBuilder(memory.DefaultAllocator, payments)
	}
	for _, p := range log {
		b := builders[r.IntN(partitions)]
		b.Field(0).(*array.Int64Builder).Append(p.card)
		b.Field(1).(*array.Int64Builder).Append(p.cents)
		b.Field(2).(*array.TimestampBuilder).Append(arrow.Timestamp(p.ms))
		b.Field(3).(*array.Int64Builder).Append(p.cents % 2)
	}
	for p, b := range builders {
		if rows := b.NewRecordBatch(); rows.NumRows() > 0 {
			if _, err := topic.Append(t.Context(), p, rows, ""); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// compared runs the check for a job on the rows own, whose replicas follow the given events. Without events they
// follow the job's topic.
func compared(t *testing.T, r *rand.Rand, partitions int, own, events []payment, pipes ...wire.PipeStatus) *jobs.WindowParityCheck {
	t.Helper()
	stream := mem.New(mem.Config{})
	defer stream.Close()
	s := &tidemill.Spec{
		Stream: tidemill.StreamSpec{Topic: "own", Follow: "own"}, Label: tidemill.LabelSpec{Column: "fraud"},
		Time: tidemill.TimeSpec{Column: "ts", MaxOutOfOrder: time.Minute}, Train: tidemill.TrainSpec{Lanes: 1, OrderBy: "ts"},
		Columns: []tidemill.MemorySpec{
			{Name: "n", Count: "*", By: []string{"card"}, Within: time.Hour}, {Name: "spent", Sum: "cents", By: []string{"card"}, Within: 24 * time.Hour},
			{Name: "seen", Recent: "cents", N: 3, By: []string{"card"}, Within: time.Hour}, {Name: "rate", Mean: "fraud", By: []string{"card"}, Within: time.Hour},
		},
	}
	write(t, r, stream, "own", partitions, own)
	if events != nil {
		s.Stream.Follow = "events"
		write(t, r, stream, "events", partitions, events)
	}
	check, err := CompareWindowedAggregates(t.Context(), stream, nil, s, pipes)
	if err != nil || check == nil {
		t.Fatalf("%v, %v", check, err)
	}
	return check
}

// TestThreshold measures the share of differing rows in sound and in faulty setups. window_comparison.go has its figures.
func TestThreshold(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	const n = 3000
	inOrder := pay(r, n, 0, 0)
	without := func(share float64) []payment {
		return slices.DeleteFunc(slices.Clone(inOrder), func(payment) bool { return r.Float64() < share })
	}
	sound := map[string]*jobs.WindowParityCheck{
		"the job's own topic":       compared(t, r, 1, inOrder, nil),
		"events in four partitions": compared(t, r, 4, inOrder, inOrder),
		"more rows than are read":   compared(t, r, 2, pay(r, testrun.Size(n, 3*mostOwnRows), 0, 0), nil),
	}
	for name, c := range sound {
		if c.Share > 0 {
			t.Errorf("%s: %v", name, c)
		}
	}
	for _, c := range []struct {
		share    float64
		lateness time.Duration
	}{{1, 10 * time.Second}, {0.05, time.Minute}, {0.01, 10 * time.Minute}, {0.05, 10 * time.Minute}} {
		events := pay(r, n, c.share, c.lateness)
		sorted := slices.SortedFunc(slices.Values(events), func(a, b payment) int { return cmp.Compare(a.ms, b.ms) })
		sound[fmt.Sprintf("%v of the events up to %v late, spread over other partitions", c.share, c.lateness)] = compared(t, r, 4, events, events)
		sound[fmt.Sprintf("%v of the events up to %v late, and sorted for training", c.share, c.lateness)] = compared(t, r, 1, sorted, events)
	}
	for name, c := range sound {
		t.Logf("%s: %v", name, c)
		if c.Share >= MaxDiffering {
			t.Errorf("%s raises a notice", name)
		}
	}
	join := wire.PipeStatus{Name: "join", Topic: "events", Into: "own", Within: 30 * time.Minute, Step: tidemill.PipeStep{Delay: 30 * time.Minute}}
	for name, c := range map[string]*jobs.WindowParityCheck{
		"other events":                      compared(t, r, 1, inOrder, pay(r, n, 0, 0)),
		"a topic without recent events":     compared(t, r, 1, inOrder, inOrder[:10]),
		"a tenth of the events are missing": compared(t, r, 1, inOrder, without(0.1)),
		"a tenth of the events are extra":   compared(t, r, 1, without(0.1), inOrder),
		"the topic behind a label join":     compared(t, r, 1, inOrder, nil, join),
	} {
		t.Logf("%s: %v", name, c)
		if c.Share < 2*MaxDiffering {
			t.Errorf("%s raises no clear notice", name)
		}
	}
}

// No row of a sound job with series differs, not even the first ones, which have no label before their origin.
func TestSeriesDoNotDiffer(t *testing.T) {
	const day = 24 * time.Hour
	var log []payment
	for i := range int64(6 * 100) {
		log = append(log, payment{card: i % 6, cents: i, ms: (19_723 + i/6) * day.Milliseconds()})
	}
	step := tidemill.Span{Time: day}
	s := &tidemill.Spec{
		Stream: tidemill.StreamSpec{Topic: "own"}, Time: tidemill.TimeSpec{Column: "ts"}, Train: tidemill.TrainSpec{Lanes: 1, OrderBy: "ts"},
		Label:  tidemill.LabelSpec{Column: "cents", Type: tidemill.Regression, Delay: tidemill.Delay{Time: 7 * day}},
		Series: tidemill.SeriesSpec{By: []string{"card"}, Step: step, Periods: series.DefaultPeriods(step)},
	}
	for _, partitions := range []int{1, 3, 8} {
		stream := mem.New(mem.Config{})
		write(t, rand.New(rand.NewPCG(1, 1)), stream, "own", partitions, log)
		if check, err := CompareWindowedAggregates(t.Context(), stream, nil, s, nil); err != nil || check == nil || check.Share > 0 {
			t.Errorf("%d partitions: %v, %v", partitions, check, err)
		}
		stream.Close()
	}
}
