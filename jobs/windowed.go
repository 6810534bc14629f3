package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/order"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/merged"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/internal/warmstart"
	"github.com/tidemill/tidemill/internal/windowed"
)

// partitionSampleRows is the number of rows sampled to check how a topic's keys are spread over its partitions.
const partitionSampleRows = 1 << 16

// prepareWindows checks that the topic suits the job's windowed aggregates: the rows of each key must be in one
// partition, and texts must not be too long. If the job starts in the middle of the log, prepareWindows moves its start
// offsets back by one window. The extra rows fill the aggregates but are not trained on. It returns notes for the user.
func prepareWindows(ctx context.Context, stream source.Stream, doc *spec.Document, topic source.Topic, info source.Info, carried bool) ([]string, error) {
	s := doc.Spec
	if !windowed.Needed(s) {
		return nil, nil
	}
	plan, err := windowed.Compile(s, info.Schema, doc.Place)
	if err != nil || len(plan.Made()) == 0 {
		return nil, err
	}
	if spread := info.Partitions > 1 && !merged.InTimeOrder(s); spread || plan.KeepsText() {
		seen := plan.Spread(info.Name)
		seen.Grown = len(info.Former) > 0
		var bad error
		if err := source.Sample(ctx, topic, info, partitionSampleRows, func(p int, rows arrow.RecordBatch) {
			if bad == nil && spread {
				bad = seen.See(p, rows)
			}
			if bad == nil && plan.KeepsText() {
				bad = plan.CheckTexts(rows)
			}
		}); err != nil {
			return nil, err
		}
		if bad != nil {
			return nil, withPlace(doc, "columns", bad)
		}
	}
	if s.Stream.Follow != "" {
		if err := checkFollowedTopic(ctx, stream, doc, plan); err != nil {
			return nil, err
		}
	}
	if carried { // the warm start also carries over the windowed aggregates
		return nil, nil
	}
	begin, cut := tidemill.Cut(s.Stream.Offsets).Clone(), false
	for p, first := range begin {
		from, err := model.WindowBack(ctx, topic, p, info.First[p], first, plan, s.Time.MaxOutOfOrder.Milliseconds())
		if err != nil {
			return nil, err
		}
		s.Stream.Offsets[p] = from
		cut = cut || from > 0 && from == info.First[p]
	}
	if !slices.Equal(begin, s.Stream.Offsets) {
		s.Train.Begun = begin
	}
	if cut {
		return []string{incompleteWindowsNote(plan)}, nil
	}
	return nil, nil
}

// checkFollowedTopic returns an error if the stream.follow topic lacks a column that the job's windowed aggregates
// read.
func checkFollowedTopic(ctx context.Context, stream source.Stream, doc *spec.Document, plan *windowed.Plan) error {
	_, plan, err := plan.Split() // aggregates over labels read the job's own topic, so they are excluded
	if plan == nil {
		return err
	}
	events := doc.Spec.Stream
	events.Topic = events.Follow
	wrong := func(remedy, what string, args ...any) error {
		return &tidemill.InputError{Place: doc.Place("stream.follow"), What: fmt.Sprintf(what, args...), Remedy: remedy}
	}
	topic, err := source.OpenSpec(ctx, stream, &events)
	if errors.Is(err, tidemill.ErrNotFound) {
		return wrong("name the topic with the events as they happen", "%v", err)
	}
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	for _, f := range append(plan.Needs(), plan.TimeFields()...) {
		at := info.Schema.FieldIndices(f.Name)
		if len(at) == 0 || !arrow.TypeEqual(info.Schema.Field(at[0]).Type, f.Type) {
			return wrong("name a topic with the same events", "topic %s has no column %q of type %s, which the windowed aggregates need", events.Follow, f.Name, f.Type)
		}
	}
	return nil
}

// backfillWindows computes the windowed aggregates that the warm start's snapshot lacks, by reading the rows before a's
// cut.
func (svc *Service) backfillWindows(ctx context.Context, a *tidemill.Assignment, topic source.Topic, info source.Info, p *warmstart.Plan) ([]string, error) {
	memory := p.Backfill()
	if memory == nil {
		return nil, nil
	}
	features, _, err := model.Plans(&a.Spec, info.Schema)
	if err != nil {
		return nil, err
	}
	most := maxPages
	if n := a.Spec.Train.MaxRows; n > 0 {
		most = int(min(n, maxPages))
	}
	var notes []string
	merges, back := order.FirstLanes(a) != nil, order.OfTopic(a, a.Cut)
	for k, to := range a.Cut {
		o := a.Origin(k)
		if o.Topic != a.Spec.Stream.Topic {
			continue
		}
		from, err := model.WindowBack(ctx, topic, o.Partition, info.First[o.Partition], to, memory, a.Spec.Time.MaxOutOfOrder.Milliseconds())
		if err != nil {
			return nil, err
		}
		if from > 0 && from == info.First[o.Partition] {
			notes = []string{incompleteWindowsNote(memory)}
		}
		if back[o.Partition] = from; merges {
			continue
		}
		pages := memory.Pages(most)
		for b, err := range source.Scan(ctx, topic, o.Partition, tidemill.Range{First: from, Next: to}, 4096) {
			if err != nil {
				return nil, err
			}
			b.Rows.Retain() // Note releases the rows
			if err := memory.Note(features, pages, b); err != nil {
				return nil, err
			}
		}
		p.AddPages(k, pages)
	}
	if merges {
		pages := memory.Pages(most)
		p.AddPages(0, pages)
		err = merged.Scan(ctx, topic, info, &a.Spec, back, order.OfTopic(a, a.Cut), func(b tidemill.Batch, _ order.Span) (bool, error) {
			return true, memory.Note(features, pages, b)
		})
	}
	return notes, err
}

// maxPages limits the state entries (pages) that windowed aggregates keep per partition and window length, if the job
// sets no train.max_rows.
const maxPages = 1 << 26

func incompleteWindowsNote(plan *windowed.Plan) string {
	return fmt.Sprintf("the topic no longer holds its first rows: windowed aggregates are incomplete for %s after its oldest remaining row", plan.Reach())
}

// withPlace sets the location of an input error that has none to the spec key at path.
func withPlace(doc *spec.Document, path string, err error) error {
	var in *tidemill.InputError
	if errors.As(err, &in) && in.Place == (tidemill.Place{}) {
		e := *in
		e.Place = doc.Place(path)
		return &e
	}
	return err
}
