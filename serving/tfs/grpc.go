package tfs

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/serving"
	pb "github.com/tidemill/tidemill/serving/tfs/tfspb"
)

// adapter adapts a serving.Server to the protocol.
type adapter struct{ s *serving.Server }

// New returns the protocol for a server.
func New(s *serving.Server) serving.Protocol {
	e := &adapter{s}
	p := serving.Protocol{Routes: e.routes(), Methods: serving.Methods(&pb.PredictionService_ServiceDesc, serving.Predict)}
	p.Methods["/tensorflow.serving.PredictionService/GetModelMetadata"] = serving.Consult
	maps.Copy(p.Methods, serving.Methods(&pb.ModelService_ServiceDesc, serving.Describe))
	p.Register = func(g *grpc.Server) {
		g.RegisterService(rpc.MemoryMeteredService(&pb.PredictionService_ServiceDesc), &predictionService{s: s})
		g.RegisterService(rpc.MemoryMeteredService(&pb.ModelService_ServiceDesc), &modelService{s: s})
	}
	return p
}

type predictionService struct {
	pb.UnimplementedPredictionServiceServer
	s *serving.Server
}

type modelService struct {
	pb.UnimplementedModelServiceServer
	s *serving.Server
}

// requestedVersion returns the model and version that a request names.
func requestedVersion(m *pb.ModelSpec) (model, version string, err error) {
	switch v := m.GetVersionChoice().(type) {
	case *pb.ModelSpec_Version:
		version = strconv.FormatInt(v.Version.GetValue(), 10)
	case *pb.ModelSpec_VersionLabel:
		version, err = versionNameForLabel(v.VersionLabel)
	}
	return m.GetName(), version, err
}

// responseModelSpec returns the ModelSpec that identifies the answering version in a response.
func responseModelSpec(model string, version int64) *pb.ModelSpec {
	return &pb.ModelSpec{Name: model, VersionChoice: &pb.ModelSpec_Version{Version: wrapperspb.Int64(version)}, SignatureName: signature}
}

// runPrediction looks up the requested version, builds the inputs with the given callback, and predicts. The callback's second
// argument is a function to which it reports the memory that the inputs need in addition to the message.
func (p *predictionService) runPrediction(ctx context.Context, m *pb.ModelSpec, method string, filter []string, make func(*serving.Description, func(int64) error) ([]serving.Input, error)) (d *serving.Description, a *serving.Answer, err error) {
	made, start := false, time.Now() // the flag is set once Server.Call runs; from then on, Server.Call counts the request in the metrics
	defer func() {
		if err != nil && !made {
			p.s.Refused(ctx, m.GetName(), protocolGRPC, start, err)
		}
	}()
	allOutputs := method == "predict" && len(filter) == 0
	model, version, err := requestedVersion(m)
	if err != nil {
		return nil, nil, err
	}
	if err := checkSignature(m.GetSignatureName()); err != nil {
		return nil, nil, err
	}
	if d, err = p.s.Consult(ctx, model, version); err != nil {
		return nil, nil, err
	}
	if err := checkMethodFitsModel(d, method); err != nil {
		return nil, nil, err
	}
	outputs, err := namedOutputs(d, filter)
	if err != nil {
		return nil, nil, err
	}
	grown := p.s.Growth()
	defer grown.Release()
	inputs, err := make(d, grown.Add)
	if err != nil {
		return nil, nil, err
	}
	made = true
	a, err = p.s.Call(ctx, &serving.Call{Protocol: protocolGRPC, Model: model, Version: version, Inputs: inputs, Made: outputs, OnlyMade: len(filter) > 0 && len(filter) == len(outputs), AllOutputs: allOutputs})
	if err == nil {
		a.SetHeaders(func(name, value string) { _ = grpc.SetHeader(ctx, metadata.Pairs(name, value)) }) // this fails only if the call has ended
	}
	return d, a, err
}

func (p *predictionService) Predict(ctx context.Context, in *pb.PredictRequest) (*pb.PredictResponse, error) {
	d, a, err := p.runPrediction(ctx, in.GetModelSpec(), "predict", in.GetOutputFilter(), func(d *serving.Description, grow func(int64) error) ([]serving.Input, error) {
		if len(in.GetInputs()) > maxNames {
			return nil, errTooManyColumns()
		}
		inputs, takes := make([]serving.Input, 0, len(in.GetInputs())), d.Takes()
		for name, t := range in.GetInputs() {
			if name = d.Column(name); !slices.ContainsFunc(takes, func(f serving.Field) bool { return f.Name == name }) {
				inputs = append(inputs, unreadInput(d, name, t, grow))
				continue
			}
			if dims := t.GetTensorShape().GetDim(); len(dims) > 0 && dims[0].GetSize() > int64(d.MaxRows) {
				return nil, errTooManyRows(d.MaxRows)
			}
			x, err := readTensorValues(t).toInputColumn(name, grow)
			if err != nil {
				return nil, err
			}
			inputs = append(inputs, x)
		}
		return inputs, nil
	})
	if err != nil {
		return nil, err
	}
	out := &pb.TensorProto{Dtype: pb.DataType_DT_FLOAT, FloatVal: a.Values, TensorShape: &pb.TensorShapeProto{Dim: []*pb.TensorShapeProto_Dim{{Size: int64(a.Rows)}}}}
	if a.Offset != 0 {
		out.Dtype, out.FloatVal, out.DoubleVal = pb.DataType_DT_DOUBLE, nil, a.Wide()
	}
	if a.Outputs > 1 {
		out.TensorShape.Dim = append(out.TensorShape.Dim, &pb.TensorShapeProto_Dim{Size: int64(a.Outputs)})
	}
	outputs := map[string]*pb.TensorProto{d.Output.Name: out}
	for _, m := range a.Made {
		if outputs[m.Name], err = outputTensor(&m, a.Rows); err != nil {
			return nil, err
		}
	}
	return &pb.PredictResponse{Outputs: outputs, ModelSpec: responseModelSpec(d.Model, a.Version)}, nil
}

// unreadInput returns the input for a tensor that the version does not read. Package serving ignores it, or suggests the intended
// column. The input has values only for the request log, and only if they can be read.
func unreadInput(d *serving.Description, name string, t *pb.TensorProto, grow func(int64) error) serving.Input {
	if d.Logged {
		if in, err := readTensorValues(t).toInputColumn(name, grow); err == nil {
			return in
		}
	}
	return serving.Input{Name: name}
}

// readTensorValues reads the elements of a tensor. It keeps the message's slices.
func readTensorValues(t *pb.TensorProto) *tensorValues {
	v := &tensorValues{number: int32(t.GetDtype()), raw: t.GetTensorContent(), text: t.GetStringVal()}
	for _, d := range t.GetTensorShape().GetDim() {
		v.shape = append(v.shape, d.GetSize())
	}
	switch t.GetDtype() {
	case pb.DataType_DT_FLOAT:
		v.bits = convertElements(t.GetFloatVal(), float32Bits)
	case pb.DataType_DT_DOUBLE:
		v.bits = convertElements(t.GetDoubleVal(), float64Bits)
	case pb.DataType_DT_INT64:
		v.bits = convertElements(t.GetInt64Val(), int64Bits)
	case pb.DataType_DT_BOOL:
		v.bits = convertElements(t.GetBoolVal(), boolBits)
	case pb.DataType_DT_UINT32:
		v.bits = convertElements(t.GetUint32Val(), func(x uint32) uint64 { return uint64(x) })
	case pb.DataType_DT_UINT64:
		v.bits = t.GetUint64Val()
	case pb.DataType_DT_HALF, pb.DataType_DT_BFLOAT16:
		v.bits, v.wide = narrowInt32s(t.GetHalfVal(), 0, math.MaxUint16)
	case pb.DataType_DT_INT8:
		v.bits, v.wide = narrowInt32s(t.GetIntVal(), math.MinInt8, math.MaxInt8)
	case pb.DataType_DT_INT16:
		v.bits, v.wide = narrowInt32s(t.GetIntVal(), math.MinInt16, math.MaxInt16)
	case pb.DataType_DT_UINT8:
		v.bits, v.wide = narrowInt32s(t.GetIntVal(), 0, math.MaxUint8)
	case pb.DataType_DT_UINT16:
		v.bits, v.wide = narrowInt32s(t.GetIntVal(), 0, math.MaxUint16)
	case pb.DataType_DT_INT32:
		v.bits = convertElements(t.GetIntVal(), int32Bits)
	}
	return v
}

func (p *predictionService) Classify(ctx context.Context, in *pb.ClassificationRequest) (*pb.ClassificationResponse, error) {
	d, a, err := p.runPrediction(ctx, in.GetModelSpec(), "classify", nil, exampleInputBuilder(in.GetInput()))
	if err != nil {
		return nil, err
	}
	return &pb.ClassificationResponse{Result: classificationResult(d, a), ModelSpec: responseModelSpec(d.Model, a.Version)}, nil
}

func classificationResult(d *serving.Description, a *serving.Answer) *pb.ClassificationResult {
	r := &pb.ClassificationResult{}
	for i := range a.Rows {
		row := &pb.Classifications{}
		for k, score := range classScores(a, i) {
			row.Classes = append(row.Classes, &pb.Class{Label: d.Classes[k], Score: score})
		}
		r.Classifications = append(r.Classifications, row)
	}
	return r
}

func (p *predictionService) Regress(ctx context.Context, in *pb.RegressionRequest) (*pb.RegressionResponse, error) {
	d, a, err := p.runPrediction(ctx, in.GetModelSpec(), "regress", nil, exampleInputBuilder(in.GetInput()))
	if err != nil {
		return nil, err
	}
	return &pb.RegressionResponse{Result: regressionResult(a), ModelSpec: responseModelSpec(d.Model, a.Version)}, nil
}

func regressionResult(a *serving.Answer) *pb.RegressionResult {
	r := &pb.RegressionResult{}
	for _, x := range a.Values {
		r.Regressions = append(r.Regressions, &pb.Regression{Value: float32(a.Offset + float64(x))}) // the message has no float64 field
	}
	return r
}

// maxTasks limits the tasks of one request. A task takes only a few bytes to send, but predicts every example.
const maxTasks = 16

// MultiInference classifies and regresses the same examples.
func (p *predictionService) MultiInference(ctx context.Context, in *pb.MultiInferenceRequest) (*pb.MultiInferenceResponse, error) {
	if n := len(in.GetTasks()); n > maxTasks {
		return nil, tidemill.Invalid("the request has %d tasks", "send at most "+strconv.Itoa(maxTasks)+", each once", n)
	}
	resp := &pb.MultiInferenceResponse{}
	for _, task := range in.GetTasks() {
		switch task.GetMethodName() {
		case "tensorflow/serving/classify":
			r, err := p.Classify(ctx, &pb.ClassificationRequest{ModelSpec: task.GetModelSpec(), Input: in.GetInput()})
			if err != nil {
				return nil, err
			}
			resp.Results = append(resp.Results, &pb.InferenceResult{ModelSpec: r.GetModelSpec(), Result: &pb.InferenceResult_ClassificationResult{ClassificationResult: r.GetResult()}})
		case "tensorflow/serving/regress":
			r, err := p.Regress(ctx, &pb.RegressionRequest{ModelSpec: task.GetModelSpec(), Input: in.GetInput()})
			if err != nil {
				return nil, err
			}
			resp.Results = append(resp.Results, &pb.InferenceResult{ModelSpec: r.GetModelSpec(), Result: &pb.InferenceResult_RegressionResult{RegressionResult: r.GetResult()}})
		default:
			return nil, tidemill.Invalid("method %s", "tensorflow/serving/classify or tensorflow/serving/regress", strconv.Quote(truncateForError(task.GetMethodName())))
		}
	}
	return resp, nil
}

// exampleInputBuilder returns a function that converts the features of examples to input columns. A feature that an example lacks
// is a missing value.
func exampleInputBuilder(in *pb.Input) func(*serving.Description, func(int64) error) ([]serving.Input, error) {
	return func(d *serving.Description, grow func(int64) error) ([]serving.Input, error) {
		list := in.GetExampleList().GetExamples()
		var shared map[string]*pb.Feature
		if with := in.GetExampleListWithContext(); with != nil {
			list, shared = with.GetExamples(), with.GetContext().GetFeatures().GetFeature()
		}
		if len(list) == 0 {
			return nil, tidemill.Invalid("the request has no examples", "")
		}
		if len(list) > d.MaxRows {
			return nil, errTooManyRows(d.MaxRows)
		}
		rows := make([]map[string]any, len(list))
		for i, e := range list {
			var err error
			if rows[i], err = exampleFeaturesToMap(e.GetFeatures().GetFeature()); err != nil {
				return nil, fmt.Errorf("example %d, %w", i, err)
			}
		}
		context, err := exampleFeaturesToMap(shared)
		if err != nil {
			return nil, fmt.Errorf("the context, %w", err)
		}
		return inputsFromExamples(d, rows, context, grow)
	}
}

func exampleFeaturesToMap(features map[string]*pb.Feature) (map[string]any, error) {
	all := make(map[string]any, len(features))
	for name, f := range features {
		v, err := exampleFeatureValues(f)
		if err != nil {
			return nil, fmt.Errorf("feature %s: %w", strconv.Quote(truncateForError(name)), err)
		}
		all[name] = v
	}
	return all, nil
}

// exampleFeatureValues returns the values of a feature as []string, []float64 or []int64, or nil if it has none.
func exampleFeatureValues(f *pb.Feature) (any, error) {
	switch k := f.GetKind().(type) {
	case *pb.Feature_BytesList:
		all := make([]string, len(k.BytesList.GetValue()))
		for i, b := range k.BytesList.GetValue() {
			all[i] = string(b)
		}
		return all, nil
	case *pb.Feature_FloatList:
		all := make([]float64, len(k.FloatList.GetValue()))
		for i, x := range k.FloatList.GetValue() {
			if all[i] = float64(x); math.IsNaN(all[i]) || math.IsInf(all[i], 0) {
				return nil, tidemill.Invalid("%v is not a finite number", "leave the feature out where it is missing", x)
			}
		}
		return all, nil
	case *pb.Feature_Int64List:
		return k.Int64List.GetValue(), nil
	}
	return nil, nil
}

func (p *predictionService) GetModelMetadata(ctx context.Context, in *pb.GetModelMetadataRequest) (*pb.GetModelMetadataResponse, error) {
	const field = "signature_def"
	if len(in.GetMetadataField()) == 0 {
		return nil, tidemill.Invalid("the request names no metadata_field", "ask for signature_def")
	}
	for _, name := range in.GetMetadataField() {
		if name != field {
			return nil, tidemill.Invalid("metadata_field %s", "ask for signature_def", strconv.Quote(truncateForError(name)))
		}
	}
	model, version, err := requestedVersion(in.GetModelSpec())
	if err != nil {
		return nil, err
	}
	d, err := p.s.Consult(ctx, model, version)
	if err != nil {
		return nil, err
	}
	sig := &pb.SignatureDef{Inputs: map[string]*pb.TensorInfo{}, Outputs: map[string]*pb.TensorInfo{d.Output.Name: toTensorInfo(d.Output)}, MethodName: methodPredict}
	for _, f := range d.Further {
		sig.Outputs[f.Name] = toTensorInfo(f)
	}
	for _, f := range d.Listed() {
		sig.Inputs[f.Name] = toTensorInfo(f)
	}
	packed, err := anypb.New(&pb.SignatureDefMap{SignatureDef: map[string]*pb.SignatureDef{signature: sig}})
	if err != nil {
		return nil, err
	}
	spec := responseModelSpec(d.Model, d.Version)
	spec.SignatureName = ""
	return &pb.GetModelMetadataResponse{ModelSpec: spec, Metadata: map[string]*anypb.Any{field: packed}}, nil
}

func toTensorInfo(f serving.Field) *pb.TensorInfo {
	t := &pb.TensorInfo{Name: f.Name + ":0", Dtype: pb.DataType(dtypeOf(f.Datatype).number), TensorShape: &pb.TensorShapeProto{}}
	for _, n := range f.Shape {
		t.TensorShape.Dim = append(t.TensorShape.Dim, &pb.TensorShapeProto_Dim{Size: n})
	}
	return t
}

func (m *modelService) GetModelStatus(ctx context.Context, in *pb.GetModelStatusRequest) (*pb.GetModelStatusResponse, error) {
	model, version, err := requestedVersion(in.GetModelSpec())
	if err != nil {
		return nil, err
	}
	d, err := m.s.Describe(ctx, model, version)
	if err != nil {
		return nil, err
	}
	resp := &pb.GetModelStatusResponse{}
	for _, n := range versionsForStatus(d, version) {
		resp.ModelVersionStatus = append(resp.ModelVersionStatus, &pb.ModelVersionStatus{Version: n, State: pb.ModelVersionStatus_AVAILABLE, Status: &pb.StatusProto{}})
	}
	return resp, nil
}

// outputTensor converts a named output. TensorFlow has no nulls, so a missing element, such as the padding of a short list, becomes NaN, 0
// or empty text.
func outputTensor(m *serving.Made, n int) (*pb.TensorProto, error) {
	col, err := tensor.Decode(m.Datatype, m.Raw, m.Nulls, m.Elements(n))
	if err != nil {
		return nil, err
	}
	defer col.Release()
	out := &pb.TensorProto{Dtype: pb.DataType(dtypeOf(m.Datatype).number), TensorShape: &pb.TensorShapeProto{}}
	for _, size := range m.Shape(n) {
		out.TensorShape.Dim = append(out.TensorShape.Dim, &pb.TensorShapeProto_Dim{Size: size})
	}
	switch col := col.(type) {
	case *array.Boolean:
		out.BoolVal = valuesOr(col, false)
	case *array.Int64:
		out.Int64Val = valuesOr(col, int64(0))
	case *array.Uint64:
		out.Uint64Val = valuesOr(col, uint64(0))
	case *array.Float32:
		out.FloatVal = valuesOr(col, float32(math.NaN()))
	case *array.Float64:
		out.DoubleVal = valuesOr(col, math.NaN())
	case *array.String:
		for _, text := range valuesOr(col, "") {
			out.StringVal = append(out.StringVal, []byte(text))
		}
	}
	return out, nil
}

// valuesOr returns the values of a column, with missing in place of each null.
func valuesOr[T arrow.ValueType](col arrow.TypedArray[T], missing T) []T {
	values := slices.Repeat([]T{missing}, col.Len())
	for i := range values {
		if col.IsValid(i) {
			values[i] = col.Value(i)
		}
	}
	return values
}
