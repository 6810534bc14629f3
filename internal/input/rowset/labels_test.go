package rowset

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// A heldTopic hides its last record until a transaction is committed.
type heldTopic struct {
	source.Topic
	commit time.Time
}

func (t heldTopic) Info(ctx context.Context) (source.Info, error) {
	info, err := t.Topic.Info(ctx)
	if time.Now().Before(t.commit) {
		info.Next = tidemill.Cut{info.Next[0] - 1}
	}
	return info, err
}

func (t heldTopic) WrittenEnd(ctx context.Context) (tidemill.Cut, error) {
	info, err := t.Topic.Info(ctx)
	return info.Next, err
}

func idsAndTimes(t *testing.T, text string) arrow.RecordBatch {
	schema := arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64}, {Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}}, nil)
	batch, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return batch
}

// A command waits for the labels behind an open transaction, and gives up instead of calling their rows negative.
func TestLabelsBehindAnOpenTransaction(t *testing.T) {
	events := idsAndTimes(t, `[{"id": 1, "ts": "1999-01-01T10:00:00Z"}, {"id": 2, "ts": "1999-01-01T10:10:00Z"},
		{"id": 3, "ts": "1999-01-01T10:20:00Z"}, {"id": 4, "ts": "1999-01-01T11:30:00Z"}]`)
	labels := idsAndTimes(t, `[{"id": 1, "ts": "1999-01-01T10:05:00Z"}, {"id": 3, "ts": "1999-01-01T10:25:00Z"}]`)
	for _, open := range []time.Duration{time.Minute, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stream, began := t.Context(), mem.New(mem.Config{}), time.Now()
			defer stream.Close()
			topic, err := stream.Create(ctx, "labels", 1, labels.Schema())
			if err == nil {
				_, err = topic.Append(ctx, 0, labels, "")
			}
			if err != nil {
				t.Fatal(err)
			}
			joined, err := OfBatch("events", events).WithLabels(ctx, OfBatch("labels", labels), LabelJoin{
				Column: "label", Key: "id", Time: "ts", RowKey: "id", RowTime: "ts",
				Window: join.Window{Within: time.Hour.Milliseconds()}, Topic: heldTopic{topic, began.Add(open)},
			})
			if open > transactionWait {
				if !errors.Is(err, tidemill.ErrUnavailable) || time.Since(began) != transactionWait {
					t.Errorf("after %v: %v", time.Since(began), err)
				}
				return
			}
			var got []string
			if err == nil {
				err = joined.Known.Scan(ctx, func(batch arrow.RecordBatch) error {
					got = append(got, batch.Column(2).String())
					return nil
				})
			}
			if err != nil || !slices.Equal(got, []string{"[true false true]"}) {
				t.Errorf("labels %v: %v", got, err)
			}
		})
	}
}
