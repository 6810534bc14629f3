package predict

import (
	"context"
	"errors"
	"os"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/tasks"
)

// Evaluate measures a version on the labelled rows of the file o.Path, or of the topic with that name if there is no such file.
func Evaluate(ctx context.Context, o Options, metrics evaluator.Options) (*evaluator.Evaluation, error) {
	requests, q, err := newModelSession(ctx, &o)
	if err != nil {
		return nil, err
	}
	defer q.close()
	_, err = os.Stat(o.Path)
	onTopic := q.file == nil && o.Path != "-" && errors.Is(err, os.ErrNotExist) && source.CheckName("topic", o.Path) == nil
	if !onTopic {
		if err := q.openInput(); err != nil {
			return nil, err
		}
	}
	q.pins = true
	if err := q.loadColumnTypes(requests); err != nil {
		return nil, err
	}
	v, r, disconnect, err := q.openReplay(ctx, onTopic)
	if err != nil {
		return nil, err
	}
	defer disconnect()
	e := evaluator.Evaluator{
		Replay: r, Options: metrics, Version: v, Constant: q.pinned.Version == 0, Inputs: q.signature.Columns, Format: display.Value,
		NewMeter: tasks.Of(r.Spec).NewMeter,
		Predict: func(ctx context.Context, rows arrow.RecordBatch) ([]float32, error) {
			ans, err := q.pinned.Predict(ctx, rows)
			return ans.Less(r.Spec.Label.Offset), q.explainUnreachable(ctx, err)
		},
		Named: func(ctx context.Context, rows arrow.RecordBatch, names []string) ([]float32, []arrow.Array, error) {
			ans, err := q.pinned.Predict(ctx, rows, names...)
			return ans.Less(r.Spec.Label.Offset), ans.Named, q.explainUnreachable(ctx, err)
		},
	}
	e.Join = func(t rowset.Set) (rowset.Set, error) {
		j, err := q.readJoins(ctx, &e.Replay, t, true, e.By)
		return j.Rows(t), err
	}
	if task.HasIncidents(r.Spec) {
		if err := q.scoreForEvaluation(ctx, &e); err != nil {
			return nil, err
		}
	}
	if onTopic {
		return e.EvaluateTopic(requests, o.Path)
	}
	t, err := q.readTable(ctx, q.replayOptions(ctx, &r))
	if err != nil {
		return nil, err
	}
	return e.EvaluateTable(requests, t)
}
