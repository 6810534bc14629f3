package pipe

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A pipe may ask a model about the rows of another topic than the model's, such as a plan for next week, or the visits of
// users. The labels of series and the histories of users then come from the model's topic as it is now, as they do for a request.

// sameTopic reports whether two streams name the same topic.
func sameTopic(a, b *tidemill.StreamSpec) bool {
	return a.Topic == b.Topic && (a.Kafka == nil) == (b.Kafka == nil)
}

// readsModelTopic reports whether a pipe with the given input reads some of a model's windows from the model's topic.
func readsModelTopic(model *tidemill.Spec, input *tidemill.StreamSpec) bool {
	return (task.Horizon.In(model) || task.Catalogue.In(model)) && !sameTopic(&model.Stream, input)
}

// specWithInputWindowsOnly returns a model's spec with only the windows that a pipe computes from its input.
func specWithInputWindowsOnly(model *tidemill.Spec, input *tidemill.StreamSpec) *tidemill.Spec {
	if !readsModelTopic(model, input) {
		return model
	}
	return windowed.FilterAggregates(model, func(m *tidemill.MemorySpec) bool {
		return !task.Catalogue.In(model) && !windowed.DependsOnLabel(model, m)
	})
}

// splitWindows returns the windows that come from the model's topic if readsModelTopic is true, and those that come from the
// pipe's input. Either may be nil.
func splitWindows(m *predict.Model) (ofModelTopic, ofInput *windowed.Plan, err error) {
	s := m.Spec()
	if !task.Catalogue.In(s) {
		return m.WindowPlan().Split()
	}
	history := windowed.FilterAggregates(s, func(c *tidemill.MemorySpec) bool { return c.Name == task.HistoryColumn })
	ofModelTopic, err = windowed.Compile(history, m.Schema(), nil)
	return ofModelTopic, nil, err
}

// modelTopicWindows holds the windows that are read from the topic of one model, for all pipes of a process.
type modelTopicWindows struct {
	mu       sync.Mutex
	key      string // loadedModelVersion.windowsKey and the topic's identity
	plan     *windowed.Plan
	follower *follow.WindowFollower
	looker   windowed.Looker
}

// addModelTopicWindows returns rows with the windows that version v reads from the model's topic. It first reads that topic to its
// end. The caller releases the result.
func (c *championCache) addModelTopicWindows(ctx context.Context, v *loadedModelVersion, rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	if task.Catalogue.In(v.model.Spec()) && rows.Schema().HasField(task.HistoryColumn) { // the topic's times do not fit the rows' own histories
		rows.Retain()
		return rows, nil
	}
	c.mu.Lock()
	f := &c.slots[v.model.Version().Model].ofModelTopic
	c.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()

	l, err := follow.Open(ctx, c.source, v.spec)
	if err != nil {
		return nil, err
	}
	defer l.Topic.Close()
	if err := f.catchUp(ctx, l, v.model, v.windowsKey+" "+l.Info.Identity, follow.Start{Store: c.store, Job: v.model.Version().Job}); err != nil {
		f.key = ""
		return nil, err
	}
	now := f.defaultEventTime(v.model)
	rows = withDefaultEventTime(v.model.Spec(), rows, now)
	defer rows.Release()
	rows = fillEventTimes(v.model, rows, now)
	defer rows.Release()
	with, err := f.plan.Look(&f.looker, slices.Clone(f.follower.Pages), rows, now.UnixMilli())
	if err != nil || !task.Catalogue.In(v.model.Spec()) {
		return with, err
	}
	defer with.Release()
	return withHistoriesBeforeOwnEvents(with, v.model.Spec().Recommend.Column, f.plan.Times(nil, rows))
}

// defaultEventTime returns the time of a row that has none.
func (f *modelTopicWindows) defaultEventTime(m *predict.Model) time.Time {
	now := time.Now()
	return follow.DefaultTime(m.Spec(), now, func() follow.EventTimes {
		return follow.NewestEvent(m.Spec(), m.Version(), f.follower.Pages, f.follower.Appended, now)
	})
}

// withDefaultEventTime adds the job's time column to rows that lack it, unless the job computes it. The caller releases the result.
func withDefaultEventTime(s *tidemill.Spec, batch arrow.RecordBatch, at time.Time) arrow.RecordBatch {
	if !task.Catalogue.In(s) || batch.Schema().HasField(s.Time.Column) || computesColumn(s, s.Time.Column) {
		batch.Retain()
		return batch
	}
	b := array.NewStringBuilder(memory.DefaultAllocator)
	defer b.Release()
	b.AppendValues(slices.Repeat([]string{at.UTC().Format(time.RFC3339Nano)}, int(batch.NumRows())), nil)
	times := b.NewArray()
	defer times.Release()
	return rows.WithColumns(batch, []string{s.Time.Column}, []arrow.Array{times})
}

// fillEventTimes replaces the nulls in the column of a model's event time, as a replica does. The caller releases the result.
func fillEventTimes(m *predict.Model, batch arrow.RecordBatch, at time.Time) arrow.RecordBatch {
	columns := slices.Clone(batch.Columns())
	if c := m.RequestTimeColumn(); c != nil {
		for _, i := range batch.Schema().FieldIndices(c.Name) {
			if f := batch.Schema().Field(i); follow.CanFillTimes(f.Type) {
				columns[i].Retain()
				columns[i] = follow.FillTimes(columns[i], feature.TimeConversionForColumn(m.Spec(), f), at)
				defer columns[i].Release()
			}
		}
	}
	return array.NewRecordBatch(batch.Schema(), columns, batch.NumRows())
}

// computesColumn reports whether a job defines the named column.
func computesColumn(s *tidemill.Spec, name string) bool {
	return slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name })
}

func (f *modelTopicWindows) catchUp(ctx context.Context, l *follow.JobTopic, m *predict.Model, key string, start follow.Start) (err error) {
	if f.key == key {
		err = f.follower.Resume(ctx, l, start)
	} else {
		f.key, f.looker = key, windowed.Looker{Request: true}
		if f.plan, _, err = splitWindows(m); err == nil {
			f.follower, err = l.RestoreFollower(ctx, f.plan, start)
		}
		if err == nil {
			f.follower.Appended, err = l.NewestAppendTime(ctx, f.follower.Next)
		}
	}
	if err != nil {
		return err
	}
	return f.follower.CatchUp(ctx, l.Info.Next)
}
