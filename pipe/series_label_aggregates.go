package pipe

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// A pipe may forecast the rows of another topic than the model's, such as a plan for next week. The labels of the series
// then come from the model's topic as it is now, as they do for a request.

// sameTopic reports whether two streams name the same topic.
func sameTopic(a, b *tidemill.StreamSpec) bool {
	return a.Topic == b.Topic && (a.Kafka == nil) == (b.Kafka == nil)
}

// readsLabelsFromModelTopic reports whether a pipe with the given input reads a model's earlier labels from the model's topic.
func readsLabelsFromModelTopic(model *tidemill.Spec, input *tidemill.StreamSpec) bool {
	return task.Horizon.In(model) && !sameTopic(&model.Stream, input)
}

// specWithInputWindowsOnly returns a model's spec with only the windows that a pipe computes from its input.
func specWithInputWindowsOnly(model *tidemill.Spec, input *tidemill.StreamSpec) *tidemill.Spec {
	if !readsLabelsFromModelTopic(model, input) {
		return model
	}
	return windowed.FilterAggregates(model, func(m *tidemill.MemorySpec) bool { return !windowed.DependsOnLabel(model, m) })
}

// labelWindowState holds the windows over the label of one model, for all pipes of a process.
type labelWindowState struct {
	mu       sync.Mutex
	key      string // loadedModelVersion.windowsKey and the topic's identity
	plan     *windowed.Plan
	follower *follow.WindowFollower
	looker   windowed.Looker
}

// addLabelAggregates returns rows with the windows over the label of version v. It first reads the model's topic to its end. The
// caller releases the result.
func (c *championCache) addLabelAggregates(ctx context.Context, v *loadedModelVersion, rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	c.mu.Lock()
	f := &c.slots[v.model.Version().Model].labels
	c.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()

	l, err := follow.Open(ctx, c.source, v.model.Spec())
	if err != nil {
		return nil, err
	}
	defer l.Topic.Close()
	if err := f.catchUp(ctx, l, v.model, v.windowsKey+" "+l.Info.Identity, follow.Start{Store: c.store, Job: v.model.Version().Job}); err != nil {
		f.key = ""
		return nil, err
	}
	return f.plan.Look(&f.looker, slices.Clone(f.follower.Pages), rows, time.Now().UnixMilli())
}

func (f *labelWindowState) catchUp(ctx context.Context, l *follow.JobTopic, m *predict.Model, key string, start follow.Start) (err error) {
	if f.key == key {
		err = f.follower.Resume(ctx, l, start)
	} else {
		f.key, f.looker = key, windowed.Looker{Request: true}
		if f.plan, _, err = m.WindowPlan().Split(); err == nil {
			f.follower, err = l.RestoreFollower(ctx, f.plan, start)
		}
	}
	if err != nil {
		return err
	}
	return f.follower.CatchUp(ctx, l.Info.Next)
}
