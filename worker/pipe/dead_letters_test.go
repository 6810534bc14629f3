package pipe

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// spoiledStream reads the topic m as a Kafka topic is read whose records are not all rows. Of every ten records, the first cannot be
// decoded, and the next two are skipped on purpose.
type spoiledStream struct{ source.Stream }

type spoiledTopic struct{ source.Topic }

type spoiledReader struct{ source.Reader }

func (s spoiledStream) Open(ctx context.Context, name string) (source.Topic, error) {
	topic, err := s.Stream.Open(ctx, name)
	if name == "m" && err == nil {
		topic = spoiledTopic{topic}
	}
	return topic, err
}

func (t spoiledTopic) Reader(ctx context.Context, p int, offset int64) (source.Reader, error) {
	r, err := t.Topic.Reader(ctx, p, offset)
	return spoiledReader{r}, err
}

func (r spoiledReader) Next(ctx context.Context, most int) (tidemill.Batch, error) {
	b, err := r.Reader.Next(ctx, min(most, 21))
	if err != nil {
		return b, err
	}
	defer b.Rows.Release()
	causes := []string{"", tidemill.Deleted, tidemill.OtherType}
	var kept []int
	b.Offsets = []int64{}
	for offset := b.Range.First; offset < b.Range.Next; offset++ {
		if k := int(offset % 10); k < len(causes) {
			b.Bad = append(b.Bad, tidemill.BadRecord{Offset: offset, Reason: "spoiled", Raw: fmt.Append(nil, b.Partition, offset), Cause: causes[k]})
			continue
		}
		kept, b.Offsets = append(kept, int(offset-b.Range.First)), append(b.Offsets, offset)
	}
	b.Rows, err = rows.TakeByIndex(b.Rows, kept, nil)
	return b, err
}

// lostLetterAckStream reports every second append of dead letters as failed, although they were stored.
type lostLetterAckStream struct {
	source.Stream
	appends *atomic.Int64
}

func (s lostLetterAckStream) Create(ctx context.Context, name string, partitions int, schema *arrow.Schema) (source.Topic, error) {
	topic, err := s.Stream.Create(ctx, name, partitions, schema)
	if name == deadletter.TopicName("a") && err == nil {
		topic = lostAckTopic{topic, s.appends}
	}
	return topic, err
}

// fillWithDays creates a topic with two partitions of 100 rows, one for each day.
func (w *world) fillWithDays(name string) {
	number := arrow.PrimitiveTypes.Int64
	schema := arrow.NewSchema([]arrow.Field{{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "shop", Type: number}, {Name: "n", Type: number}}, nil)
	topic, err := w.stream.Create(w.Context(), name, 2, schema)
	for p := 0; p < 2 && err == nil; p++ {
		b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		for day := range 100 {
			b.Field(0).(*array.TimestampBuilder).AppendTime(time.Date(2024, 1, 1+day, 0, 0, 0, 0, time.UTC))
			b.Field(1).(*array.Int64Builder).Append(int64(p))
			b.Field(2).(*array.Int64Builder).Append(int64(100*p + day))
		}
		_, err = topic.Append(w.Context(), p, b.NewRecordBatch(), "")
	}
	if err != nil {
		w.Fatal(err)
	}
}

// checkLetters checks that each record which a spoiledStream cannot decode has one dead letter, with its origin and its bytes.
func (w *world) checkLetters(st wire.PipeStatus) {
	dead, err := w.stream.Open(w.Context(), deadletter.TopicName(st.Name))
	if err != nil {
		w.Fatal(err)
	}
	info, _ := dead.Info(w.Context())
	var records []string
	for b, err := range source.Scan(w.Context(), dead, 0, tidemill.Range{Next: info.Next[0]}, 100) {
		if err != nil {
			w.Fatal(err)
		}
		letters, _ := deadletter.LettersFromRows(b.Rows)
		for _, l := range letters {
			if record := string(l.Raw); record != fmt.Sprint(l.Partition, l.Offset) || l.Reason != "spoiled" || slices.Contains(records, record) {
				w.Errorf("this letter is wrong or repeated: %+v", l)
			}
			records = append(records, string(l.Raw))
		}
	}
	if len(records) != 20 || st.Skipped[tidemill.BadDecode] != 20 {
		w.Errorf("there are %d letters, and the counts are %v; want 20 letters", len(records), st.Skipped)
	}
}

// Each record of the source is written, counted as left out, or a dead letter.
func TestPipesAccountForEveryRecord(t *testing.T) {
	for name, query := range map[string]string{
		"copy":    "SELECT * FROM m",
		"where":   "SELECT n FROM m WHERE n % 4 = 0",
		"nothing": "SELECT n FROM m WHERE n < 0",
		"qualify": "SELECT n, n % 3 AS rest FROM m WHERE n > 20 QUALIFY rest = 1",
		"table":   "SELECT m.n, o.shop FROM m LEFT JOIN other o ON o.n = m.n WHERE m.n > 20",
		"labels":  "SELECT n, EXISTS (SELECT 1 FROM other o WHERE o.n = m.n AND o.ts BETWEEN m.ts AND m.ts + INTERVAL '2' DAY) AS label FROM m",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.cfg.Source = lostLetterAckStream{spoiledStream{w.stream}, new(atomic.Int64)}
			w.fillWithDays("m")
			w.fillWithDays("other")
			if _, _, err := New(w.cfg).Submit(t.Context(), &wire.PipeOrder{SQL: []byte("INSERT INTO a " + query), UntilEnd: true}, nameIsFree); err != nil {
				t.Fatal(err)
			}
			p, _ := w.join("a")
			st := w.reach(p, "a", tidemill.JobFinished)
			sum := st.Written
			for _, n := range mergeCountsByMax(st.LeftOut, st.Skipped) {
				sum += n
			}
			if sum != 200 {
				t.Errorf("%d of 200 records are accounted for: %d written, %v, %v", sum, st.Written, st.LeftOut, st.Skipped)
			}
			w.checkLetters(st)
		})
	}
}

func TestZeroRowsPipeWritesDeadLetters(t *testing.T) {
	w := newWorld(t)
	w.cfg.Source = spoiledStream{w.stream}
	w.fillWithDays("m")
	job := &tidemill.Spec{
		Model: "m", Stream: tidemill.StreamSpec{Topic: "m"}, Label: tidemill.LabelSpec{Column: "n"}, Time: tidemill.TimeSpec{Column: "ts"},
		Series: tidemill.SeriesSpec{By: []string{"shop"}, Step: tidemill.Span{Time: 24 * time.Hour}, Missing: tidemill.MissingIsZero},
	}
	st, _, err := New(w.cfg).Submit(t.Context(), &wire.PipeOrder{ZerosOf: job, UntilEnd: true}, nameIsFree)
	if err != nil {
		t.Fatal(err)
	}
	p, _ := w.join("a")
	proctest.Until(t, patience, "the pipe is ready", func() bool {
		st, err = p.Get(t.Context(), "m.filled")
		return err == nil && st.Zeros.Ready
	})
	w.checkLetters(st)
}
