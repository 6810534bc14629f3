package predict

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/grpc/metadata"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/tasks"
)

// Evaluate measures a version on the labelled rows of the file o.Path, or of the topic with that name if there is no such file. An empty
// o.Path means the job's topic. If no version is named and the label delay leaves the serving one no row, an older one is measured.
func Evaluate(ctx context.Context, o Options, metrics evaluator.Options) (*evaluator.Evaluation, error) {
	requests, q, err := newModelSession(ctx, &o)
	if err != nil {
		return nil, err
	}
	defer q.close()
	requests = metadata.AppendToOutgoingContext(requests, tensor.TrialHeader, "true")
	if q.file != nil && o.Path == "" {
		return nil, tidemill.Invalid("an exported model has no topic", "name a file with labelled rows")
	}
	_, err = os.Stat(o.Path)
	isTopicName := errors.Is(err, os.ErrNotExist) && source.CheckName("topic", o.Path) == nil
	run := evaluationRun{modelSession: q, metrics: metrics, onTopic: o.Path == "" || (q.file == nil && o.Path != "-" && isTopicName)}
	if !run.onTopic {
		if err := q.openInput(); err != nil {
			return nil, err
		}
	}
	q.pins = true
	out, err := run.evaluate(ctx, requests)
	tooRecent, ok := errors.AsType[*evaluator.TooRecentError](err)
	if !ok || q.version != "" || q.file != nil {
		return out, err
	}
	serving := fmt.Sprintf("version %d", run.evaluated.Number)
	if q.pinned.Version == 0 {
		serving = "the serving baseline"
	}
	if q.version, err = run.olderVersion(ctx, tooRecent); err != nil {
		return nil, err
	}
	if out, err = run.evaluate(ctx, requests); err == nil {
		out.Notes = slices.Insert(out.Notes, 0, fmt.Sprintf("version %d is measured in place of %s, which is too new: no labelled row comes one label delay after its training", out.Version, serving))
	}
	return out, err
}

// An evaluationRun evaluates the versions of a model on one input.
type evaluationRun struct {
	*modelSession
	metrics   evaluator.Options
	onTopic   bool
	table     rowset.Set       // the rows of a file, once they have been read
	evaluated tidemill.Version // the version that was evaluated last
}

// olderVersion returns the number of the retained version of the same job that is evaluated in place of one that is too new. If there is
// none, it returns tooRecent.
func (q *evaluationRun) olderVersion(ctx context.Context, tooRecent *evaluator.TooRecentError) (string, error) {
	c, err := q.Target.Connect()
	if err != nil {
		return "", err
	}
	defer c.Close()
	all, err := c.Versions(ctx, q.model, false)
	if err != nil {
		return "", err
	}
	var versions []tidemill.Version
	for _, v := range all {
		if v.Job == q.evaluated.Job && v.Lineage == q.evaluated.Lineage {
			versions = append(versions, v.Version)
		}
	}
	for _, v := range tooRecent.OldEnough(versions) {
		e, err := c.Explain(ctx, q.model, v.Number)
		if err == nil && e.Spec != nil {
			return strconv.FormatInt(v.Number, 10), nil
		}
		if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
			return "", err
		}
	}
	return "", fmt.Errorf("no retained version is old enough: %w", tooRecent)
}

// evaluate pins the session's version, and measures it. requests is the context for the serving node.
func (q *evaluationRun) evaluate(ctx, requests context.Context) (*evaluator.Evaluation, error) {
	if err := q.loadColumnTypes(requests); err != nil {
		return nil, err
	}
	v, r, disconnect, err := q.openReplay(ctx, q.onTopic)
	if err != nil {
		return nil, err
	}
	defer disconnect()
	q.evaluated = v
	e := evaluator.Evaluator{
		Replay: r, Options: q.metrics, Version: v, Constant: q.pinned.Version == 0, Inputs: q.signature.Columns, Format: display.Value,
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
	e.Joins = func(t rowset.Set) (o rowset.Options, err error) {
		if o.Tables, err = q.readJoins(ctx, &e.Replay, t, true, e.By); err == nil && e.Label == "" {
			o.Labels, err = q.readLabels(ctx, e.Spec, t)
		}
		return o, err
	}
	if task.HasIncidents(r.Spec) {
		if err := q.scoreForEvaluation(ctx, &e); err != nil {
			return nil, err
		}
	}
	if q.onTopic {
		topic := cmp.Or(q.Path, r.Spec.Stream.Topic)
		if q.Labels != "" && topic == r.Spec.Stream.Topic {
			return nil, tidemill.Invalid("topic %s has its labels", "leave --labels out, or name the file or topic with the events", topic)
		}
		return e.EvaluateTopic(requests, topic)
	}
	if q.table.Scan == nil {
		if q.table, err = q.readTable(ctx, q.replayOptions(ctx, &r)); err != nil {
			return nil, err
		}
	}
	return e.EvaluateTable(requests, q.table)
}
