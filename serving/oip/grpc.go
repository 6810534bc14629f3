package oip

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/serving"
	pb "github.com/tidemill/tidemill/serving/servingpb"
)

func registerGRPCService(g *grpc.Server, e *adapter) {
	g.RegisterService(rpc.MemoryMeteredService(serviceDesc()), &grpcService{adapter: e})
}

// serviceDesc returns the service description, with ModelInfer replaced by a handler that has a fast path for common
// requests.
func serviceDesc() *grpc.ServiceDesc {
	d := pb.GRPCInferenceService_ServiceDesc
	d.Methods = slices.Clone(d.Methods)
	for i := range d.Methods {
		if d.Methods[i].MethodName == "ModelInfer" {
			d.Methods[i].Handler = handleModelInfer
		}
	}
	return &d
}

// handleModelInfer is the handler of ModelInfer.
func handleModelInfer(srv any, ctx context.Context, dec func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
	g := srv.(*grpcService)
	in := rpc.RawIncomingMessage{As: (*pb.ModelInferRequest)(nil).ProtoReflect().Descriptor()}
	defer in.Free()
	if err := dec(&in); err != nil {
		return nil, err
	}
	q, _ := g.fastRequests.Get().(*fastRequestDecoder)
	if q == nil {
		q = new(fastRequestDecoder)
	}
	defer g.fastRequests.Put(q)
	handle := func(ctx context.Context, _ any) (any, error) { return g.inferFastPath(ctx, &q.req) }
	if !q.read(in.Data) {
		message := new(pb.ModelInferRequest)
		if err := proto.Unmarshal(in.Data, message); err != nil {
			return nil, status.Errorf(codes.Internal, "the request cannot be decoded: %v", err)
		}
		handle = func(ctx context.Context, _ any) (any, error) { return g.ModelInfer(ctx, message) }
	}
	if interceptor == nil {
		return handle(ctx, nil)
	}
	return interceptor(ctx, &in, &grpc.UnaryServerInfo{Server: srv, FullMethod: pb.GRPCInferenceService_ModelInfer_FullMethodName}, handle)
}

func (g *grpcService) inferFastPath(ctx context.Context, r *request) (any, error) {
	a, err := g.runInference(ctx, "grpc", r)
	if err != nil {
		return nil, err
	}
	if a.parameters() != nil || len(a.Made) > 0 {
		return responseToProto(a, r.call.ID, true)
	}
	return rpc.EncodedMessage(a.encodeResponse(r.call.ID)), nil
}

// accessVerbsByMethod returns the verb of each method of the service.
func accessVerbsByMethod() map[string]serving.Verb {
	const service = "/inference.GRPCInferenceService/"
	all := serving.Methods(&pb.GRPCInferenceService_ServiceDesc, serving.Describe)
	all[service+"ServerLive"], all[service+"ServerReady"] = serving.Probe, serving.Probe
	all[service+"ModelMetadata"], all[service+"ModelReady"] = serving.Consult, serving.Consult
	all[service+"ModelInfer"], all[service+"ModelStreamInfer"] = serving.Predict, serving.Predict
	return all
}

type grpcService struct {
	pb.UnimplementedGRPCInferenceServiceServer
	*adapter
	fastRequests sync.Pool // pool of *fastRequestDecoder
}

func (g *grpcService) ServerLive(context.Context, *pb.ServerLiveRequest) (*pb.ServerLiveResponse, error) {
	return &pb.ServerLiveResponse{Live: g.s.Alive()}, nil
}

func (g *grpcService) ServerReady(context.Context, *pb.ServerReadyRequest) (*pb.ServerReadyResponse, error) {
	return &pb.ServerReadyResponse{Ready: g.s.Ready()}, nil
}

func (g *grpcService) ModelReady(ctx context.Context, r *pb.ModelReadyRequest) (*pb.ModelReadyResponse, error) {
	ready, err := g.s.ModelReady(ctx, r.GetName(), r.GetVersion())
	if errors.Is(err, tidemill.ErrNotFound) {
		return &pb.ModelReadyResponse{}, nil // not an error, because clients poll this method for a model that does not exist yet
	}
	if err != nil {
		return nil, err
	}
	return &pb.ModelReadyResponse{Ready: ready}, nil
}

func (g *grpcService) ServerMetadata(context.Context, *pb.ServerMetadataRequest) (*pb.ServerMetadataResponse, error) {
	m := g.serverMetadata()
	return &pb.ServerMetadataResponse{Name: m.Name, Version: m.Version, Extensions: m.Extensions}, nil
}

func encodeTensorMetadata(all []tensorMetadata) []*pb.ModelMetadataResponse_TensorMetadata {
	out := make([]*pb.ModelMetadataResponse_TensorMetadata, len(all))
	for i, t := range all {
		out[i] = &pb.ModelMetadataResponse_TensorMetadata{Name: t.Name, Datatype: t.Datatype, Shape: t.Shape, Parameters: map[string]*pb.InferParameter{}}
		for name, v := range t.Parameters {
			out[i].Parameters[name] = &pb.InferParameter{ParameterChoice: &pb.InferParameter_StringParam{StringParam: v}}
		}
	}
	return out
}

func (g *grpcService) ModelMetadata(ctx context.Context, r *pb.ModelMetadataRequest) (*pb.ModelMetadataResponse, error) {
	m, err := g.modelMetadata(ctx, r.GetName(), r.GetVersion())
	if err != nil {
		return nil, err
	}
	resp := &pb.ModelMetadataResponse{Name: m.Name, Versions: m.Versions, Platform: m.Platform}
	for name, v := range m.Parameters {
		if resp.Parameters == nil {
			resp.Parameters = map[string]*pb.InferParameter{}
		}
		resp.Parameters[name] = &pb.InferParameter{ParameterChoice: &pb.InferParameter_Int64Param{Int64Param: v}}
	}
	resp.Inputs, resp.Outputs, resp.OptionalInputs, resp.OptionalOutputs = encodeTensorMetadata(m.Inputs), encodeTensorMetadata(m.Outputs), encodeTensorMetadata(m.Optional), encodeTensorMetadata(m.Made)
	return resp, nil
}

func (g *grpcService) ModelInfer(ctx context.Context, in *pb.ModelInferRequest) (*pb.ModelInferResponse, error) {
	start := time.Now()
	req, err := requestFromProto(in)
	if err != nil {
		g.s.Refused(ctx, in.GetModelName(), "grpc", start, err)
		return nil, err
	}
	resp, err := g.runInference(ctx, "grpc", req)
	if err != nil {
		return nil, err
	}
	return responseToProto(resp, in.GetId(), len(in.GetRawInputContents()) > 0)
}

// responseToProto converts an answer to a response message. raw is true if the request had raw contents.
func responseToProto(resp *inferResult, id string, raw bool) (*pb.ModelInferResponse, error) {
	answer := &pb.ModelInferResponse{ModelName: resp.Model, ModelVersion: strconv.FormatInt(resp.Version, 10), Id: id}
	for name, v := range resp.parameters() {
		if answer.Parameters == nil {
			answer.Parameters = map[string]*pb.InferParameter{}
		}
		p := &pb.InferParameter{ParameterChoice: &pb.InferParameter_Int64Param{Int64Param: v}}
		if isBoolParam(name) {
			p = &pb.InferParameter{ParameterChoice: &pb.InferParameter_BoolParam{BoolParam: v != 0}}
		}
		answer.Parameters[name] = p
	}
	if resp.Cut != "" {
		if answer.Parameters == nil {
			answer.Parameters = map[string]*pb.InferParameter{}
		}
		answer.Parameters[paramCut] = &pb.InferParameter{ParameterChoice: &pb.InferParameter_StringParam{StringParam: resp.Cut}}
	}
	for _, name := range resp.outputNames() {
		made := resp.extraOutput(name)
		out := &pb.ModelInferResponse_InferOutputTensor{Name: name, Datatype: resp.datatype(), Shape: resp.shape()}
		if made != nil {
			out.Datatype, out.Shape = made.Datatype, made.Shape(resp.Rows)
			if made.Nulls != "" {
				out.Parameters = map[string]*pb.InferParameter{paramNulls: {ParameterChoice: &pb.InferParameter_StringParam{StringParam: made.Nulls}}}
			}
		}
		if parameters := resp.outputParameters(made); parameters != nil {
			out.Parameters = map[string]*pb.InferParameter{}
			for _, p := range parameters {
				out.Parameters[p[0]] = &pb.InferParameter{ParameterChoice: &pb.InferParameter_StringParam{StringParam: p[1]}}
			}
		}
		answer.Outputs = append(answer.Outputs, out)
		// Use typed contents only if the request did, because the common clients read numbers only from raw contents.
		switch {
		case raw && made != nil:
			answer.RawOutputContents = append(answer.RawOutputContents, made.Raw)
		case raw:
			answer.RawOutputContents = append(answer.RawOutputContents, resp.rawPredictions())
		case made != nil:
			var err error
			if out.Contents, err = typedContents(made, resp.Rows); err != nil {
				return nil, err
			}
		case resp.labels != nil:
			out.Contents = &pb.InferTensorContents{}
			for _, l := range resp.labels {
				out.Contents.BytesContents = append(out.Contents.BytesContents, []byte(l))
			}
		case resp.Offset != 0:
			out.Contents = &pb.InferTensorContents{Fp64Contents: resp.Wide()}
		default:
			out.Contents = &pb.InferTensorContents{Fp32Contents: resp.Values}
		}
	}
	return answer, nil
}

// typedContents converts an extra output to typed contents.
func typedContents(m *serving.Made, rows int) (*pb.InferTensorContents, error) {
	col, err := tensor.Decode(m.Datatype, m.Raw, "", m.Elements(rows))
	if err != nil {
		return nil, err
	}
	defer col.Release()
	out := &pb.InferTensorContents{}
	switch col := col.(type) {
	case *array.Int64:
		out.Int64Contents = slices.Clone(col.Int64Values())
	case *array.Uint64:
		out.Uint64Contents = slices.Clone(col.Uint64Values())
	case *array.Float32:
		out.Fp32Contents = slices.Clone(col.Float32Values())
	case *array.Float64:
		out.Fp64Contents = slices.Clone(col.Float64Values())
	case *array.Boolean:
		for i := range col.Len() {
			out.BoolContents = append(out.BoolContents, col.Value(i))
		}
	case *array.String:
		for i := range col.Len() {
			out.BytesContents = append(out.BytesContents, []byte(col.Value(i)))
		}
	}
	return out, nil
}

// ModelStreamInfer answers the requests of a stream in order. A failed request does not end the stream.
func (g *grpcService) ModelStreamInfer(stream pb.GRPCInferenceService_ModelStreamInferServer) error {
	for {
		in, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		out := &pb.ModelStreamInferResponse{}
		if out.InferResponse, err = g.ModelInfer(stream.Context(), in); err != nil {
			out.ErrorMessage = status.Convert(rpc.ToStatus(err)).Message()
			out.InferResponse = &pb.ModelInferResponse{Id: in.GetId()}
		}
		if err := stream.Send(out); err != nil {
			return err
		}
	}
}

func (g *grpcService) ModelConfig(ctx context.Context, r *pb.ModelConfigRequest) (*pb.ModelConfigResponse, error) {
	c, err := g.modelConfig(ctx, r.GetName(), r.GetVersion())
	if err != nil {
		return nil, err
	}
	out := &pb.ModelConfig{Name: c.Name, Platform: c.Platform, Backend: c.Backend, MaxBatchSize: int32(c.MaxBatch)}
	for _, t := range c.Inputs {
		out.Input = append(out.Input, &pb.ModelInput{Name: t.Name, DataType: pb.DataType(pb.DataType_value[t.Type]), Dims: t.Dims, Optional: t.Optional})
	}
	for _, t := range c.Outputs {
		out.Output = append(out.Output, &pb.ModelOutput{Name: t.Name, DataType: pb.DataType(pb.DataType_value[t.Type]), Dims: t.Dims})
	}
	return &pb.ModelConfigResponse{Config: out}, nil
}

func (g *grpcService) ModelStatistics(ctx context.Context, r *pb.ModelStatisticsRequest) (*pb.ModelStatisticsResponse, error) {
	all, err := g.statistics(ctx, r.GetName(), r.GetVersion())
	if err != nil {
		return nil, err
	}
	resp := &pb.ModelStatisticsResponse{}
	for _, m := range all {
		of := func(name string) *pb.StatisticDuration {
			return &pb.StatisticDuration{Count: uint64(m.Stats[name].Count), Ns: uint64(m.Stats[name].NS)}
		}
		resp.ModelStats = append(resp.ModelStats, &pb.ModelStatistics{
			Name: m.Name, Version: m.Version, LastInference: uint64(m.Last), InferenceCount: uint64(m.Inferences), ExecutionCount: uint64(m.Executions),
			InferenceStats: &pb.InferStatistics{
				Success: of("success"), Fail: of("fail"), Queue: of("queue"),
				ComputeInput: of("compute_input"), ComputeInfer: of("compute_infer"), ComputeOutput: of("compute_output"),
			},
		})
	}
	return resp, nil
}

func (g *grpcService) RepositoryIndex(ctx context.Context, r *pb.RepositoryIndexRequest) (*pb.RepositoryIndexResponse, error) {
	resp := &pb.RepositoryIndexResponse{}
	for _, m := range g.repositoryIndex(ctx, r.GetReady()) {
		resp.Models = append(resp.Models, &pb.RepositoryIndexResponse_ModelIndex{Name: m.Name, Version: m.Version, State: m.State, Reason: m.Reason})
	}
	return resp, nil
}

func rawFloat32(v []float32) []byte {
	b := make([]byte, 0, 4*len(v))
	for _, x := range v {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(x))
	}
	return b
}

// requestFromProto converts a request message. The result shares the message's slices.
func requestFromProto(in *pb.ModelInferRequest) (*request, error) {
	r := &request{call: serving.Call{Model: in.GetModelName(), Version: in.GetModelVersion(), ID: in.GetId()}}
	for name, p := range in.GetParameters() {
		if err := r.applyParameter(name, parameterFromProto(p)); err != nil {
			return nil, err
		}
	}
	for _, o := range in.GetOutputs() {
		r.outputs = append(r.outputs, o.GetName())
		for name, p := range o.GetParameters() {
			if err := r.applyOutputParameter(name, parameterFromProto(p)); err != nil {
				return nil, err
			}
		}
	}
	raw := in.GetRawInputContents()
	if len(raw) > 0 && len(raw) != len(in.GetInputs()) {
		return nil, tidemill.Invalid("%d raw_input_contents for %d inputs", "send one for each input", len(raw), len(in.GetInputs()))
	}
	r.call.Inputs = make([]serving.Input, 0, min(len(in.GetInputs()), maxInputs+1)) // a call with more inputs is refused anyway
	for i, t := range in.GetInputs() {
		if t.GetParameters()["shared_memory_region"] != nil {
			return nil, errShared
		}
		x := serving.Input{Name: t.GetName(), Datatype: t.GetDatatype(), Shape: t.GetShape(), Nulls: t.GetParameters()[paramNulls].GetStringParam()}
		x.Omitted = t.GetParameters()[paramOmitted].GetBoolParam()
		x.ForLog = t.GetParameters()[paramForLog].GetBoolParam()
		x.Lengths = t.GetParameters()[paramLengths].GetStringParam()
		if x.Datatype == "" {
			return nil, errNoDatatype(x.Name)
		}
		if len(raw) > 0 {
			if countNonEmptyContents(t.GetContents()) > 0 {
				return nil, tidemill.Invalid("input %s has contents, and raw_input_contents are given", "send one of them", serving.Quote(x.Name))
			}
			if x.Raw = raw[i]; x.Raw == nil {
				x.Raw = []byte{}
			}
		} else {
			var err error
			if x.Values, err = decodeTypedContents(t); err != nil {
				return nil, err
			}
		}
		r.call.Inputs = append(r.call.Inputs, x)
	}
	return r, nil
}

func parameterFromProto(p *pb.InferParameter) parameter {
	switch x := p.GetParameterChoice().(type) {
	case *pb.InferParameter_BoolParam:
		return parameter{kind: 'b', b: x.BoolParam}
	case *pb.InferParameter_Int64Param:
		return parameter{kind: 'i', i: x.Int64Param}
	case *pb.InferParameter_Uint64Param:
		if x.Uint64Param > math.MaxInt64 {
			return parameter{kind: 'i', i: math.MaxInt64}
		}
		return parameter{kind: 'i', i: int64(x.Uint64Param)}
	case *pb.InferParameter_DoubleParam:
		return parameter{kind: 'f', s: strconv.FormatFloat(x.DoubleParam, 'f', -1, 64)}
	case *pb.InferParameter_StringParam:
		return parameter{kind: 's', s: x.StringParam}
	}
	return parameter{}
}

// countNonEmptyContents returns the number of typed arrays in c that are not empty.
func countNonEmptyContents(c *pb.InferTensorContents) int {
	n := 0
	for _, l := range [...]int{
		len(c.GetBoolContents()), len(c.GetIntContents()), len(c.GetInt64Contents()), len(c.GetUintContents()), len(c.GetUint64Contents()),
		len(c.GetFp32Contents()), len(c.GetFp64Contents()), len(c.GetBytesContents()),
	} {
		if l > 0 {
			n++
		}
	}
	return n
}

// decodeTypedContents converts typed contents, which must match the tensor's datatype.
func decodeTypedContents(t *pb.ModelInferRequest_InferInputTensor) (*serving.Values, error) {
	c := t.GetContents()
	lo, hi, whole, err := serving.DatatypeRange(t.GetDatatype())
	if err != nil {
		return nil, err
	}
	v := new(serving.Values)
	used := 0
	switch t.GetDatatype() {
	case "BOOL":
		used = len(c.GetBoolContents())
		v.Ints = make([]int64, used)
		for i, b := range c.GetBoolContents() {
			if b {
				v.Ints[i] = 1
			}
		}
	case "INT8", "INT16", "INT32":
		used = len(c.GetIntContents())
		v.Ints = make([]int64, used)
		for i, x := range c.GetIntContents() {
			v.Ints[i] = int64(x)
		}
	case "UINT8", "UINT16", "UINT32":
		used = len(c.GetUintContents())
		v.Ints = make([]int64, used)
		for i, x := range c.GetUintContents() {
			v.Ints[i] = int64(x)
		}
	case "INT64":
		v.Ints = c.GetInt64Contents()
		used = len(v.Ints)
	case "UINT64":
		v.Uints = c.GetUint64Contents()
		used = len(v.Uints)
	case "FP32":
		used = len(c.GetFp32Contents())
		v.Floats = make([]float64, used)
		for i, x := range c.GetFp32Contents() {
			v.Floats[i] = float64(x)
		}
	case "FP64":
		v.Floats = c.GetFp64Contents()
		used = len(v.Floats)
	case "BYTES":
		used = len(c.GetBytesContents())
		v.Offsets = make([]int32, 1, used+1)
		for _, b := range c.GetBytesContents() {
			if len(v.Data)+len(b) > math.MaxInt32 {
				return nil, tidemill.Invalid("input %s has too many bytes", "send smaller batches", serving.Quote(t.GetName()))
			}
			v.Data = append(v.Data, b...)
			v.Offsets = append(v.Offsets, int32(len(v.Data)))
		}
	default:
		return nil, tidemill.Invalid("input %s: datatype %s has no typed contents", "send raw_input_contents", serving.Quote(t.GetName()), t.GetDatatype())
	}
	others := countNonEmptyContents(c)
	if used > 0 {
		others--
	}
	if others > 0 {
		return nil, tidemill.Invalid("input %s has contents of another type than its datatype %s", "fill the one array that belongs to the datatype", serving.Quote(t.GetName()), t.GetDatatype())
	}
	if whole {
		for i, x := range v.Ints {
			if x < lo || x > hi {
				return nil, tidemill.Invalid("input %s: element %d, %d, is not a valid %s", "", serving.Quote(t.GetName()), i, x, t.GetDatatype())
			}
		}
	}
	return v, nil
}
