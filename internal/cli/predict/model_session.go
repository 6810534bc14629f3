package predict

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/grpc/metadata"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// modelSession is a connection to one model, together with the input whose rows are sent to it.
type modelSession struct {
	*Options
	client  *oipclient.Client
	file    *exported.File // model loaded from an exported file; nil if a serving node makes the predictions
	model   string
	version string // version number or label; empty for the champion
	addr    string // gRPC address of the serving node
	// diagnose explains why no version answers. It returns ErrNotReady if waiting helps, and nil if the reason is unknown.
	diagnose func(ctx context.Context) error
	closers  []func()

	name string       // name of the input in messages
	in   io.Reader    // nil if Path names regular files
	opts file.Options // Options.Read, completed with the input's format and the types of the model's columns

	// predicted receives each chunk of rows with its predictions. It is nil if the requests are for explanations.
	predicted func(file.Chunk, oipclient.PredictionResponse) error

	named     []string                 // named outputs to request besides the prediction
	readsJSON bool                     // whether the input holds JSON objects; set when it is read
	explains  bool                     // whether the requests are for explanations
	noHistory error                    // why the values of past events cannot be read, if that has been tried
	pins      bool                     // whether one stored version answers all rows
	pinned    *oipclient.PinnedVersion // the version that predicts all rows, if the session pins one; set by describe
	signature oipclient.ModelMetadata  // the version's inputs and computed columns; set by describe
}

// close releases the pinned version, the input and the connection.
func (q *modelSession) close() {
	for _, f := range slices.Backward(q.closers) {
		f()
	}
}

// newModelSession connects to a serving node, and returns the context for requests to it. The caller closes the session.
func newModelSession(ctx context.Context, r *Options) (context.Context, *modelSession, error) {
	p, of := &r.Target, r.Model
	if exported.ArgumentNamesFile(of) {
		q, err := newModelFileSession(ctx, r, of)
		return ctx, q, err
	}
	model, version, err := parse.ModelVersionRef(of)
	if err != nil {
		return ctx, nil, err
	}
	addr := r.Serving
	if addr == "" {
		if addr, err = p.ServingAddress(); err != nil {
			return ctx, nil, err
		}
	}
	conn, err := p.Dial(addr)
	if err != nil {
		return ctx, nil, err
	}
	q := &modelSession{Options: r, client: oipclient.New(conn), closers: []func(){func() { _ = conn.Close() }}, model: model, version: version, addr: addr, opts: r.Read}
	q.opts.Format = file.Format(r.Format)
	if r.Serving == "" {
		q.diagnose = func(ctx context.Context) error { return diagnoseNoServingVersion(ctx, p, model) }
	}
	if token := os.Getenv("TIDEMILL_TOKEN"); token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
	}
	return ctx, q, nil
}

// newModelFileSession returns a session for an exported model file, whose predictions this process computes itself.
func newModelFileSession(ctx context.Context, r *Options, path string) (*modelSession, error) {
	f, err := exported.Open(ctx, path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	conn, disconnect, err := node.DialExportedModel(ctx, f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	q := &modelSession{Options: r, client: oipclient.New(conn), closers: []func(){disconnect}, file: f, model: f.Version.Model, opts: r.Read}
	q.opts.Format = file.Format(r.Format)
	return q, nil
}

// arrowTypes maps the datatype of a model's input to the type with which its column is read. Integer inputs are missing
// here and are inferred, because such an input may be a time that is written as a date.
var arrowTypes = map[string]arrow.DataType{
	"FP64": arrow.PrimitiveTypes.Float64, "FP32": arrow.PrimitiveTypes.Float32, "FP16": arrow.PrimitiveTypes.Float32,
	"BOOL": arrow.FixedWidthTypes.Boolean, "BYTES": arrow.BinaryTypes.String,
}

// loadColumnTypes finds the columns that a version takes, and sets their types in q.opts. If q.pins is set, it pins the version.
func (q *modelSession) loadColumnTypes(ctx context.Context) error {
	noted := false
	takes, err := retry.WhileNotReady(ctx, connect.ReadyTimeout, func() (takes oipclient.ModelMetadata, err error) {
		if !q.pins {
			takes, err = q.client.Describe(ctx, q.model, q.version)
		} else if q.pinned, err = q.client.PinVersion(ctx, q.model, q.version); err == nil {
			takes, q.closers = q.pinned.ModelMetadata, append(q.closers, q.pinned.Close)
		}
		if !errors.Is(err, tidemill.ErrNotReady) && (q.version != "" || !errors.Is(err, tidemill.ErrNotFound)) {
			return takes, err
		}
		if q.diagnose != nil && q.version == "" {
			if why := q.diagnose(ctx); why != nil {
				err = why
			}
		}
		if errors.Is(err, tidemill.ErrNotReady) && !noted {
			noted = true
			q.Console.Notef("%v; waiting for at most %v", err, connect.ReadyTimeout)
		}
		return takes, err
	})
	if err != nil {
		return q.explainUnreachable(ctx, err)
	}
	q.signature, q.opts.Types, q.opts.Names = takes, map[string]arrow.DataType{}, nil
	q.named = append(q.named, takes.Further...)
	q.opts.MixedTimesAsText, q.opts.Existing = true, map[string]arrow.Field{}
	for k, i := range slices.Concat(takes.Wants, takes.Fills) {
		q.opts.Names = append(q.opts.Names, i.Name)
		t := arrowTypes[i.Datatype]
		if i.List {
			t = q.listColumnType(i, k < len(takes.Wants))
		}
		if t != nil {
			q.opts.Types[i.Name] = t
		}
		if i.TimeUnit == "" {
			q.opts.Existing[i.Name] = arrow.Field{Name: i.Name, Type: cmp.Or(t, arrow.PrimitiveTypes.Int64), Metadata: rows.UnitMetadata(i.LogUnit)}
		}
	}
	return nil
}

// predictChunk returns the predictions of one chunk of rows. then is as for pastEvents.send.
func (q *modelSession) predictChunk(ctx context.Context, c file.Chunk, then arrow.RecordBatch) (oipclient.PredictionResponse, error) {
	past := then != nil
	if past {
		c.Rows = then
	}
	var err error
	if c.Rows, err = q.parseListColumns(c); err != nil {
		return oipclient.PredictionResponse{}, err
	}
	defer c.Rows.Release()
	if !past {
		ctx = q.fillingNulls(ctx)
	}
	if q.pins || past {
		ans, err := q.pinned.Predict(ctx, c.Rows, q.named...)
		return ans, q.explainRefusal(ctx, err)
	}
	ctx, cancel := context.WithTimeout(ctx, connect.CallTimeout)
	defer cancel()
	ans, err := retry.WhileNotReady(ctx, connect.ReadyTimeout, func() (oipclient.PredictionResponse, error) {
		return q.client.Predict(ctx, q.model, q.version, q.signature.Columns(c.Rows.Schema()), c.Rows, q.named...)
	})
	if err != nil {
		return ans, q.explainRefusal(ctx, err)
	}
	return ans, checkPredictionCount(ans, c)
}

// checkPredictionCount returns an error unless each row of a chunk has its prediction.
func checkPredictionCount(ans oipclient.PredictionResponse, c file.Chunk) error {
	if n := int(c.Rows.NumRows()); ans.Outputs < 1 || len(ans.Predictions) != n*ans.Outputs {
		return fmt.Errorf("%d predictions for %d rows: %w", len(ans.Predictions), n, tidemill.ErrCorrupt)
	}
	return nil
}

func (q *modelSession) explainUnreachable(ctx context.Context, err error) error {
	return connect.ExplainUnreachable(ctx, err, "serving node", q.addr, "--serving")
}
