// Package oipclient is a client of the Open Inference Protocol. The demo, `tidemill predict` and
// tests use it to request predictions.
package oipclient

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/serving/servingpb"
)

// A Client sends requests to one endpoint. It is safe for concurrent use.
type Client struct {
	conn grpc.ClientConnInterface
	rpc  servingpb.GRPCInferenceServiceClient
}

// New returns a client over conn; the caller closes conn.
func New(conn grpc.ClientConnInterface) *Client {
	return &Client{conn, servingpb.NewGRPCInferenceServiceClient(conn)}
}

// Columns returns the names of a model's input columns, in the model's order.
func (c *Client) Columns(ctx context.Context, model string) ([]string, error) {
	m, err := c.rpc.ModelMetadata(ctx, &servingpb.ModelMetadataRequest{Name: model})
	if err != nil {
		return nil, err
	}
	var names []string
	for _, in := range m.Inputs {
		names = append(names, in.Name)
	}
	return names, nil
}

// An Input is a column of a model, with the datatype of its tensor.
type Input struct {
	Name, Datatype    string
	List              bool   // true if the column holds a list of values in each row
	TimeUnit, LogUnit string // see serving.Field
	Joined            bool   // true if the replica looks the column up in a table
}

// Inputs returns the required input columns of a model version. Version "" means the champion.
func (c *Client) Inputs(ctx context.Context, model, version string) ([]Input, error) {
	d, err := c.Describe(ctx, model, version)
	return d.Wants, err
}

// A ModelMetadata lists the inputs and the optional outputs of a model version.
type ModelMetadata struct {
	Wants []Input // columns that a request must contain
	Fills []Input // optional columns, which the replica fills in if a request lacks them
	Makes []Input // computed columns that the replica can return; see Explain
	// Version and MaxRows are set only if the request asked the replica to hold the version in memory. Version 0
	// is the constant baseline.
	Version int64
	MaxRows int
	// Time names the optional input column that holds the event time. It is "" if there is no such column.
	Time string
	// Watermark is the event time up to which the version was trained, in Unix milliseconds; 0 if it is unknown.
	Watermark int64
	// Further names the outputs that the version gives besides its prediction, if a request names none.
	Further []string
	// LabelUnit is the unit in which the label was read from a log, or "".
	LabelUnit string
}

// HasHorizon reports whether the version's task has task.Horizon.
func (d *ModelMetadata) HasHorizon() bool {
	return slices.ContainsFunc(d.Fills, func(in Input) bool { return strings.HasSuffix(in.Name, task.StaleStepsSuffix) })
}

// HasCatalogue reports whether the version's task has task.Catalogue.
func (d *ModelMetadata) HasCatalogue() bool {
	return slices.ContainsFunc(d.Fills, func(in Input) bool { return in.Name == task.TopInput })
}

// Describe returns the ModelMetadata of a model version. Version "" means the champion.
func (c *Client) Describe(ctx context.Context, model, version string) (ModelMetadata, error) {
	m, err := c.rpc.ModelMetadata(ctx, &servingpb.ModelMetadataRequest{Name: model, Version: version})
	if err != nil {
		return ModelMetadata{}, err
	}
	of := func(all []*servingpb.ModelMetadataResponse_TensorMetadata) []Input {
		var in []Input
		for _, t := range all {
			in = append(in, Input{
				Name: t.Name, Datatype: t.Datatype, List: len(t.Shape) == 2, Joined: t.Parameters["joined"] != nil,
				TimeUnit: t.Parameters["unit"].GetStringParam(), LogUnit: t.Parameters["log_unit"].GetStringParam(),
			})
		}
		return in
	}
	d := ModelMetadata{of(m.Inputs), of(m.OptionalInputs), of(m.OptionalOutputs), m.Parameters["version"].GetInt64Param(), int(m.Parameters["max_rows"].GetInt64Param()), "", m.Parameters["watermark_ms"].GetInt64Param(), nil, ""}
	if len(m.Outputs) > 0 {
		d.LabelUnit = of(m.Outputs)[0].LogUnit
	}
	for _, out := range m.Outputs[min(1, len(m.Outputs)):] {
		d.Further = append(d.Further, out.Name)
	}
	d.Wants = slices.DeleteFunc(d.Wants, func(i Input) bool { // the event-time column is listed as both required and optional
		both := slices.ContainsFunc(d.Fills, func(o Input) bool { return o.Name == i.Name })
		if both {
			d.Time = i.Name
		}
		return both
	})
	return d, nil
}

// NewestLoadedVersion returns the highest number among the versions of a model that the replica has loaded, or 0.
func (c *Client) NewestLoadedVersion(ctx context.Context, model string) (newest int64, err error) {
	m, err := c.rpc.ModelMetadata(ctx, &servingpb.ModelMetadataRequest{Name: model})
	for _, text := range m.GetVersions() {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			newest = max(newest, n)
		}
	}
	return newest, err
}

// A PredictionResponse holds predictions and the version that made them.
type PredictionResponse struct {
	Version int64
	// Cut holds the offset in each partition up to which live updates have trained the version. It is "" if the version
	// has no live updates.
	Cut         string
	Predictions []float32 // predictions in row-major order, [rows × Outputs]
	Outputs     int
	// Wide holds the predictions as float64 if the model's label has an offset, because float32 then has too few
	// digits. Otherwise it is nil.
	Wide []float64
	// Named holds the named outputs that were requested, in their order. They need not be released.
	Named []arrow.Array
	// BeyondData is the time since the newest event, if the rows have no time and the present lies far beyond the data. Otherwise it is 0.
	BeyondData time.Duration
}

// Predict requests predictions for rows, sending only the given columns. Version "" means the champion. named lists
// further outputs, such as quantiles; see package predict.
func (c *Client) Predict(ctx context.Context, model, version string, columns []string, rows arrow.RecordBatch, named ...string) (PredictionResponse, error) {
	if len(named) > 0 {
		e, err := c.Explain(ctx, model, version, columns, rows, named, 0)
		if err != nil {
			return PredictionResponse{}, err
		}
		for k, col := range e.Made.Columns() {
			if task.IsOutput(named[k]) { // a recommendation may be empty, whereas a graph's vector is missing
				col = tensor.WithEmptyListsForNulls(col)
			}
			e.Named = append(e.Named, col)
		}
		return e.PredictionResponse, nil
	}

	req, err := newInferRequest(model, version, columns, rows)
	if err != nil {
		return PredictionResponse{}, err
	}
	resp, err := c.rpc.ModelInfer(ctx, req)
	if err != nil {
		return PredictionResponse{}, err
	}
	return decodePredictionResponse(resp)
}

// ExplainedPredictions is an PredictionResponse together with the computed columns and contributions that were requested.
type ExplainedPredictions struct {
	PredictionResponse
	Made arrow.RecordBatch // the requested computed columns; the caller releases the batch
	// MemoryThrough is the append time of the newest row in the windowed aggregates. It is zero if the model has none
	// or they have no row yet.
	MemoryThrough time.Time
	Stale         bool                 // true if the windowed aggregates are no longer being updated, or the version is old
	Contributions *Contributions       // contributions of the columns; nil unless requested
	Words         [][]WordContribution // contributions of words, indexed by row; nil unless requested
}

const prediction = "prediction"

// Explain is like Predict, but also requests computed columns and contributions. The argument made names the computed
// columns, which must be in ModelMetadata.Makes, and detail selects the contributions. A request for contributions may
// have at most 64 rows.
func (c *Client) Explain(ctx context.Context, model, version string, columns []string, rows arrow.RecordBatch, made []string, detail ContributionDetailLevel) (*ExplainedPredictions, error) {
	req, err := newInferRequest(model, version, columns, rows)
	if err != nil {
		return nil, err
	}
	asked := append([]string{prediction}, made...)
	asked = append(asked, []string{Contributing, wordsOutput}[:detail]...)
	for _, name := range asked {
		req.Outputs = append(req.Outputs, &servingpb.ModelInferRequest_InferRequestedOutputTensor{Name: name})
	}
	resp, err := c.rpc.ModelInfer(ctx, req)
	if err != nil {
		return nil, err
	}
	outputs, raw := resp.Outputs, resp.RawOutputContents
	if len(outputs) != len(req.Outputs) || len(raw) != len(outputs) {
		return nil, fmt.Errorf("the answer has %d outputs: %w", len(outputs), tidemill.ErrCorrupt)
	}
	resp.Outputs, resp.RawOutputContents = outputs[:1], raw[:1]
	e := &ExplainedPredictions{Stale: resp.Parameters["stale"].GetBoolParam()}
	if e.PredictionResponse, err = decodePredictionResponse(resp); err != nil {
		return nil, err
	}
	if ms := resp.Parameters["memory_through_ms"].GetInt64Param(); ms > 0 {
		e.MemoryThrough = time.UnixMilli(ms)
	}
	var fields []arrow.Field
	var cols []arrow.Array
	defer func() {
		for _, col := range cols {
			col.Release()
		}
	}()
	if detail >= OfWords {
		last := len(outputs) - 1
		if e.Words, err = decodeWordContributions(raw[last], int(rows.NumRows())); err != nil {
			return nil, err
		}
		outputs = outputs[:last]
	}
	if detail >= OfColumns {
		last := len(outputs) - 1
		parameter := func(name string) string { return outputs[last].Parameters[name].GetStringParam() }
		if e.Contributions, err = decodeContributions(parameter, raw[last], int(rows.NumRows()), e.Outputs); err != nil {
			return nil, err
		}
		outputs = outputs[:last]
	}
	for i, o := range outputs[1:] {
		col, err := decodeComputedColumn(o, raw[i+1], int(rows.NumRows()))
		if err != nil {
			return nil, fmt.Errorf("column %q: %w", o.Name, err)
		}
		fields, cols = append(fields, arrow.Field{Name: o.Name, Type: col.DataType(), Nullable: true}), append(cols, col)
	}
	e.Made = array.NewRecordBatch(arrow.NewSchema(fields, nil), cols, rows.NumRows())
	return e, nil
}

// decodeComputedColumn decodes a computed column of n rows from a response. An output with two dimensions is a history column, a
// padded list per row.
func decodeComputedColumn(o *servingpb.ModelInferResponse_InferOutputTensor, raw []byte, n int) (arrow.Array, error) {
	nulls := o.Parameters[servingpb.ParamNulls].GetStringParam()
	if len(o.Shape) != 2 {
		return tensor.Decode(o.Datatype, raw, nulls, n)
	}
	if o.Shape[1] < 0 || o.Shape[1] > int64(len(raw)) {
		return nil, fmt.Errorf("shape %v for %d bytes: %w", o.Shape, len(raw), tidemill.ErrCorrupt)
	}
	elements, err := tensor.Decode(o.Datatype, raw, nulls, n*int(o.Shape[1]))
	if err != nil {
		return nil, err
	}
	defer elements.Release()
	return tensor.UnflattenPaddedLists(elements, n)
}

// PreparedRequest is a request that is already encoded, so that sending it is cheap.
type PreparedRequest struct{ message rpc.EncodedMessage }

// PrepareRequest encodes the request that Predict would send.
func PrepareRequest(model, version string, columns []string, rows arrow.RecordBatch) (*PreparedRequest, error) {
	req, err := newInferRequest(model, version, columns, rows)
	if err != nil {
		return nil, err
	}
	message, err := proto.Marshal(req)
	return &PreparedRequest{message}, err
}

// SendPrepared sends a prepared request, over a connection that rpc.Dial made.
func (c *Client) SendPrepared(ctx context.Context, p *PreparedRequest) (PredictionResponse, error) {
	resp := new(servingpb.ModelInferResponse)
	if err := c.conn.Invoke(ctx, servingpb.GRPCInferenceService_ModelInfer_FullMethodName, p.message, resp); err != nil {
		return PredictionResponse{}, err
	}
	return decodePredictionResponse(resp)
}

func newInferRequest(model, version string, columns []string, rows arrow.RecordBatch) (*servingpb.ModelInferRequest, error) {
	req := &servingpb.ModelInferRequest{ModelName: model, ModelVersion: version}
	for _, name := range columns {
		at := rows.Schema().FieldIndices(name)
		if len(at) == 0 {
			return nil, tidemill.Invalid("the rows have no column %q", "the model needs it", name)
		}
		col, shape := rows.Column(at[0]), []int64{rows.NumRows()}
		var err error
		lengths := ""
		if l, ok := col.(array.ListLike); ok {
			var width int64
			if col, width, lengths, err = flattenLists(l); err == nil {
				defer col.Release()
				shape = append(shape, width)
			}
		}
		var datatype string
		var raw []byte
		if err == nil {
			datatype, raw, err = tensor.EncodeColumnWithField(rows.Schema().Field(at[0]), col)
		}
		if err != nil {
			return nil, fmt.Errorf("column %q: %w", name, err)
		}
		input := &servingpb.ModelInferRequest_InferInputTensor{Name: name, Datatype: datatype, Shape: shape}
		for parameter, value := range map[string]string{servingpb.ParamNulls: tensor.FormatNullPositions(col), servingpb.ParamLengths: lengths} {
			if value == "" {
				continue
			}
			if input.Parameters == nil {
				input.Parameters = map[string]*servingpb.InferParameter{}
			}
			input.Parameters[parameter] = &servingpb.InferParameter{ParameterChoice: &servingpb.InferParameter_StringParam{StringParam: value}}
		}
		req.Inputs = append(req.Inputs, input)
		req.RawInputContents = append(req.RawInputContents, raw)
	}
	return req, nil
}

// Less returns the predictions with offset subtracted. offset is the constant by which the model's label is shifted, so
// the results are the values that the model itself computed.
func (a PredictionResponse) Less(offset float64) []float32 {
	if a.Wide == nil {
		return a.Predictions
	}
	out := make([]float32, len(a.Wide))
	for i, x := range a.Wide {
		out[i] = float32(x - offset)
	}
	return out
}

// decodePredictionResponse decodes the predictions of an inference response, which are its first output.
func decodePredictionResponse(resp *servingpb.ModelInferResponse) (PredictionResponse, error) {
	if len(resp.Outputs) == 0 || len(resp.RawOutputContents) != len(resp.Outputs) || len(resp.RawOutputContents[0])%4 != 0 {
		return PredictionResponse{}, fmt.Errorf("the answer has %d outputs: %w", len(resp.Outputs), tidemill.ErrCorrupt)
	}
	v, err := strconv.ParseInt(resp.ModelVersion, 10, 64)
	if err != nil {
		return PredictionResponse{}, fmt.Errorf("the answer names version %q: %w", resp.ModelVersion, tidemill.ErrCorrupt)
	}
	a := PredictionResponse{Version: v, Cut: resp.Parameters["cut"].GetStringParam(), Outputs: 1}
	a.BeyondData = time.Duration(resp.Parameters["beyond_data_ms"].GetInt64Param()) * time.Millisecond
	if s := resp.Outputs[0].Shape; len(s) == 2 {
		a.Outputs = int(s[1])
	}
	raw := resp.RawOutputContents[0]
	if resp.Outputs[0].Datatype == "FP64" {
		for ; len(raw) >= 8; raw = raw[8:] {
			a.Wide = append(a.Wide, math.Float64frombits(binary.LittleEndian.Uint64(raw)))
		}
		a.Predictions = a.Less(0)
		return a, nil
	}
	a.Predictions = make([]float32, len(raw)/4)
	for i := range a.Predictions {
		a.Predictions[i] = math.Float32frombits(binary.LittleEndian.Uint32(raw[4*i:]))
	}
	return a, nil
}

// flattenLists returns the values of all lists in order, and the greatest length. lengths is the value of servingpb.ParamLengths, or "" if all
// lists are present and equally long. The caller releases the values.
func flattenLists(l array.ListLike) (values arrow.Array, width int64, lengths string, err error) {
	parts, each := []arrow.Array{array.NewSlice(l.ListValues(), 0, 0)}, make([]string, l.Len())
	for i := range each {
		each[i] = "-1"
		if l.IsValid(i) {
			lo, hi := l.ValueOffsets(i)
			parts, each[i], width = append(parts, array.NewSlice(l.ListValues(), lo, hi)), strconv.FormatInt(hi-lo, 10), max(width, hi-lo)
		}
	}
	values, err = array.Concatenate(parts, memory.DefaultAllocator)
	for _, p := range parts {
		p.Release()
	}
	if err == nil && (l.NullN() > 0 || int64(values.Len()) != width*int64(l.Len())) {
		lengths = strings.Join(each, ",")
	}
	return values, width, lengths, err
}
