package duplicates

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

type row = [3]int64

var schema = arrow.NewSchema([]arrow.Field{
	{Name: "a", Type: arrow.PrimitiveTypes.Int64}, {Name: "b", Type: arrow.PrimitiveTypes.Int64}, {Name: "y", Type: arrow.PrimitiveTypes.Int64},
}, nil)

func batchOf(all []row) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	for _, r := range all {
		for k, v := range r {
			b.Field(k).(*array.Int64Builder).Append(v)
		}
	}
	return b.NewRecordBatch()
}

// warningFor appends rows to a topic, in batches that take the partitions in turn, and checks at most the given number of cells.
func warningFor(t *testing.T, all []row, partitions int, begin tidemill.Cut, cells int) string {
	t.Helper()
	stream := mem.New(mem.Config{})
	defer stream.Close()
	topic, err := stream.Create(t.Context(), "t", partitions, schema)
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	for i, chunk := range slices.Collect(slices.Chunk(all, 700)) {
		if _, err := topic.Append(t.Context(), i%partitions, batchOf(chunk), fmt.Sprint("k/", i)); err != nil {
			t.Fatal(err)
		}
	}
	info, err := topic.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	warning, err := (&Monitor{begin: begin, heldRows: heldRowsOnce, readCells: cells}).Check(t.Context(), topic, info)
	if err != nil {
		t.Fatal(err)
	}
	return warning
}

func draw(n int, event func() row) []row {
	all := make([]row, n)
	for i := range all {
		all[i] = event()
	}
	return all
}

func TestRepeatedHistory(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	pairs := func() row { return row{r.Int64N(3000), r.Int64N(3000), r.Int64N(2)} }
	users := func() row { return row{r.Int64N(5000), 0, r.Int64N(2)} }
	for _, c := range []struct {
		event               func() row
		rows, passes, later int // later is the number of new rows after the passes
		cells               int
	}{
		{pairs, 100, 2, 0, readCells},
		{pairs, 5000, 4, 0, readCells},
		{pairs, 500, 30, 0, readCells},
		{pairs, 5000, 2, 20_000, readCells},
		{users, 5000, 2, 0, readCells},
		{users, 5000, 5, 0, readCells},
		{pairs, 105_000, 2, 0, readCells}, // more rows than the sample holds
		{pairs, 50_000, 2, 0, 30_000},     // a tenth of the rows is read
		{pairs, 25_000, 4, 0, 60_000},
	} {
		history := slices.Repeat(draw(c.rows, c.event), c.passes)
		for _, partitions := range []int{1, 3} {
			if partitions > 1 {
				r.Shuffle(len(history), func(i, k int) { history[i], history[k] = history[k], history[i] })
			}
			if warningFor(t, slices.Concat(history, draw(c.later, c.event)), partitions, nil, c.cells) == "" {
				t.Errorf("%d passes over %d rows in %d partitions are not noticed", c.passes, c.rows, partitions)
			}
		}
	}
}

func TestChanceIsNoRepetition(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	for _, values := range [][2]int64{{3, 4}, {30, 40}, {100, 100}, {1000, 300}, {300_000, 2}} {
		for _, rows := range []int{300, 10_000, 150_000} {
			all := draw(rows, func() row { return row{r.Int64N(values[0]), r.Int64N(values[1]), r.Int64N(2)} })
			if warning := warningFor(t, all, 2, nil, readCells); warning != "" {
				t.Errorf("%d rows of %v values: %s", rows, values, warning)
			}
		}
	}
}

func TestCopiesBeforeTheJobsStartAreIgnored(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	all := slices.Repeat(draw(1000, func() row { return row{r.Int64(), r.Int64N(9), r.Int64N(2)} }), 2)
	if warningFor(t, all, 1, tidemill.Cut{1000}, readCells) != "" || warningFor(t, all, 1, tidemill.Cut{500}, readCells) == "" {
		t.Error("only the rows that the job trains on must count")
	}
}

func TestSampleIsBounded(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	s := newSample(schema, 1000)
	s.add(batchOf(draw(50_000, func() row { return row{r.Int64(), 0, 0} })))
	if n := len(s.rowsByHash); n > 1000 || n < 400 {
		t.Errorf("the sample holds %d rows", n)
	}
}

// countingTopic counts the rows that its readers return.
type countingTopic struct {
	source.Topic
	read int64
}

type countingReader struct {
	source.Reader
	topic *countingTopic
}

func (t *countingTopic) Reader(ctx context.Context, p int, offset int64) (source.Reader, error) {
	r, err := t.Topic.Reader(ctx, p, offset)
	return countingReader{r, t}, err
}

func (r countingReader) Next(ctx context.Context, most int) (tidemill.Batch, error) {
	b, err := r.Reader.Next(ctx, most)
	r.topic.read += b.Range.Next - b.Range.First
	return b, err
}

// A monitor reads each of its job's rows once and no others, holds few of them, and notices copies of rows from earlier checks.
func TestMonitorReadsOnlyNewRows(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	stream := mem.New(mem.Config{})
	defer stream.Close()
	created, err := stream.Create(t.Context(), "t", 1, schema)
	if err != nil {
		t.Fatal(err)
	}
	defer created.Close()
	const part = 10_000
	all := draw(6*part, func() row { return row{r.Int64(), r.Int64N(9), r.Int64N(2)} })
	topic, m := &countingTopic{Topic: created}, NewMonitor(tidemill.Cut{part})
	for i, chunk := range slices.Collect(slices.Chunk(append(all, all[part:2*part]...), part)) {
		if _, err := topic.Append(t.Context(), 0, batchOf(chunk), ""); err != nil {
			t.Fatal(err)
		}
		info, err := topic.Info(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		warning, err := m.Check(t.Context(), topic, info)
		if err != nil || (warning != "") != (i == 6) || topic.read != int64(i*part) || len(m.sample.rowsByHash) > heldRows {
			t.Fatalf("part %d: %d rows were read, and %d are held: %q, %v", i, topic.read, len(m.sample.rowsByHash), warning, err)
		}
	}
}
