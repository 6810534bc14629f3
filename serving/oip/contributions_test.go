package oip

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/serving"
	pb "github.com/tidemill/tidemill/serving/servingpb"
)

// Contributions sum to the log-odds of each prediction, over HTTP and in both gRPC encodings. A repeated request gets
// the same contributions.
func TestContributions(t *testing.T) {
	w := start(t, serving.Config{Models: []string{"m"}})
	w.write(computing(t))
	w.crown("m", 1)
	w.await(1)
	ctx := context.Background()
	rows := predicttest.Rows(7, 3)
	defer rows.Release()
	asked := []*pb.ModelInferRequest_InferRequestedOutputTensor{{Name: "prediction"}, {Name: "contributions"}, {Name: "twice"}}
	request := raw("m", rows)
	request.Outputs = asked
	resp, err := w.client.ModelInfer(ctx, request)
	if err != nil {
		t.Fatal(err)
	}
	out := resp.GetOutputs()[1]
	var columns []string
	if err := json.Unmarshal([]byte(out.GetParameters()[paramColumns].GetStringParam()), &columns); err != nil || !slices.Equal(columns, []string{"price", "count", "city", "flag"}) {
		t.Errorf("columns %v, %v", columns, err)
	}
	if out.GetDatatype() != "FP64" || !slices.Equal(out.GetShape(), []int64{7, 5}) {
		t.Fatalf("%s %v", out.GetDatatype(), out.GetShape())
	}
	var values []float64
	for b := resp.GetRawOutputContents()[1]; len(b) > 0; b = b[8:] {
		values = append(values, math.Float64frombits(binary.LittleEndian.Uint64(b)))
	}
	apart := false
	for i, p := range fromRaw(resp.GetRawOutputContents()[0]) {
		sum := 0.0
		for _, x := range values[5*i : 5*i+5] {
			sum += x
		}
		if got := 1 / (1 + math.Exp(-sum)); math.Abs(got-float64(p)) > 1e-6 {
			t.Errorf("row %d: contributions add up to %v, and it predicts %v", i, got, p)
		}
		if values[5*i+4] != values[4] {
			t.Errorf("row %d has the base value %v, and another one %v", i, values[5*i+4], values[4])
		}
		apart = apart || math.Abs(values[5*i]) > 1e-3
	}
	if !apart {
		t.Error("no column contributes")
	}
	request = typed("m", rows)
	request.Outputs = asked[1:2]
	if resp, err = w.client.ModelInfer(ctx, request); err != nil || !slices.Equal(resp.GetOutputs()[0].GetContents().GetFp64Contents(), values) {
		t.Errorf("typed: %v, %v, want %v", resp, err, values)
	}
	row := `{"inputs":[{"name":"price","shape":[1],"datatype":"FP64","data":[0.25]},{"name":"count","shape":[1],"datatype":"INT64","data":[1]},
		{"name":"city","shape":[1],"datatype":"BYTES","data":["Oslo"]},{"name":"flag","shape":[1],"datatype":"BOOL","data":[true]}],"outputs":[{"name":"contributions"}]}`
	answer, err := http.Post(w.http.URL+"/v2/models/m/infer", "application/json", strings.NewReader(row))
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	var got struct {
		Outputs []struct {
			Name, Datatype string
			Shape          []int
			Data           []float64
			Parameters     map[string]string
		}
	}
	if err != nil || json.Unmarshal(body, &got) != nil || len(got.Outputs) != 1 || len(got.Outputs[0].Data) != 5 || !slices.Equal(got.Outputs[0].Shape, []int{1, 5}) ||
		got.Outputs[0].Parameters["columns"] != `["price","count","city","flag"]` || got.Outputs[0].Data[4] != values[4] {
		t.Errorf("%s, %v", body, err)
	}
	many := raw("m", predicttest.Rows(65, 1))
	many.Outputs = asked
	if _, err := w.client.ModelInfer(ctx, many); err == nil || !strings.Contains(err.Error(), "at most 64 rows") {
		t.Errorf("65 rows: %v", err)
	}
}
