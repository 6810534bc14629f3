package predict

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/snapshot/remoteblob"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/trainer/judge"
)

// pinnedVersionAndSpec returns the record and the spec of the pinned version. If the baseline serves, it returns the
// record and the spec of the newest version.
func pinnedVersionAndSpec(ctx context.Context, c *connect.Cluster, q *modelSession) (judge.Explanation, error) {
	number, err := q.pinned.Version, error(nil)
	if number == 0 {
		number, err = c.ChampionOrNewestVersion(ctx, q.model)
	}
	if err != nil {
		return judge.Explanation{}, err
	}
	e, err := c.Explain(ctx, q.model, number)
	if err == nil && e.Spec == nil {
		err = fmt.Errorf("the job of version %d of %s is not known: its files are gone: %w", number, q.model, tidemill.ErrNotFound)
	}
	return e, err
}

// openReplay returns the pinned version, a Replay for its job, and the function that closes the Replay's connections.
func (q *modelSession) openReplay(ctx context.Context, needsStream bool) (v tidemill.Version, r evaluator.Replay, disconnect func(), err error) {
	if q.file != nil {
		return q.file.Version, evaluator.Replay{Spec: &q.file.Spec, Schema: q.file.Schema, NoStream: errors.New("the model is an exported file")}, func() {}, nil
	}
	c, err := q.Target.Connect()
	if err != nil {
		return v, r, nil, err
	}
	var done func()
	e, err := pinnedVersionAndSpec(ctx, c, q)
	if err == nil {
		r, done, err = newReplay(ctx, &q.Target, c, q.StreamURL, e, needsStream)
	}
	if err != nil {
		c.Close()
		return v, r, nil, err
	}
	r.Computes = func(window string) bool {
		return slices.ContainsFunc(q.signature.Fills, func(in oipclient.Input) bool { return in.Name == window })
	}
	return e.Version, r, func() { done(); c.Close() }, nil
}

// newReplay returns a Replay for a version's job, and the function that closes its connections. Unless needsStream is set,
// an unreachable stream is not an error: the Replay then works without the topic.
func newReplay(ctx context.Context, p *connect.Target, c *connect.Cluster, url string, v judge.Explanation, needsStream bool) (evaluator.Replay, func(), error) {
	r := evaluator.Replay{Spec: v.Spec, Job: v.Job}
	if !needsStream && !windowed.KeepsStatePerKey(v.Spec) && v.Spec.Where == "" && len(v.Spec.Stream.Lookups) == 0 {
		return r, func() {}, nil
	}
	var err error
	if info, _ := p.Info(); !needsStream && url == "" && p.Server != "" && p.Server != info.RPC {
		// Do not fall back to the default stream, which may belong to another cluster.
		err = errors.New("--server was given without --stream-url")
	}
	if err == nil {
		stream, disconnect, dialErr := p.OpenStream(ctx, url)
		if err = dialErr; err == nil {
			router := p.AddKafkaTopicSupport(stream)
			r.Stream, r.Store = router, remoteblob.Open(c.Conn)
			return r, func() { _ = r.Store.Close(); _ = router.Close(); disconnect() }, nil
		}
	}
	if needsStream || ctx.Err() != nil {
		return r, nil, err
	}
	r.NoStream = err
	return r, func() {}, nil
}

// replayOptions returns q.opts with the job's column names added. The columns in the job's where condition get the topic's
// types, so that a text column of digits is not read as numbers.
func (q *modelSession) replayOptions(ctx context.Context, r *evaluator.Replay) file.Options {
	opts := q.opts
	opts.Names = append(slices.Clone(opts.Names), jobfile.Columns(r.Spec)...)
	label := arrow.Field{Name: r.Spec.Label.Column, Type: arrow.BinaryTypes.String, Metadata: rows.UnitMetadata(q.signature.LabelUnit)}
	if r.Spec.Label.Type == tidemill.Regression || q.signature.LabelUnit != "" {
		label.Type = arrow.PrimitiveTypes.Float64
	}
	var fields []arrow.Field
	if q.file != nil {
		fields = q.file.Schema.Fields()
	} else if r.Stream != nil && r.Spec.Where != "" {
		if l, err := r.OpenTopic(ctx, r.Spec.Stream.Topic); err == nil { // if the topic cannot be opened, the types are inferred
			defer l.Topic.Close()
			fields = l.Info.Schema.Fields()
		}
	}
	opts.AddExisting(arrow.NewSchema(append(fields, label), nil))
	for _, f := range fields {
		if id := f.Type.ID(); (id == arrow.STRING || id == arrow.FLOAT64) && opts.Types[f.Name] == nil && slices.Contains(expr.ReferencedColumns(r.Spec.Where), f.Name) {
			opts.Types[f.Name] = f.Type
		}
	}
	return opts
}

// replayInputThroughWindows computes the windowed aggregates of each input row from the input itself, and calls send with each chunk
// of rows and their aggregates.
func (q *modelSession) replayInputThroughWindows(ctx context.Context, send func(file.Chunk) error) error {
	v, r, disconnect, err := q.openReplay(ctx, false)
	if err != nil {
		return err
	}
	defer disconnect()
	defer func() { q.Console.NoteAll(r.Lines()) }()
	switch {
	case !task.HasIncidents(r.Spec):
	case q.predicted != nil:
		err := q.replayThroughScanner(ctx, v, &r)
		if !errors.Is(err, errRequestsOnly) {
			return err
		}
		q.Console.Notef("%v", err)
	default:
		q.Console.Notef("each row is explained as a request to version %d; tidemill predict --replay gives the job's scores and reasons", v.Number)
	}
	t, err := q.readTable(ctx, q.replayOptions(ctx, &r))
	if err != nil {
		return err
	}
	o := rowset.Options{Use: rowset.Requests}
	if o.Tables, err = q.readJoins(ctx, &r, t, false); err != nil {
		return err
	}
	if q.Labels != "" || slices.ContainsFunc(windowed.Columns(r.Spec), func(m tidemill.MemorySpec) bool {
		return windowed.DependsOnLabel(r.Spec, &m) && !t.Schema.HasField(m.Name)
	}) {
		o.Labels, err = q.readLabels(ctx, r.Spec, t)
	}
	if err != nil && q.Labels != "" {
		return err
	}
	if err != nil {
		r.AddNote("the rows have no labels, so they do not count in windows over the label: %v", err)
	}
	prepared, done, err := r.Prepare(ctx, t, o)
	if err != nil {
		return err
	}
	defer done()
	return prepared.Scan(ctx, numberRows(send))
}
