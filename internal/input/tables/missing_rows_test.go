package tables

import (
	"context"
	"testing"
	"time"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// purgedStream has dropped the first 100 rows of its topics.
type purgedStream struct{ source.Stream }

type purgedTopic struct{ source.Topic }

func (s purgedStream) Open(ctx context.Context, name string) (source.Topic, error) {
	topic, err := s.Stream.Open(ctx, name)
	return purgedTopic{topic}, err
}

func (t purgedTopic) Info(ctx context.Context) (source.Info, error) {
	info, err := t.Topic.Info(ctx)
	info.First[0] = 100
	return info, err
}

// A table reports the loss of the topic's first rows, also after a start from a checkpoint. An aggregate reports the loss only while
// the interval reaches the lost rows. With a checkpoint from before the loss, no rows are missing.
func TestLostRows(t *testing.T) {
	count := lookup.Definition{Topic: "table", Keys: []string{"id"}, Time: "at", Reach: time.Second, Query: &lookup.AggregateQuery{Function: "count"}}
	for _, d := range []lookup.Definition{lookup.DefinitionOf(&asOf), count} {
		stream, topic := newTable(t)
		store := memblob.OpenBucket(nil)
		check := func(when string, s source.Stream, owner string, wantLoss bool) {
			f := Follow(Config{Definition: d, Stream: s, CheckpointStore: store, CheckpointOwner: owner})
			defer f.Stop()
			must(f.Sync(t.Context()))
			if err := f.Lost(); (err != nil) != wantLoss {
				t.Errorf("%s, with the query %v: %v", when, d.Query, err)
			}
			must(f.save(t.Context(), func(_, _ int64) bool { return true }))
		}
		appendRows(t, topic, 0, 0, 1050, 10)
		check("before the loss", stream, "early", false)
		check("with an earlier checkpoint", purgedStream{stream}, "early", false)
		check("without a checkpoint", purgedStream{stream}, "late", true)
		check("with a later checkpoint", purgedStream{stream}, "late", true)
		appendRows(t, topic, 0, 1050, 1150, 10)
		check("one interval after the lost rows", purgedStream{stream}, "late", d.Query == nil)
	}
}
