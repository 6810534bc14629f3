package oip

import (
	"context"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/serving"
)

// adapter adapts a serving.Server to the protocol.
type adapter struct{ s *serving.Server }

// New returns the protocol for a server.
func New(s *serving.Server) serving.Protocol {
	e := &adapter{s}
	p := serving.Protocol{
		Register: func(g *grpc.Server) { registerGRPCService(g, e) },
		Methods:  accessVerbsByMethod(),
		Routes: []serving.Route{
			{Method: http.MethodGet, Path: "/v2/health/live", Verb: serving.Probe, Handle: e.handleLive},
			{Method: http.MethodGet, Path: "/v2/health/ready", Verb: serving.Probe, Handle: e.handleReady},
			{Method: http.MethodGet, Path: "/v2", Verb: serving.Describe, Handle: e.handleServerMetadata},
			{Method: http.MethodPost, Path: "/v2/repository/index", Verb: serving.Describe, Handle: e.handleRepositoryIndex},
			{Method: http.MethodGet, Path: "/v2/models/stats", Verb: serving.Describe, Handle: e.handleStatistics},
		},
	}
	for _, of := range []string{"/v2/models/{model}", "/v2/models/{model}/versions/{version}"} {
		p.Routes = append(p.Routes,
			serving.Route{Method: http.MethodGet, Path: of, Verb: serving.Consult, Handle: e.handleModelMetadata},
			serving.Route{Method: http.MethodGet, Path: of + "/ready", Verb: serving.Consult, Handle: e.modelReady},
			serving.Route{Method: http.MethodGet, Path: of + "/stats", Verb: serving.Describe, Handle: e.handleStatistics},
			serving.Route{Method: http.MethodGet, Path: of + "/config", Verb: serving.Describe, Handle: e.handleModelConfig},
			serving.Route{Method: http.MethodPost, Path: of + "/infer", Verb: serving.Predict, Handle: e.infer},
		)
	}
	return p
}

// request is an inference request of either transport.
type request struct {
	call    serving.Call
	timeout time.Duration
	outputs []string // names of the requested outputs; empty means all that the model gives
	implied []string // outputs that the parameters quantiles and stale ask for
	classes int      // number of most likely classes to return as strings; 0 returns the predictions
	fresh   bool     // include the version's creation time and watermark in the response
}

// paramConstant is a response parameter that is true if the constant baseline answered, as version 0. This happens if
// the serving version has become worse than the baseline and no better version exists yet.
const paramConstant = "constant"

// The request parameter paramFresh adds paramCreated and paramWatermark, in Unix milliseconds, to the response. The
// model metadata always has them. paramStale is set on every stale response; in a request, it asks for an
// answer to rows beyond a forecast's horizon.
const (
	paramFresh     = "freshness"
	paramCreated   = "created_ms"
	paramWatermark = "watermark_ms"

	paramLogUnit = "log_unit" // see serving.Field.LogUnit
	paramStale   = "stale"
	// paramUnit is a parameter of a time input in the metadata. It gives the unit since the Unix epoch: s, ms, us, ns
	// or days.
	paramUnit = "unit"
	// paramMemory is set on the responses of a model with windowed aggregates; see serving.Answer.MemoryThrough.
	paramMemory = "memory_through_ms"
	// paramBeyondData is serving.Answer.BeyondData, if that is set.
	paramBeyondData = "beyond_data_ms"
	// paramCut is set on responses that include live updates; see serving.Answer.Cut.
	paramCut = "cut"
	// paramColumns is a parameter of the output contributions. It is a JSON array of the contributing columns' names.
	paramColumns = "columns"
	// paramClassNames and paramBackground are parameters of the output contributions; see serving.Made. The class names
	// are a JSON array.
	paramClassNames, paramBackground = "classes", "background"
	// paramVersion is the number of a held version in its metadata. paramMaxRows is the maximum number of rows per request.
	paramVersion, paramMaxRows = "version", "max_rows"
	// paramLogged is 1 in the metadata if the server logs requests; see serving.Description.Logged.
	paramLogged = "logged"
)

// parameters returns the boolean and integer parameters of a response. true is represented as 1.
func (r *inferResult) parameters() map[string]int64 {
	var all map[string]int64
	set := func(name string, v int64) {
		if all == nil {
			all = map[string]int64{}
		}
		all[name] = v
	}
	if r.Constant() {
		set(paramConstant, 1)
	}
	if r.Stale {
		set(paramStale, 1)
	}
	if r.BeyondData > 0 {
		set(paramBeyondData, r.BeyondData.Milliseconds())
	}
	if !r.MemoryThrough.IsZero() {
		set(paramMemory, r.MemoryThrough.UnixMilli())
	}
	if r.fresh {
		if all == nil {
			all = map[string]int64{}
		}
		addFreshnessParameters(all, r.Created, r.Watermark)
	}
	return all
}

// addFreshnessParameters adds the parameters for a version's creation time and, if it is known, its watermark.
func addFreshnessParameters(all map[string]int64, created, watermark time.Time) {
	all[paramCreated] = created.UnixMilli()
	if !watermark.IsZero() {
		all[paramWatermark] = watermark.UnixMilli()
	}
}

// isBoolParam reports whether the named response parameter is a boolean.
func isBoolParam(name string) bool {
	return name == paramConstant || name == paramStale
}

// runInference runs a request. protocol is the label for metrics.
func (e *adapter) runInference(ctx context.Context, protocol string, r *request) (*inferResult, error) {
	start := time.Now()
	slices.Sort(r.implied) // the parameters of a gRPC request have no order
	for _, name := range r.implied {
		if r.outputs == nil {
			r.call.Made = append(r.call.Made, name)
		} else if !slices.Contains(r.outputs, name) {
			r.outputs = append(r.outputs, name)
		}
	}
	for i, o := range r.outputs {
		if slices.Contains(r.outputs[:i], o) {
			err := tidemill.Invalid("output %s is requested twice", "", serving.Quote(o))
			e.s.Refused(ctx, r.call.Model, protocol, start, err)
			return nil, err
		}
		if o != serving.OutputName {
			r.call.Made = append(r.call.Made, o)
		}
	}
	if r.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.timeout)
		defer cancel()
	}
	r.call.Protocol, r.call.AllOutputs = protocol, r.outputs == nil
	r.call.OnlyMade = r.outputs != nil && !slices.Contains(r.outputs, serving.OutputName)
	got, err := e.s.Call(ctx, &r.call)
	if err != nil {
		return nil, err
	}
	a := &inferResult{Answer: got, fresh: r.fresh, outputs: r.outputs}
	if r.classes > 0 {
		return a, a.replaceWithTopClasses(r.classes)
	}
	return a, nil
}

func errNoDatatype(input string) error {
	return tidemill.Invalid("input %s has no datatype", "one of BOOL, INT8 to INT64, UINT8 to UINT64, FP16, BF16, FP32, FP64, BYTES", serving.Quote(input))
}

// Parameters that clients may send. Unknown ones are ignored, as the protocol requires.
const (
	paramTimeout   = "timeout" // request timeout in microseconds
	paramPriority  = "priority"
	paramOthers    = "other_columns"  // comma-separated columns that the client has, but does not send
	paramQuantiles = "quantiles"      // comma-separated levels; the response gets an output for each
	paramFirstRow  = "first_row"      // see serving.Call.FirstRow
	paramForLog    = "for_log"        // parameter of an input; see serving.Input.ForLog
	paramLengths   = "lengths"        // parameter of a list input: the length of each row
	paramNulls     = "nulls"          // parameter of an input: the positions of its missing elements
	paramOmitted   = "omitted"        // parameter of an input: the events lacked it
	paramClasses   = "classification" // parameter of an output: the number of most likely classes to return
)

// parameter is the value of a request parameter, from either gRPC or HTTP.
type parameter struct {
	kind byte // type of the value: 'b' for a boolean, 'i' for an integer, 's' for a string, 'f' for another number
	i    int64
	b    bool
	s    string // the string, or the JSON of another value
}

// applyParameter validates and applies a request parameter.
func (r *request) applyParameter(name string, p parameter) error {
	want := ""
	switch name {
	case paramTimeout:
		if p.kind == 'i' && p.i >= 0 && p.i <= int64(math.MaxInt64/time.Microsecond) {
			r.timeout = time.Duration(p.i) * time.Microsecond
			return nil
		}
		want = "a number of microseconds ≥ 0"
	case paramFirstRow:
		if p.kind == 'i' && p.i >= 0 && p.i <= math.MaxInt64/2 {
			r.call.FirstRow = p.i
			return nil
		}
		want = "a number of rows ≥ 0"
	case paramPriority:
		if p.kind == 'i' {
			return nil
		}
		want = "a whole number"
	case paramOthers:
		if p.kind == 's' && strings.Count(p.s, ",") < maxInputs {
			r.call.Others = strings.Split(p.s, ",")
			return nil
		}
		want = "a text with up to 4096 names, as in shop,amount"
	case "sequence_id":
		if p.kind == 'i' || p.kind == 's' {
			return nil
		}
		want = "a whole number or a string"
	case paramQuantiles:
		names, err := predict.ParseQuantiles(p.s)
		r.implied = append(slices.DeleteFunc(r.implied, func(name string) bool { return name != predict.StaleOutput }), names...)
		return err
	case paramStale:
		if p.kind == 'b' {
			if p.b && !slices.Contains(r.implied, predict.StaleOutput) {
				r.implied = append(r.implied, predict.StaleOutput)
			}
			return nil
		}
		want = "true or false"
	case paramFresh:
		if p.kind == 'b' {
			r.fresh = p.b
			return nil
		}
		want = "true or false"
	case "sequence_start", "sequence_end", "binary_data_output":
		if p.kind == 'b' {
			return nil
		}
		want = "true or false"
	default:
		if strings.HasPrefix(name, "triton_") {
			return tidemill.Invalid("parameter %s", "names that begin with triton_ are reserved", serving.Quote(name))
		}
		return nil
	}
	return tidemill.Invalid("parameter %s", "it is "+want, serving.Quote(name))
}
