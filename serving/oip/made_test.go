package oip

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/serving"
	pb "github.com/tidemill/tidemill/serving/servingpb"
)

// A request can ask for the model's derived columns as outputs.
func TestMadeColumns(t *testing.T) {
	w := start(t, serving.Config{Models: []string{"m"}})
	w.write(computing(t))
	w.crown("m", 1)
	w.await(1)
	ctx := context.Background()
	meta, err := w.client.ModelMetadata(ctx, &pb.ModelMetadataRequest{Name: "m"})
	if err != nil || len(meta.GetOutputs()) != 1 || len(meta.GetOptionalOutputs()) != 2 || meta.GetOptionalOutputs()[0].GetDatatype() != "FP64" || meta.GetOptionalOutputs()[1].GetName() != "near" {
		t.Fatalf("metadata %v, %v", meta, err)
	}
	for seed := range uint64(3) {
		rows := predicttest.Rows(5, seed)
		defer rows.Release()
		answer, err := w.client.ModelInfer(ctx, raw("m", rows))
		if err != nil {
			t.Fatal(err)
		}
		want := fromRaw(answer.GetRawOutputContents()[0])
		for _, request := range []*pb.ModelInferRequest{raw("m", rows), typed("m", rows)} {
			request.Outputs = []*pb.ModelInferRequest_InferRequestedOutputTensor{{Name: "near"}, {Name: "prediction"}, {Name: "twice"}}
			resp, err := w.client.ModelInfer(ctx, request)
			if err != nil || len(resp.GetOutputs()) != 3 {
				t.Fatalf("%v, %v", resp, err)
			}
			twice := resp.GetOutputs()[2].GetContents().GetFp64Contents()
			if raw := resp.GetRawOutputContents(); raw != nil {
				if !slices.Equal(fromRaw(raw[1]), want) {
					t.Errorf("predicts %v, want %v", fromRaw(raw[1]), want)
				}
				if b := rawOf(&pb.InferTensorContents{Fp64Contents: doubled(rows)}); !slices.Equal(raw[2], b) {
					t.Errorf("twice is %v, want %v", raw[2], b)
				}
			} else if !slices.Equal(twice, doubled(rows)) {
				t.Errorf("twice is %v, want %v", twice, doubled(rows))
			}
			missing := resp.GetOutputs()[0].GetParameters()[pb.ParamNulls].GetStringParam()
			for i := range 5 {
				city := rows.Column(2).(*array.String).Value(i)
				if null := city != "Oslo" && city != "Lima"; null != slices.Contains(strings.Split(missing, ","), fmt.Sprint(i)) {
					t.Errorf("of row %d in %s it says %q", i, city, missing)
				}
			}
		}
	}
	request := raw("m", predicttest.Rows(1, 1))
	request.Outputs = []*pb.ModelInferRequest_InferRequestedOutputTensor{{Name: "bought"}}
	if _, err := w.client.ModelInfer(ctx, request); err == nil || !strings.Contains(err.Error(), "there are prediction, twice, near") {
		t.Errorf("an output that is none: %v", err)
	}
}

func doubled(rows arrow.RecordBatch) (out []float64) {
	for _, x := range rows.Column(0).(*array.Float64).Float64Values() {
		out = append(out, 2*x)
	}
	return out
}

func TestMadeColumnsInJSON(t *testing.T) {
	w := start(t, serving.Config{Models: []string{"m"}})
	w.write(computing(t))
	w.crown("m", 1)
	w.await(1)
	ask := func(outputs string) (head, tail []byte) {
		t.Helper()
		body := `{"inputs":[{"name":"price","shape":[2],"datatype":"FP64","data":[0.25,null]},{"name":"count","shape":[2],"datatype":"INT64","data":[1,2]},
			{"name":"city","shape":[2],"datatype":"BYTES","data":["Oslo","Riga"]},{"name":"flag","shape":[2],"datatype":"BOOL","data":[true,false]}],"outputs":` + outputs + `}`
		resp, err := http.Post(w.http.URL+"/v2/models/m/infer", "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s, %v", resp.Status, b, err)
		}
		var n int
		if _, err := fmt.Sscan(resp.Header.Get(headerLength), &n); err != nil {
			n = len(b)
		}
		return b[:n], b[n:]
	}
	var got struct {
		Outputs []struct {
			Name, Datatype string
			Data           []any
			Parameters     map[string]any
		}
	}
	head, _ := ask(`[{"name":"twice"},{"name":"near"}]`)
	if err := json.Unmarshal(head, &got); err != nil || len(got.Outputs) != 2 ||
		fmt.Sprint(got.Outputs[0].Data, got.Outputs[1].Data) != "[0.5 <nil>] [yes <nil>]" {
		t.Errorf("%s, %v", head, err)
	}
	head, tail := ask(`[{"name":"near","parameters":{"binary_data":true}},{"name":"prediction"},{"name":"twice","parameters":{"binary_data":true}}]`)
	if err := json.Unmarshal(head, &got); err != nil || len(got.Outputs[1].Data) != 2 || got.Outputs[2].Parameters["nulls"] != "1" || len(tail) != 4+3+4+16 {
		t.Errorf("%s and %d bytes, %v", head, len(tail), err)
	}
}

func TestContentsOfBooleanLists(t *testing.T) {
	got, err := typedContents(&serving.Made{Datatype: "BOOL", Raw: []byte{1, 0, 0, 1}, Width: []int64{2}}, 2)
	if want := []bool{true, false, false, true}; err != nil || !slices.Equal(got.GetBoolContents(), want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
