package oip

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/serving"
)

// headerLength is the HTTP header that gives the length of the JSON before the binary tensors.
const headerLength = "Inference-Header-Content-Length"

func (e *adapter) handleLive(w http.ResponseWriter, _ *http.Request) {
	live := e.s.Alive()
	serving.Respond(w, readinessStatusCode(live), map[string]bool{"live": live})
}

func (e *adapter) handleReady(w http.ResponseWriter, _ *http.Request) {
	ready := e.s.Ready()
	serving.Respond(w, readinessStatusCode(ready), map[string]bool{"ready": ready})
}

func (e *adapter) handleServerMetadata(w http.ResponseWriter, _ *http.Request) {
	serving.Respond(w, http.StatusOK, e.serverMetadata())
}

func (e *adapter) handleRepositoryIndex(w http.ResponseWriter, r *http.Request) {
	var want struct{ Ready bool }
	data, done, err := e.s.Body(w, r)
	if err == nil {
		defer done()
		if len(data) > 0 && json.Unmarshal(data, &want) != nil {
			err = tidemill.Invalid("the body is not a valid index request", `send nothing, or {"ready": true}`)
		}
	}
	writeResultOrError(w, e.repositoryIndex(r.Context(), want.Ready), err)
}

func (e *adapter) handleModelMetadata(w http.ResponseWriter, r *http.Request) {
	v, err := e.modelMetadata(r.Context(), r.PathValue("model"), r.PathValue("version"))
	writeResultOrError(w, v, err)
}

func (e *adapter) handleModelConfig(w http.ResponseWriter, r *http.Request) {
	v, err := e.modelConfig(r.Context(), r.PathValue("model"), r.PathValue("version"))
	writeResultOrError(w, v, err)
}

func (e *adapter) handleStatistics(w http.ResponseWriter, r *http.Request) {
	v, err := e.statistics(r.Context(), r.PathValue("model"), r.PathValue("version"))
	writeResultOrError(w, map[string]any{"model_stats": v}, err)
}

func (e *adapter) modelReady(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("model")
	ready, err := e.s.ModelReady(r.Context(), name, r.PathValue("version"))
	if err != nil {
		serving.Refuse(w, err)
		return
	}
	serving.Respond(w, readinessStatusCode(ready), struct {
		Name  string `json:"name"`
		Ready bool   `json:"ready"`
	}{name, ready})
}

func readinessStatusCode(ready bool) int {
	if ready {
		return http.StatusOK
	}
	return http.StatusServiceUnavailable
}

func writeResultOrError(w http.ResponseWriter, v any, err error) {
	if err != nil {
		serving.Refuse(w, err)
		return
	}
	serving.Respond(w, http.StatusOK, v)
}

func (e *adapter) infer(w http.ResponseWriter, r *http.Request) {
	head, tail, err := e.inferHTTP(w, r)
	if err != nil {
		serving.Refuse(w, err)
		return
	}
	if tail != nil {
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set(headerLength, strconv.Itoa(len(head)))
	} else {
		w.Header().Set("Content-Type", "application/json")
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(head)+len(tail)))
	w.WriteHeader(http.StatusOK)
	if _, err := w.Write(head); err == nil {
		_, _ = w.Write(tail) // an error only means that the client has disconnected
	}
}

// inferHTTP answers an HTTP inference request. head is the JSON of the response, and tail holds its binary tensors, if
// any.
func (e *adapter) inferHTTP(w http.ResponseWriter, r *http.Request) (head, tail []byte, err error) {
	start, model := time.Now(), r.PathValue("model")
	refuse := func(err error) ([]byte, []byte, error) {
		e.s.Refused(r.Context(), model, "http", start, err)
		return nil, nil, err
	}
	if err := e.s.Known(r.Context(), serving.Predict, model); err != nil { // check the model before reading the body
		return refuse(err)
	}
	body, done, err := e.s.Body(w, r)
	if err != nil {
		return refuse(err)
	}
	defer done()
	read, err := e.s.Reading(r.Context(), r.RemoteAddr, model, len(body))
	if err != nil {
		return refuse(err)
	}
	defer func() { read(err == nil) }()
	req, err := parseInferRequest(body, r.Header.Values(headerLength))
	if err != nil {
		return refuse(err)
	}
	req.call.Model, req.call.Version, req.call.Client = model, r.PathValue("version"), r.RemoteAddr
	req.id = cmp.Or(req.id, r.Header.Get(serving.RequestIDHeader))
	req.call.ID = req.id
	a, err := e.runInference(r.Context(), "http", &req.request)
	if err != nil {
		return nil, nil, err
	}
	a.SetHeaders(w.Header().Set)
	return encodeInferResponse(req, a)
}
