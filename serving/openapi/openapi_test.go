package openapi

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/serving/tfs"
)

// The document matches the model: a request that is built from the document is answered.
func TestDocument(t *testing.T) {
	store := memblob.OpenBucket(nil)
	defer store.Close()
	if err := snapshot.WriteVersion(t.Context(), store, predicttest.RandomVersionFiles(t, "m", 3)); err != nil {
		t.Fatal(err)
	}
	chain, err := registry.ChampionChain(store, "m")
	if err == nil {
		err = registry.AppendChampion(t.Context(), chain, tidemill.Champion{Model: "m", Seq: 1, Version: 3, Kind: "gate", By: "gate", Why: "test"})
	}
	if err != nil {
		t.Fatal(err)
	}
	live := make(chan struct{}, 1)
	s, err := serving.New(serving.Config{Store: store, Models: []string{"m", "without-version"}, Events: serving.Events{OnLive: func(string, int64, tidemill.Cut, time.Time) { live <- struct{}{} }}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	<-live
	h := s.Handler(nil, New(s), tfs.New(s))
	ask := func(method, path, body string, into any) {
		t.Helper()
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
		if err := json.Unmarshal(w.Body.Bytes(), into); err != nil || w.Code != http.StatusOK {
			t.Fatalf("%s: %d %s", path, w.Code, w.Body)
		}
	}
	var doc struct {
		OpenAPI    string
		Paths      map[string]any
		Components struct {
			Schemas map[string]struct {
				Properties map[string]struct{ Type any }
				Required   []string
			}
		}
	}
	ask(http.MethodGet, "/openapi.json", "", &doc)
	if doc.OpenAPI != "3.1.0" || doc.Paths["/v1/models/m:predict"] == nil || doc.Paths["/v1/topics/{topic}/rows"] == nil || len(doc.Paths) != 5 {
		t.Errorf("%s with %d paths", doc.OpenAPI, len(doc.Paths))
	}
	row := map[string]any{}
	for name, c := range doc.Components.Schemas["m_row"].Properties {
		types, _ := c.Type.([]any)
		row[name] = map[any]any{"string": "x", "number": 1.5, "integer": 2, "boolean": true}[types[0]]
	}
	if len(row) != 4 || len(doc.Components.Schemas["m_row"].Required) != 4 {
		t.Errorf("the row %v", row)
	}
	body, err := json.Marshal(map[string]any{"instances": []any{row}})
	if err != nil {
		t.Fatal(err)
	}
	var answer struct{ Predictions []float64 }
	ask(http.MethodPost, "/v1/models/m:predict", string(body), &answer)
	if len(answer.Predictions) != 1 {
		t.Errorf("%v", answer)
	}
	if a, b := modelNameToIdentifier("a_d"), modelNameToIdentifier("a-"); a == b {
		t.Error("two names have one identifier:", a)
	}
}

func TestSeveralOutputsAreAnObject(t *testing.T) {
	d := &serving.Description{
		Output:  serving.Field{Name: "prediction", Shape: []int64{-1}},
		Further: []serving.Field{{Name: "vector", Datatype: "FP32", Shape: []int64{-1, 2}}},
	}
	got, err := json.Marshal(predictionSchema(d)["properties"])
	if want := `{"prediction":{"type":"number"},"vector":{"items":{"type":"number"},"type":["array","null"]}}`; string(got) != want {
		t.Errorf("%s: %v", got, err)
	}
}
