package predict

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"google.golang.org/grpc/metadata"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	source "github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/detector"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Options selects a model and the rows to predict.
type Options struct {
	// Model is MODEL, MODEL@V, MODEL@LABEL, or the path of an exported model.
	Model  string
	Target connect.Target
	// Serving is the gRPC address of a serving node. If it is empty, Target finds one.
	Serving string
	// StreamURL overrides Target's stream, from which a replay reads the job's topic.
	StreamURL string

	// Rows holds rows written as COLUMN=VALUE,… or as JSON objects. If there are none, rows are read from Path.
	Rows []string
	// Path names a file of rows. If it is empty or "-", rows are read from Stdin.
	Path  string
	Stdin io.Reader
	// Format overrides the format that the file's name implies.
	Format string
	Read   file.Options
	// Join holds the values of --join.
	Join []string
	// Labels names the file or topic with the labels of the job's label join. If it is empty, the topic in the statement is read.
	Labels string
	// Replay, if true, computes windowed aggregates from the input itself, so that a row's aggregates include the input
	// rows before it. A model with incidents also counts these rows.
	Replay bool
	// Quantiles lists the levels of the label's quantiles to request.
	Quantiles []float64
	// Stale asks for answers to rows beyond a forecast's horizon.
	Stale bool

	Console display.Console
}

// Prediction is the prediction for one row.
type Prediction struct {
	Row     int64 `json:"row"` // index of the row in the input, from 0
	Version int64 `json:"version"`
	// Cut holds the offsets, by partition, up to which live updates have trained the version. It is empty if there were no
	// live updates.
	Cut string `json:"cut,omitempty"`
	// Prediction is a probability, a number, or a list with one probability per class.
	Prediction any `json:"prediction"`
	// Text is Prediction formatted for people.
	Text string `json:"-"`
	// Request names the row for people, by the values of its required inputs. It is set only if Named has lists.
	Request string `json:"-"`
	// Named holds the further outputs that were requested. Each is a field of the JSON object.
	Named []NamedOutputValue `json:"-"`
}

// NamedOutputValue is the value of a named output, such as a quantile, for one row.
type NamedOutputValue struct {
	Name, Text string
	JSON       []byte
	Sentence   bool // Text is a sentence, so it belongs in the last column of a table
	// Elements holds the text of each element if the value is one of a recommender's lists, and is nil otherwise.
	// All such lists in a row have the same length.
	Elements []string
}

// MarshalJSON implements json.Marshaler.
func (p Prediction) MarshalJSON() ([]byte, error) {
	type plain Prediction
	b, err := json.Marshal(plain(p))
	if err != nil {
		return nil, err
	}
	for _, n := range p.Named {
		b = fmt.Appendf(b[:len(b)-1], ",%q:%s}", n.Name, n.JSON)
	}
	return b, nil
}

// namedOutputs returns the named outputs of row i.
func namedOutputs(ans oipclient.PredictionResponse, names []string, i int) (all []NamedOutputValue) {
	recommends := slices.Contains(names, task.ItemsOutput)
	for k, col := range ans.Named {
		n := NamedOutputValue{Name: names[k], Text: display.Value(col, i), JSON: source.AppendJSONValue(nil, col, i)}
		if numbers, ok := col.(*array.Float64); ok && ans.Wide == nil && col.IsValid(i) {
			n.Text = numtext.Short(numbers.Value(i))
		}
		if numbers, ok := col.(*array.Float32); ok && col.IsValid(i) {
			n.Text = numtext.Short(numbers.Value(i))
		}
		if lists, ok := col.(*array.List); ok && recommends {
			n.Elements = formatElements(lists, i)
		} else if ok && col.IsValid(i) {
			n.Text = strings.Join(formatElements(lists, i), " ")
		}
		if texts, ok := col.(*array.String); ok && n.Name == task.WhyOutput {
			n.JSON = []byte(texts.Value(i))
			n.Text = detector.DescribeReasons(n.JSON, "")
			n.Sentence = true
		}
		all = append(all, n)
	}
	return all
}

// formatElements formats the elements of the list in row i.
func formatElements(lists *array.List, i int) []string {
	from, to := lists.ValueOffsets(i)
	texts := make([]string, 0, to-from)
	for k := int(from); k < int(to); k++ {
		if numbers, ok := lists.ListValues().(*array.Float32); ok {
			texts = append(texts, numtext.Short(numbers.Value(k)))
		} else {
			texts = append(texts, display.Value(lists.ListValues(), k))
		}
	}
	return texts
}

// describeRequest returns the values of the required inputs in row i of a chunk, or the row's number if it has none.
func (q *modelSession) describeRequest(c file.Chunk, i int) string {
	var parts []string
	for _, name := range q.requiredColumns() {
		for _, at := range c.Rows.Schema().FieldIndices(name) {
			parts = append(parts, name+" "+display.Value(c.Rows.Column(at), i))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), fmt.Sprint("row ", c.First+int64(i)+1))
}

// Run requests a prediction for each row. It calls the function each once per prediction, in the order of the rows.
func Run(ctx context.Context, o Options, each func(Prediction) error) error {
	ctx, q, err := openSessionAndInput(ctx, &o)
	if err != nil {
		return err
	}
	defer q.close()
	return q.forEachPredictedChunk(ctx, func(c file.Chunk, ans oipclient.PredictionResponse) error {
		for i := range int(c.Rows.NumRows()) {
			p := Prediction{Row: c.First + int64(i), Version: ans.Version, Cut: ans.Cut, Prediction: predictionAsJSON(ans, i), Text: formatPrediction(ans, i), Named: namedOutputs(ans, q.named, i)}
			if slices.ContainsFunc(p.Named, func(n NamedOutputValue) bool { return n.Elements != nil }) {
				p.Request = q.describeRequest(c, i)
			}
			if err := each(p); err != nil {
				return err
			}
		}
		return nil
	})
}

// forEachPredictedChunk reads the input, and calls each with each chunk of rows and its predictions.
func (q *modelSession) forEachPredictedChunk(ctx context.Context, each func(file.Chunk, oipclient.PredictionResponse) error) error {
	q.predicted = each
	noted := false
	p := pastEvents{modelSession: q}
	p.send = func(c file.Chunk, then arrow.RecordBatch) error {
		ans, err := q.predictChunk(ctx, c, then)
		if err != nil {
			return err
		}
		if ans.BeyondData > 0 && !noted {
			noted = true
			q.Console.Notef("rows without a time get the current time, %.0f days after the newest event, so their aggregates count few rows or none; give them a time", ans.BeyondData.Hours()/24)
		}
		return each(c, ans)
	}
	if err := q.forEachInputChunk(ctx, func(c file.Chunk) error { return p.add(ctx, c) }); err != nil {
		return err
	}
	return p.flush(ctx)
}

// openSessionAndInput connects to the model and opens the input. It returns the context for requests. The caller closes the session.
func openSessionAndInput(ctx context.Context, o *Options) (context.Context, *modelSession, error) {
	if len(o.Rows) > 0 && o.Path != "" {
		return ctx, nil, tidemill.Invalid("--row and --file cannot be combined", "give one or the other")
	}
	if o.Labels != "" && !o.Replay {
		return ctx, nil, tidemill.Invalid("--labels needs --replay", "add it: only a replay computes windows over the label")
	}
	named, err := predict.QuantileOutputNames(o.Quantiles)
	if err != nil {
		return ctx, nil, err
	}
	if o.Stale {
		named = append(named, predict.StaleOutput)
	}
	ctx, q, err := newModelSession(ctx, o)
	if err != nil {
		return ctx, nil, err
	}
	q.named = named
	if err := q.openInput(); err != nil {
		q.close()
		return ctx, nil, err
	}
	q.pins = o.Replay || len(o.Join) > 0 || o.Path != "" && o.Path != "-"
	return ctx, q, nil
}

// fillingNulls returns the context for requests whose null aggregates and joined columns the replica computes. It does not if this
// program has computed them.
func (q *modelSession) fillingNulls(ctx context.Context) context.Context {
	if q.Replay || len(q.Join) > 0 {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, tensor.FillNullsHeader, "true")
}

// forEachInputChunk reads the input, and calls send with each chunk of rows.
func (q *modelSession) forEachInputChunk(ctx context.Context, send func(file.Chunk) error) error {
	if err := q.loadColumnTypes(ctx); err != nil {
		return err
	}
	if err := q.refuseOmittedInputs(); err != nil {
		return err
	}
	each := func(c file.Chunk) error {
		if err := q.refuseUnknownFilters(c.Rows.Schema()); err != nil {
			return err
		}
		return send(c)
	}
	if q.Replay {
		return q.replayInputThroughWindows(ctx, each)
	}
	rows, err := q.openRequests(ctx)
	if err != nil {
		return err
	}
	if q.readsJSON {
		rows = q.withOmittedMembers(ctx, rows)
	}
	q.noteIndependentRequests(rows.Schema)
	if len(q.Join) > 0 {
		_, r, disconnect, err := q.openReplay(ctx, false)
		if err != nil {
			return err
		}
		defer disconnect()
		defer func() { q.Console.NoteAll(r.Lines()) }()
		if rows, err = q.joinRequests(ctx, &r, rows); err != nil {
			return err
		}
	}
	return rows.Scan(ctx, numberRows(each))
}

// noteIndependentRequests prints a note on how the rows of a file are treated without --replay.
func (q *modelSession) noteIndependentRequests(schema *arrow.Schema) {
	con, about := q.Console, &q.signature
	lacksTime := about.Time != "" && !schema.HasField(about.Time)
	if q.name == "--row" || lacksTime && about.HasCatalogue() { // a list of users holds no events
		return
	}
	if windows := about.ServerComputedAggregates(schema); len(windows) > 0 && !about.HasHorizon() && !q.explains && q.file == nil {
		con.Notef("the rows are sent as independent requests, so they do not count in each other's windows (%s); add --replay to count them", display.TruncateWithEllipsis(strings.Join(windows, ", "), 80))
	} else if slices.Contains(q.named, task.AlertOutput) && !q.explains {
		con.Notef("the rows are sent as independent requests to a version that may have counted them; add --replay to score each row after the rows before it, and to find bursts")
	}
	if lacksTime {
		con.Notef("%s has no column %s, so its rows get the current time", q.name, about.Time)
	}
}

// predictionAsJSON returns the prediction of row i as a JSON value.
func predictionAsJSON(ans oipclient.PredictionResponse, i int) any {
	if ans.Wide != nil {
		return ans.Wide[i]
	}
	if ans.Outputs == 1 {
		return ans.Predictions[i]
	}
	return ans.Predictions[i*ans.Outputs : (i+1)*ans.Outputs]
}

// formatPrediction formats the prediction of row i as text.
func formatPrediction(ans oipclient.PredictionResponse, i int) string {
	if ans.Wide != nil {
		return numtext.Rounded(ans.Wide[i], 15)
	}
	var words []string
	for _, x := range ans.Predictions[i*ans.Outputs : (i+1)*ans.Outputs] {
		words = append(words, numtext.Short(x))
	}
	return strings.Join(words, " ")
}
