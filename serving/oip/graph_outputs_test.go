package oip

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/serving"
	pb "github.com/tidemill/tidemill/serving/servingpb"
)

// startGraph serves version 1 of model m, which has several outputs.
func startGraph(t *testing.T) *world {
	t.Helper()
	w := start(t, serving.Config{Models: []string{"m"}, Isolator: predicttest.StandIn{}})
	w.write(predicttest.VersionWithOutputs(t, "m", 1))
	w.crown("m", 1)
	w.await(1)
	return w
}

// checkGraphMetadata checks that model m lists the outputs of predicttest.WithOutputs.
func (w *world) checkGraphMetadata() {
	w.t.Helper()
	meta, err := w.client.ModelMetadata(w.t.Context(), &pb.ModelMetadataRequest{Name: "m"})
	var got []string
	for _, o := range meta.GetOutputs() {
		got = append(got, fmt.Sprint(o.GetName(), " ", o.GetDatatype(), o.GetShape()))
	}
	if want := []string{"prediction FP32[-1]", "clicked FP32[-1]", "bought FP32[-1]", "vector FP32[-1 2]"}; !slices.Equal(got, want) {
		w.t.Errorf("the metadata has %v: %v", got, err)
	}
}

func TestGraphOutputs(t *testing.T) {
	w := startGraph(t)
	w.checkGraphMetadata()
	rows := predicttest.Rows(5, 1)
	defer rows.Release()
	p := offline(t, "m", 1, rows)
	want := [][]float32{p, p, predicttest.GraphOutput(1, p), predicttest.GraphOutput(2, p)}
	all, err := w.client.ModelInfer(t.Context(), raw("m", rows))
	if err != nil || len(all.GetOutputs()) != len(want) || !slices.Equal(all.GetOutputs()[3].GetShape(), []int64{5, 2}) {
		t.Fatalf("%v, %v", all, err)
	}
	for k, values := range all.GetRawOutputContents() {
		if !slices.Equal(fromRaw(values), want[k]) {
			t.Errorf("output %d is %v, want %v", k, fromRaw(values), want[k])
		}
	}

	request := typed("m", rows)
	request.Outputs = []*pb.ModelInferRequest_InferRequestedOutputTensor{{Name: "bought"}}
	one, err := w.client.ModelInfer(t.Context(), request)
	if err != nil || len(one.GetOutputs()) != 1 || !slices.Equal(one.GetOutputs()[0].GetContents().GetFp32Contents(), want[2]) {
		t.Errorf("by name: %v, %v", one, err)
	}
	request.Outputs[0].Name = "sold"
	if _, err := w.client.ModelInfer(t.Context(), request); err == nil || !strings.Contains(err.Error(), "there are prediction, clicked, bought, vector") {
		t.Errorf("an unknown name: %v", err)
	}
}

// The further outputs are null while the baseline or a rival without them serves. The judged output is the prediction.
func TestGraphOutputsWithoutTheGraph(t *testing.T) {
	w := startGraph(t)
	rows := predicttest.Rows(1, 1)
	defer rows.Release()
	check := func(version string) {
		t.Helper()
		w.checkGraphMetadata()
		body := `{"inputs":[{"name":"price","shape":[1],"datatype":"FP64","data":[0.25]},{"name":"count","shape":[1],"datatype":"INT64","data":[1]},
			{"name":"city","shape":[1],"datatype":"BYTES","data":["Oslo"]},{"name":"flag","shape":[1],"datatype":"BOOL","data":[true]}],
			"outputs":[{"name":"prediction"},{"name":"clicked"},{"name":"bought"},{"name":"vector"}]}`
		resp, err := http.Post(w.http.URL+"/v2/models/m/infer", "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var got struct {
			Version string `json:"model_version"`
			Outputs []struct{ Data json.RawMessage }
		}
		if err := json.NewDecoder(resp.Body).Decode(&got); err != nil || got.Version != version {
			t.Fatalf("%s by version %q: %v", resp.Status, got.Version, err)
		}
		if text, want := fmt.Sprintf("%s", got.Outputs[1:]), fmt.Sprintf("[%s {[null]} {[null,null]}]", got.Outputs[0]); text != want {
			t.Errorf("version %s answers %s, want %s", version, text, want)
		}
		binary, err := w.client.ModelInfer(t.Context(), raw("m", rows))
		if err != nil || !math.IsNaN(float64(fromRaw(binary.GetRawOutputContents()[2])[0])) {
			t.Errorf("a client that ignores nulls gets %v: %v", binary, err)
		}
	}

	rival := predicttest.RandomVersionFiles(t, "m", 2)
	rival.Version.Job, rival.Version.CopyOf = "rival", 7
	w.write(rival)
	w.crown("m", 2)
	w.await(2)
	check("2")

	chain, err := registry.ChampionChain(w.store, "m")
	if err == nil {
		err = registry.AppendChampion(t.Context(), chain, tidemill.Champion{Model: "m", Seq: 3, Version: 1, Kind: "withdraw", Constant: []float32{0.25}, By: "gate", Why: "test"})
	}
	if err != nil {
		t.Fatal(err)
	}
	for w.server.Live("m") != 0 {
		w.server.Hint("m")
	}
	check("0")
}

// Many callers of a graph share calls while its version changes. Each gets the outputs of its own rows, from the version that its
// answer names.
func TestCallersOfAGraphShareCalls(t *testing.T) {
	var shared atomic.Int64
	const probeRows = 16
	w := start(t, serving.Config{Models: []string{"m"}, Isolator: predicttest.StandIn{RowCost: 1, OnPredict: func(rows int) {
		if rows > 1 && rows != probeRows {
			shared.Add(1)
		}
		<-time.After(time.Millisecond)
	}}})
	publish := func(n int64) {
		w.write(predicttest.VersionWithOutputs(t, "m", n))
		w.crown("m", n)
		w.await(n)
	}
	awaitSharedCalls := func() {
		for want, began := shared.Load()+5, time.Now(); shared.Load() < want && !t.Failed(); <-time.After(time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Error("the callers share no calls")
			}
		}
	}
	publish(1)
	var callers sync.WaitGroup
	var stop atomic.Bool
	for seed := range uint64(runtime.NumCPU() + 16) {
		rows := predicttest.Rows(1, seed)
		want := map[string][]float32{"1": offline(t, "m", 1, rows), "2": offline(t, "m", 2, rows)}
		callers.Go(func() {
			defer rows.Release()
			for !stop.Load() {
				got, err := w.client.ModelInfer(t.Context(), raw("m", rows))
				if err != nil {
					t.Error(err)
					return
				}
				p, outputs := want[got.GetModelVersion()], got.GetRawOutputContents()
				if !slices.Equal(fromRaw(outputs[0]), p) || !slices.Equal(fromRaw(outputs[3]), predicttest.GraphOutput(2, p)) {
					t.Errorf("caller %d got %v, want the prediction %v", seed, got, p)
					return
				}
			}
		})
	}
	awaitSharedCalls()
	publish(2)
	awaitSharedCalls()
	stop.Store(true)
	callers.Wait()
}
