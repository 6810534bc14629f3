package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/order"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/merged"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/internal/warmstart"
	"github.com/tidemill/tidemill/internal/windowed"
)

// dealtRows is how many rows are looked at to see how a topic is dealt.
const dealtRows = 1 << 16

// remembers refuses a topic whose partitions are dealt otherwise than columns that remember need it, or whose texts are too long for them. It has a job that begins inside
// the log read one window back first: those rows are remembered and not trained. It returns what there is to say.
func remembers(ctx context.Context, stream source.Stream, doc *spec.Document, topic source.Topic, info source.Info, carried bool) ([]string, error) {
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
		if err := source.Sample(ctx, topic, info, dealtRows, func(p int, rows arrow.RecordBatch) {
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
			return nil, at(doc, "columns", bad)
		}
	}
	if s.Stream.Follow != "" {
		if err := follows(ctx, stream, doc, plan); err != nil {
			return nil, err
		}
	}
	if carried { // so is what was remembered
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
		return []string{lostFirst(plan)}, nil
	}
	return nil, nil
}

// follows refuses a topic that does not have what the job's columns remember.
func follows(ctx context.Context, stream source.Stream, doc *spec.Document, plan *windowed.Plan) error {
	_, plan, err := plan.Split() // labels come from the job's own topic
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
			return wrong("name a topic with the same events", "topic %s has no column %q of type %s, of which columns remember", events.Follow, f.Name, f.Type)
		}
	}
	return nil
}

// recollect reads the rows before a's cut for the columns whose pages the snapshot lacks that the job goes on from.
func (svc *Service) recollect(ctx context.Context, a *tidemill.Assignment, topic source.Topic, info source.Info, p *warmstart.Plan) ([]string, error) {
	memory := p.Backfill()
	if memory == nil {
		return nil, nil
	}
	features, _, err := model.Plans(&a.Spec, info.Schema)
	if err != nil {
		return nil, err
	}
	most := mostPages
	if n := a.Spec.Train.MaxRows; n > 0 {
		most = int(min(n, mostPages))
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
			notes = []string{lostFirst(memory)}
		}
		if back[o.Partition] = from; merges {
			continue
		}
		pages := memory.Pages(most)
		if err := note(ctx, topic, o.Partition, from, to, features, memory, pages); err != nil {
			return nil, err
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

// mostPages is how many pages of a length are kept of a partition where the job has no bound.
const mostPages = 1 << 26

// note remembers the rows of a partition in [from, to).
func note(ctx context.Context, topic source.Topic, partition int, from, to int64, features *feature.Plan, memory *windowed.Plan, pages *windowed.Pages) error {
	if from >= to {
		return nil
	}
	r, err := topic.Reader(ctx, partition, from)
	if err != nil {
		return err
	}
	defer r.Close()
	for r.Position() < to {
		b, err := r.Next(ctx, int(min(4096, to-r.Position())))
		if err != nil {
			return err
		}
		if b.Range.Next > to { // it may pass offsets that have no row
			part := b.Slice(tidemill.Range{First: b.Range.First, Next: to})
			b.Rows.Release()
			b = part
		}
		if err := memory.Note(features, pages, b); err != nil {
			return err
		}
	}
	return nil
}

func lostFirst(plan *windowed.Plan) string {
	return fmt.Sprintf("the topic no longer holds its first rows: columns that remember are whole %s after the first that it has", plan.Reach())
}

// at gives an input error the place of a part of the spec.
func at(doc *spec.Document, path string, err error) error {
	var in *tidemill.InputError
	if errors.As(err, &in) && in.Place == (tidemill.Place{}) {
		e := *in
		e.Place = doc.Place(path)
		return &e
	}
	return err
}
