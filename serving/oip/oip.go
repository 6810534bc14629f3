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
	"github.com/tidemill/tidemill/serving"
)

// edge converts for a server.
type edge struct{ s *serving.Server }

// New returns the protocol for a server.
func New(s *serving.Server) serving.Protocol {
	e := &edge{s}
	p := serving.Protocol{
		Register: func(g *grpc.Server) { register(g, e) },
		Methods:  methods(),
		Routes: []serving.Route{
			{Method: http.MethodGet, Path: "/v2/health/live", Verb: serving.Probe, Handle: e.live},
			{Method: http.MethodGet, Path: "/v2/health/ready", Verb: serving.Probe, Handle: e.ready},
			{Method: http.MethodGet, Path: "/v2", Verb: serving.Describe, Handle: e.server},
			{Method: http.MethodPost, Path: "/v2/repository/index", Verb: serving.Describe, Handle: e.repository},
			{Method: http.MethodGet, Path: "/v2/models/stats", Verb: serving.Describe, Handle: e.stats},
		},
	}
	for _, of := range []string{"/v2/models/{model}", "/v2/models/{model}/versions/{version}"} {
		p.Routes = append(p.Routes,
			serving.Route{Method: http.MethodGet, Path: of, Verb: serving.Consult, Handle: e.model},
			serving.Route{Method: http.MethodGet, Path: of + "/ready", Verb: serving.Consult, Handle: e.modelReady},
			serving.Route{Method: http.MethodGet, Path: of + "/stats", Verb: serving.Describe, Handle: e.stats},
			serving.Route{Method: http.MethodGet, Path: of + "/config", Verb: serving.Describe, Handle: e.config},
			serving.Route{Method: http.MethodPost, Path: of + "/infer", Verb: serving.Predict, Handle: e.infer},
		)
	}
	return p
}

// request is an inference request of either transport.
type request struct {
	call    serving.Call
	timeout time.Duration
	outputs []string // requested ones; none means all
	classes int      // most likely classes to answer with, as text; 0: with the predictions
	fresh   bool     // say in the answer how fresh its version is
}

// paramConstant is the parameter of an answer that says that it is the same for all rows: what served has fallen behind a
// constant prediction, and nothing does better yet. Its version is 0.
const paramConstant = "constant"

// paramFresh, of a request, asks for paramCreated and paramWatermark in the answer: Unix milliseconds. Metadata has them too. paramStale comes unasked.
const (
	paramFresh     = "freshness"
	paramCreated   = "created_ms"
	paramWatermark = "watermark_ms"
	paramStale     = "stale"
	// paramUnit, of an input in metadata, is what a time counts since the beginning of 1970: s, ms, us, ns or days.
	paramUnit = "unit"
	// paramMemory comes unasked where a model has columns that remember.
	paramMemory = "memory_through_ms"
	// paramCut comes unasked where more was learned than the version of that number knows; see serving.Answer.
	paramCut = "cut"
	// paramColumns, of the output contributions, names the columns that they are of: a JSON array.
	paramColumns = "columns"
	// paramClassNames and paramBackground, of the same output, are those of serving.Made. The classes are a JSON array.
	paramClassNames, paramBackground = "classes", "background"
	// paramVersion and paramMaxRows are in the metadata of a held version: its number, and the most rows of a request.
	paramVersion, paramMaxRows = "version", "max_rows"
)

// parameters are those of an answer: true, or a whole number.
func (r *answer) parameters() map[string]int64 {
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
	if !r.MemoryThrough.IsZero() {
		set(paramMemory, r.MemoryThrough.UnixMilli())
	}
	if r.fresh {
		if all == nil {
			all = map[string]int64{}
		}
		freshness(all, r.Created, r.Watermark)
	}
	return all
}

// freshness adds when a version was made, and up to when it has seen every event, if that is known.
func freshness(all map[string]int64, created, watermark time.Time) {
	all[paramCreated] = created.UnixMilli()
	if !watermark.IsZero() {
		all[paramWatermark] = watermark.UnixMilli()
	}
}

// truth reports whether a parameter of an answer is true or false.
func truth(name string) bool { return name == paramConstant || name == paramStale }

// answer answers a request. protocol labels metrics.
func (e *edge) answer(ctx context.Context, protocol string, r *request) (*answer, error) {
	start := time.Now()
	for i, o := range r.outputs {
		if slices.Contains(r.outputs[:i], o) {
			err := tidemill.Invalid("output %s is requested twice", "", serving.Quote(o))
			e.s.Refused(r.call.Model, protocol, start, err)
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
	r.call.Protocol = protocol
	got, err := e.s.Call(ctx, &r.call)
	if err != nil {
		return nil, err
	}
	a := &answer{Answer: got, fresh: r.fresh, outputs: r.outputs}
	if r.classes > 0 {
		return a, a.classify(r.classes)
	}
	return a, nil
}

func noDatatype(input string) error {
	return tidemill.Invalid("input %s has no datatype", "one of BOOL, INT8 to INT64, UINT8 to UINT64, FP16, BF16, FP32, FP64, BYTES", serving.Quote(input))
}

// Parameters that clients of the protocol send. Others are ignored, as the protocol wants.
const (
	paramTimeout  = "timeout" // microseconds
	paramPriority = "priority"
	paramLengths  = "lengths"        // of an input of lists: the length of each row
	paramNulls    = "nulls"          // of an input: the positions of missing elements
	paramClasses  = "classification" // of an output: how many of the most likely classes
)

// parameter is a request parameter as either protocol gives it.
type parameter struct {
	kind byte // 'b' bool, 'i' whole number, 's' string, 'f' number
	i    int64
	b    bool
	s    string
}

// take checks a reserved parameter and applies it.
func (r *request) take(name string, p parameter) error {
	want := ""
	switch name {
	case paramTimeout:
		if p.kind == 'i' && p.i >= 0 && p.i <= int64(math.MaxInt64/time.Microsecond) {
			r.timeout = time.Duration(p.i) * time.Microsecond
			return nil
		}
		want = "a number of microseconds ≥ 0"
	case paramPriority:
		if p.kind == 'i' {
			return nil
		}
		want = "a whole number"
	case "sequence_id":
		if p.kind == 'i' || p.kind == 's' {
			return nil
		}
		want = "a whole number or a string"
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
