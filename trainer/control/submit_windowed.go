package control

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model/warmstart"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// textSampleRows is the number of rows sampled to check the length of the texts that windows keep.
const textSampleRows = 1 << 16

// checkTopicSuitsWindows checks that the topic suits the job's windowed aggregates: its rows must be in time
// order, and texts must not be too long. If the job starts in the middle of the log, checkTopicSuitsWindows moves its start
// offsets back by one window. The extra rows fill the aggregates but are not trained on. It returns notes for the user.
// warm is nil unless the job is warm-started.
func checkTopicSuitsWindows(ctx context.Context, stream source.Stream, doc *spec.Document, topic source.Topic, info source.Info, warm *warmstart.Plan) ([]string, error) {
	s := doc.Spec
	if !windowed.KeepsStatePerKey(s) {
		return nil, nil
	}
	plan, err := windowed.Compile(s, info.Schema, doc.Place)
	if err != nil || len(plan.Made()) == 0 {
		return nil, err
	}
	if plan.KeepsText() {
		var bad error
		if err := source.SampleRows(ctx, topic, info, textSampleRows, func(_ int, rows arrow.RecordBatch) {
			if bad == nil {
				bad = plan.CheckTexts(rows)
			}
		}); err != nil {
			return nil, err
		}
		if bad != nil {
			return nil, doc.ErrorAt("columns", bad)
		}
	}
	if s.Stream.Follow != "" {
		if err := checkFollowedTopicColumns(ctx, stream, doc, plan); err != nil {
			return nil, err
		}
	}
	if warm != nil && warm.ContinuesSameStream() { // the warm start also carries over the windowed aggregates
		return nil, nil
	}
	if err := merged.CheckTimeOrder(ctx, s, topic, info, s.Stream.Offsets); err != nil {
		return nil, doc.ErrorAt("time.column", err)
	}
	if warm != nil && warm.ReadFrom() != nil { // the aggregates continue from the snapshot's topic
		return nil, nil
	}
	begin, cut := tidemill.Cut(s.Stream.Offsets).Clone(), false
	for p, first := range begin {
		from, err := follow.NewJobTopic(topic, info, s).WindowBackfillOffset(ctx, plan, p, info.First[p], first)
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

// checkFollowedTopicColumns returns an error if the stream.follow topic lacks a column that the job's windowed aggregates
// read.
func checkFollowedTopicColumns(ctx context.Context, stream source.Stream, doc *spec.Document, plan *windowed.Plan) error {
	_, plan, err := plan.Split() // aggregates over labels read the job's own topic, so they are excluded
	if plan == nil {
		return err
	}
	wrong := func(remedy, what string, args ...any) error {
		return &tidemill.InputError{Place: doc.Place("stream.follow"), What: fmt.Sprintf(what, args...), Remedy: remedy}
	}
	l, err := follow.OpenEventTopic(ctx, stream, nil, doc.Spec)
	if errors.Is(err, tidemill.ErrNotFound) {
		return wrong("name the topic with the events as they happen", "%v", err)
	}
	if err != nil {
		return err
	}
	defer l.Topic.Close()
	for _, f := range append(plan.Needs(), plan.TimeFields()...) {
		found, _ := l.Schema().FieldsByName(f.Name)
		if len(found) == 0 || !arrow.TypeEqual(found[0].Type, f.Type) && !rows.CanWiden(found[0].Type, f.Type) && !rows.CanWiden(f.Type, found[0].Type) {
			return wrong("name a topic with the same events", "topic %s has no column %q of type %s, which the windowed aggregates need", l.Info.Name, f.Name, f.Type)
		}
	}
	return nil
}

// backfillWindows computes the windowed aggregates that the warm start's snapshot lacks, by reading the rows before a's
// cut.
func (svc *Service) backfillWindows(ctx context.Context, a *tidemill.Assignment, topic source.Topic, info source.Info, p *warmstart.Plan) ([]string, error) {
	memory := p.WindowsToBackfill()
	if memory == nil {
		return nil, nil
	}
	at := order.ToTopicOffsets(a, a.Cut)
	f, err := follow.NewJobTopic(topic, info, &a.Spec).RestoreFollower(ctx, memory, follow.Start{Stream: svc.cfg.Source, At: at})
	if err == nil {
		err = f.CatchUp(ctx, at)
	}
	if err != nil {
		return nil, err
	}
	for k := range a.Cut {
		if o := a.Origin(k); o.Topic == a.Spec.Stream.Topic && o.Partition < len(f.Pages) {
			p.AddBackfilledPages(k, f.Pages[o.Partition])
		}
	}
	if f.Incomplete && p.ReadFrom() == nil { // otherwise the plan has listed the loss
		return []string{incompleteWindowsNote(memory)}, nil
	}
	return nil, nil
}

func incompleteWindowsNote(plan *windowed.Plan) string {
	if plan.Longest() >= windowed.Unbounded {
		return "the topic no longer holds its first rows: windowed aggregates count from its oldest remaining row"
	}
	return fmt.Sprintf("the topic no longer holds its first rows: windowed aggregates are incomplete for %s after its oldest remaining row", plan.Reach())
}
