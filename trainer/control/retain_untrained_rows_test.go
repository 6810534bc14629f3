package control

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// shrinking is a topic with one partition of 100 rows. It drops ten rows just before each of the first two Retain
// calls.
type shrinking struct {
	source.Topic
	first int64
	held  tidemill.Cut
}

func (s *shrinking) Info(context.Context) (source.Info, error) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "y", Type: arrow.PrimitiveTypes.Int64}}, nil)
	return source.Info{Partitions: 1, Schema: schema, First: tidemill.Cut{s.first}, Next: tidemill.Cut{100}}, nil
}

func (s *shrinking) Retain(_ context.Context, _ string, cut tidemill.Cut) error {
	if cut == nil {
		return nil
	}
	if s.first = min(s.first+10, 20); cut[0] < s.first {
		return tidemill.ErrNotFound
	}
	s.held = cut
	return nil
}

func TestRowsAreDroppedDuringASubmission(t *testing.T) {
	for begin, want := range map[string]error{"from: earliest": nil, "offsets: [0]": tidemill.ErrNotFound} {
		doc, err := spec.Parse([]byte("model: m\nstream: {topic: t, "+begin+"}\nlabel: {column: y}\n"), "job.yaml")
		if err != nil {
			t.Fatal(err)
		}
		topic := &shrinking{}
		j := asPlaced(&openedJob{doc: doc, topic: topic})
		j.info, _ = topic.Info(t.Context())
		if err := errors.Join(j.findStartOffsets(t.Context()), j.writeRecord(t.Context())); err != nil {
			t.Fatal(err)
		}
		if err := j.retainUntrainedRows(t.Context()); !errors.Is(err, want) {
			t.Fatalf("%s: %v, want %v", begin, err, want)
		}
		at := tidemill.Cut{20}
		if want == nil && (!slices.Equal(topic.held, at) || !slices.Equal(j.a.Cut, at) || !slices.Equal(j.a.Spec.Stream.Offsets, at)) {
			t.Errorf("%s: the job holds %v, and begins at %v and %v", begin, topic.held, j.a.Cut, j.a.Spec.Stream.Offsets)
		}
	}
}
