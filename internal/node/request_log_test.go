package node

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/serving/servingpb"
	"github.com/tidemill/tidemill/serving/tfs/tfspb"
)

// In every protocol, the answer names its version. The log has the request under the client's id, with the topic's column y, which the
// model does not read.
func TestRequestsAreLogged(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, RoleStream, RoleServing)
	cfg.Models, cfg.RequestLog, cfg.RequestShare = []string{"m"}, "asked", 1
	n, _ := start(t, cfg)
	if err := snapshot.WriteVersion(t.Context(), n.Bucket(), predicttest.RandomVersionFiles(t, "m", 1)); err != nil {
		t.Fatal(err)
	}
	chain, err := registry.ChampionChain(n.Bucket(), "m")
	if err == nil {
		err = registry.AppendChampion(t.Context(), chain, tidemill.Champion{Model: "m", Seq: 1, Version: 1, Kind: "gate", By: "gate", Why: "test"})
	}
	if err != nil {
		t.Fatal(err)
	}
	until(t, "a version serves", func() bool { return n.Serving().Live("m") == 1 })

	const row = `"price":1.5,"count":3,"city":"x","flag":true`
	var ids []string
	for id, r := range map[string]struct{ path, body string }{
		"infer":    {"/v2/models/m/infer", strings.Replace(oneRow, "[", `[{"name":"y","shape":[1],"datatype":"INT64","data":[7]},`, 1)},
		"rows":     {"/v1/models/m:predict", `{"instances":[{"y":7,"unknown":1,` + row + `}]}`},
		"columns":  {"/v1/models/m:predict", `{"inputs":{"y":[7],"price":[1.5],"count":[3],"city":["x"],"flag":[true]}}`},
		"examples": {"/v1/models/m:regress", `{"context":{"y":7},"examples":[{` + row + `}]}`},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.Info().HTTP+r.path, strings.NewReader(r.body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set(serving.RequestIDHeader, id)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.Header.Get(serving.VersionHeader) != "1" {
			t.Errorf("%s: %s with the headers %v", id, resp.Status, resp.Header)
		}
		ids = append(ids, id)
	}
	http.DefaultClient.CloseIdleConnections()
	ids = append(ids, askOverGRPC(t, n.Info().GRPC)...)

	topic, err := n.Stream().Open(t.Context(), "asked")
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	r, err := topic.Reader(t.Context(), 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for _, id := range ids {
		b, err := r.Next(ctx, 1)
		if err != nil {
			t.Fatal(err)
		}
		text := func(column int) string { return b.Rows.Column(column).(*array.String).Value(0) }
		if text(1) != "m" || text(3) != id || !strings.HasPrefix(text(5), "0.") || text(6) != "{"+row+`,"y":7}` {
			t.Errorf("request %s: %v", id, b.Rows)
		}
		b.Rows.Release()
	}
}

// askOverGRPC requests the prediction of one row in each protocol, and returns the requests' ids.
func askOverGRPC(t *testing.T, address string) []string {
	t.Helper()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	withID := func(id string) context.Context {
		return metadata.AppendToOutgoingContext(t.Context(), serving.RequestIDHeader, id)
	}
	infer, predict := &servingpb.ModelInferRequest{ModelName: "m"}, &tfspb.PredictRequest{ModelSpec: &tfspb.ModelSpec{Name: "m"}, Inputs: map[string]*tfspb.TensorProto{}}
	for name, value := range map[string]string{"price": "1.5", "count": "3", "city": "x", "flag": "true", "y": ""} {
		in := &servingpb.ModelInferRequest_InferInputTensor{Name: name, Datatype: "BYTES", Shape: []int64{1}, Contents: &servingpb.InferTensorContents{BytesContents: [][]byte{[]byte(value)}}}
		tensor := &tfspb.TensorProto{Dtype: tfspb.DataType_DT_STRING, StringVal: [][]byte{[]byte(value)}}
		if name == "y" {
			in.Datatype, in.Contents = "INT64", &servingpb.InferTensorContents{Int64Contents: []int64{7}}
			tensor = &tfspb.TensorProto{Dtype: tfspb.DataType_DT_INT64, Int64Val: []int64{7}}
		}
		tensor.TensorShape = &tfspb.TensorShapeProto{Dim: []*tfspb.TensorShapeProto_Dim{{Size: 1}}}
		infer.Inputs, predict.Inputs[name] = append(infer.Inputs, in), tensor
	}
	for _, infer.Id = range []string{"", "in the message"} {
		if a, err := servingpb.NewGRPCInferenceServiceClient(conn).ModelInfer(withID("in the metadata"), infer); a.GetModelVersion() != "1" {
			t.Errorf("ModelInfer: %v, %v", a, err)
		}
	}
	if a, err := tfspb.NewPredictionServiceClient(conn).Predict(withID("predict"), predict); a.GetModelSpec().GetVersion().GetValue() != 1 {
		t.Errorf("Predict: %v, %v", a, err)
	}
	return []string{"in the metadata", "in the message", "predict"}
}
