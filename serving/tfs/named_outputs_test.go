package tfs

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/serving"
	pb "github.com/tidemill/tidemill/serving/tfs/tfspb"
)

func TestGraphOutputs(t *testing.T) {
	rows := predicttest.Rows(1, 1)
	defer rows.Release()
	url, conn, want := startVersion(t, predicttest.VersionWithOutputs(t, "m", 3), rows)
	p := want[0]

	_, _, value := post(t, url+"/v1/models/m:predict", `{"instances":[`+row(rows, 0, "", "")+`]}`)
	var got []struct {
		Prediction, Clicked, Bought float32
		Vector                      []float32
	}
	if err := json.Unmarshal(value, &got); err != nil || got[0].Prediction != p || got[0].Clicked != p || got[0].Bought != p/2 || !slices.Equal(got[0].Vector, []float32{p, -p}) {
		t.Errorf("the answer is %s for the prediction %v: %v", value, p, err)
	}

	client, model := pb.NewPredictionServiceClient(conn), &pb.ModelSpec{Name: "m"}
	shape := &pb.TensorShapeProto{Dim: []*pb.TensorShapeProto_Dim{{Size: 1}}}
	request := &pb.PredictRequest{ModelSpec: model, Inputs: map[string]*pb.TensorProto{
		"price": {Dtype: pb.DataType_DT_DOUBLE, TensorShape: shape, DoubleVal: rows.Column(0).(*array.Float64).Float64Values()},
		"count": {Dtype: pb.DataType_DT_INT64, TensorShape: shape, Int64Val: rows.Column(1).(*array.Int64).Int64Values()},
		"city":  {Dtype: pb.DataType_DT_STRING, TensorShape: shape, StringVal: [][]byte{[]byte(rows.Column(2).ValueStr(0))}},
		"flag":  {Dtype: pb.DataType_DT_BOOL, TensorShape: shape, BoolVal: []bool{rows.Column(3).(*array.Boolean).Value(0)}},
	}}
	all, err := client.Predict(t.Context(), request)
	if vector := all.GetOutputs()["vector"]; len(all.GetOutputs()) != 4 || len(vector.GetTensorShape().GetDim()) != 2 || !slices.Equal(vector.GetFloatVal(), []float32{p, -p}) {
		t.Errorf("without a filter: %v, %v", all, err)
	}
	request.OutputFilter = []string{"bought"}
	one, err := client.Predict(t.Context(), request)
	if one.GetOutputs()["vector"] != nil || !slices.Equal(one.GetOutputs()["bought"].GetFloatVal(), []float32{p / 2}) {
		t.Errorf("with a filter: %v, %v", one, err)
	}
	request.OutputFilter = []string{"sold"}
	if _, err := client.Predict(t.Context(), request); err == nil || !strings.Contains(err.Error(), "others are clicked, bought, vector") {
		t.Errorf("an unknown name: %v", err)
	}

	meta, err := client.GetModelMetadata(t.Context(), &pb.GetModelMetadataRequest{ModelSpec: model, MetadataField: []string{"signature_def"}})
	var signatures pb.SignatureDefMap
	if err == nil {
		err = meta.GetMetadata()["signature_def"].UnmarshalTo(&signatures)
	}
	names := slices.Sorted(maps.Keys(signatures.GetSignatureDef()[signature].GetOutputs()))
	if !slices.Equal(names, []string{"bought", "clicked", "prediction", "vector"}) {
		t.Errorf("the signature has %v: %v", names, err)
	}
}

func TestAMissingVectorIsNull(t *testing.T) {
	vector := serving.Made{Name: "vector", Datatype: "FP32", Raw: make([]byte, 16), Nulls: "0,1", Width: []int64{2}, Unpadded: true}
	columns, err := predictionsAndNamedOutputs(&serving.Answer{Rows: 2, Outputs: 1, Values: []float32{1, 1}, Made: []serving.Made{vector}}, false)
	if text, _ := json.Marshal(columns); string(text) != `{"prediction":[1,1],"vector":[null,[0,0]]}` {
		t.Errorf("%s: %v", text, err)
	}
}
