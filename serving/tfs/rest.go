package tfs

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/serving"
)

// protocolREST and protocolGRPC are the protocol labels in metrics.
const protocolREST, protocolGRPC = "tfs-http", "tfs-grpc"

// routes returns the REST routes for a model, for a version number and for a label.
func (e *adapter) routes() []serving.Route {
	var all []serving.Route
	for _, of := range []string{"/v1/models/{model}", "/v1/models/{model}/versions/{version}", "/v1/models/{model}/labels/{label}"} {
		all = append(all,
			serving.Route{Method: http.MethodPost, Path: of + ":{verb}", Verb: serving.Predict, Handle: e.predict},
			serving.Route{Method: http.MethodGet, Path: of, Verb: serving.Describe, Handle: func(w http.ResponseWriter, r *http.Request) {
				e.handleGet(w, r, (*restModelVersion).status)
			}},
			serving.Route{Method: http.MethodGet, Path: of + "/metadata", Verb: serving.Consult, Handle: func(w http.ResponseWriter, r *http.Request) {
				e.handleGet(w, r, (*restModelVersion).metadata)
			}},
		)
	}
	return all
}

func (e *adapter) predict(w http.ResponseWriter, r *http.Request) {
	verb := strings.ToLower(r.PathValue("verb"))
	if verb != "predict" && verb != "classify" && verb != "regress" {
		serving.Refuse(w, tidemill.Invalid("%s of a model", "predict, classify or regress", serving.Quote(verb)))
		return
	}
	e.handleGet(w, r, func(c *restModelVersion, ctx context.Context) (any, error) {
		return c.handleInference(w, r.WithContext(ctx), verb)
	})
}

// handleGet calls the given function for a REST request, and responds with its result.
func (e *adapter) handleGet(w http.ResponseWriter, r *http.Request, do func(*restModelVersion, context.Context) (any, error)) {
	c := &restModelVersion{s: e.s, model: r.PathValue("model"), version: r.PathValue("version")}
	var err error
	if label := r.PathValue("label"); label != "" {
		c.version, err = versionNameForLabel(label)
	}
	var v any
	if err == nil {
		v, err = do(c, r.Context())
	}
	if err != nil {
		serving.Refuse(w, err)
		return
	}
	serving.Respond(w, http.StatusOK, v)
}

// restModelVersion identifies the model and version that a REST request addresses.
type restModelVersion struct {
	s              *serving.Server
	model, version string
}

// handleInference predicts, classifies or regresses.
func (c *restModelVersion) handleInference(w http.ResponseWriter, r *http.Request, verb string) (answer any, err error) {
	made, start := false, time.Now() // the flag is set once Server.Call runs; from then on, Server.Call counts the request in the metrics
	defer func() {
		if err != nil && !made {
			c.s.Refused(r.Context(), c.model, protocolREST, start, err)
		}
	}()
	d, err := c.s.Consult(r.Context(), c.model, c.version) // check the model before reading the body
	if err != nil {
		return nil, err
	}
	data, done, err := c.s.Body(w, r)
	if err != nil {
		return nil, err
	}
	defer done()
	read, err := c.s.Reading(r.Context(), r.RemoteAddr, c.model, len(data))
	if err != nil {
		return nil, err
	}
	defer func() { read(err == nil) }()
	b, err := parseRequestBody(data, d)
	if err != nil {
		return nil, err
	}
	defer b.release()
	if err := checkSignature(b.signature); err != nil {
		return nil, err
	}
	if err := checkMethodFitsModel(d, verb); err != nil {
		return nil, err
	}
	outputs, err := b.requestedOutputs()
	if err != nil {
		return nil, err
	}
	if outputs != nil && verb != "predict" {
		return nil, tidemill.Invalid("the method %s has neither the option quantiles nor the option stale", "use the method predict", verb)
	}
	rows := true
	var inputs []serving.Input
	if verb == "predict" {
		inputs, rows, err = b.predictInputs(d)
	} else {
		grown := c.s.Growth()
		defer grown.Release()
		inputs, err = b.exampleInputs(grown.Add)
	}
	if err != nil {
		return nil, err
	}
	made = true
	// Clients of a forecast expect plain numbers unless they have asked for more.
	plain := outputs == nil && len(d.Further) == 1 && d.Further[0].Name == predict.SeriesOutput
	a, err := c.s.Call(r.Context(), &serving.Call{
		Protocol: protocolREST, Model: c.model, Version: c.version, Client: r.RemoteAddr, ID: r.Header.Get(serving.RequestIDHeader),
		Inputs: inputs, Made: outputs, AllOutputs: verb == "predict" && !plain,
	})
	if err != nil {
		return nil, err
	}
	a.SetHeaders(w.Header().Set)
	switch {
	case verb == "classify":
		return map[string]any{"results": classScorePairs(d, a)}, nil
	case verb == "regress":
		return map[string]any{"results": encodePredictions(a)}, nil
	case a.Made != nil && rows:
		all, err := predictionsAndNamedOutputs(a, true)
		return map[string]any{"predictions": all}, err
	case a.Made != nil:
		all, err := predictionsAndNamedOutputs(a, false)
		return map[string]any{"outputs": all}, err
	case rows:
		return struct { // the usual answer; a struct is encoded faster than a map
			Predictions json.RawMessage `json:"predictions"`
		}{encodePredictions(a)}, nil
	}
	return map[string]any{"outputs": encodePredictions(a)}, nil
}

// classScorePairs returns a list of [class, score] for each row.
func classScorePairs(d *serving.Description, a *serving.Answer) [][][2]any {
	all := make([][][2]any, a.Rows)
	for i := range all {
		for k, score := range classScores(a, i) {
			all[i] = append(all[i], [2]any{d.Classes[k], score})
		}
	}
	return all
}

// status returns the status of a model's versions in TensorFlow Serving's format, with KServe's fields added.
func (c *restModelVersion) status(ctx context.Context) (any, error) {
	type reason struct {
		Code    string `json:"error_code"`
		Message string `json:"error_message"`
	}
	type version struct {
		Version string `json:"version"`
		State   string `json:"state"`
		Status  reason `json:"status"`
	}
	d, err := c.s.Describe(ctx, c.model, c.version)
	if err != nil {
		return nil, err
	}
	var all []version
	for _, n := range versionsForStatus(d, c.version) {
		all = append(all, version{strconv.FormatInt(n, 10), "AVAILABLE", reason{Code: "OK"}})
	}
	return struct {
		Versions []version `json:"model_version_status"`
		Name     string    `json:"name"`
		Ready    bool      `json:"ready"`
	}{all, d.Model, !c.s.Leaving()}, nil
}

// versionsForStatus returns the versions that a status lists: the requested one, or else all loaded ones.
func versionsForStatus(d *serving.Description, asked string) []int64 {
	if asked != "" {
		return []int64{d.Version}
	}
	return d.Versions
}

// metadata describes a version by its signature.
func (c *restModelVersion) metadata(ctx context.Context) (any, error) {
	d, err := c.s.Consult(ctx, c.model, c.version)
	if err != nil {
		return nil, err
	}
	type dim struct {
		Size string `json:"size"`
		Name string `json:"name"`
	}
	type shape struct {
		Dim     []dim `json:"dim"`
		Unknown bool  `json:"unknown_rank"`
	}
	type tensor struct {
		Type  string `json:"dtype"`
		Shape shape  `json:"tensor_shape"`
		Name  string `json:"name"`
	}
	describe := func(f serving.Field) tensor {
		t := tensor{Type: typeName(f.Datatype), Name: f.Name + ":0"}
		for _, n := range f.Shape {
			t.Shape.Dim = append(t.Shape.Dim, dim{Size: strconv.FormatInt(n, 10)})
		}
		return t
	}
	inputs, outputs := map[string]tensor{}, map[string]tensor{d.Output.Name: describe(d.Output)}
	for _, f := range d.Further {
		outputs[f.Name] = describe(f)
	}
	for _, f := range d.Listed() {
		inputs[f.Name] = describe(f)
	}
	return map[string]any{
		"model_spec": map[string]string{"name": d.Model, "signature_name": "", "version": strconv.FormatInt(d.Version, 10)},
		"metadata": map[string]any{"signature_def": map[string]any{"signature_def": map[string]any{signature: map[string]any{
			"inputs": inputs, "outputs": outputs, "method_name": methodPredict,
		}}}},
	}, nil
}
