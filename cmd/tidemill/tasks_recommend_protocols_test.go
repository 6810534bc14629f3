package main

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/serving/servingpb"
	"github.com/tidemill/tidemill/serving/tfs/tfspb"
)

// Short lists are padded with nulls.
func (c itemCell) checkInference() {
	ask := func(among string) string {
		request := fmt.Sprintf(`{"inputs": [{"name": "user", "datatype": "BYTES", "shape": [2], "data": ["u1", "u2"]}, {"name": "(among)", %s}]}`, among)
		var response json.RawMessage
		if err := c.post("/v2/models/"+c.name+"/infer", json.RawMessage(request), &response); err != nil {
			c.Fatal(err)
		}
		return string(response)
	}
	c.wantParts(ask(fmt.Sprintf(`"datatype": %q, "shape": [2, 2], "data": [%s, []]`, c.datatype(), c.list(2, 1))),
		`"name":"items","datatype":"`+c.datatype()+`","shape":[2,2]`, strings.TrimSuffix(c.list(1, 2), "]")+",null,null]")
	c.wantParts(ask(`"datatype": "FP32", "shape": [1, 0], "data": []`), `"name":"items"`, `"shape":[2,0]`, `"data":[]`)

	client := servingpb.NewGRPCInferenceServiceClient(c.dial())
	about, err := client.ModelMetadata(c.Context(), &servingpb.ModelMetadataRequest{Name: c.name})
	if err != nil {
		c.Fatal(err)
	}
	if o := about.GetOutputs()[1]; o.GetName() != "items" || o.GetDatatype() != c.datatype() || !slices.Equal(o.GetShape(), []int64{-1, -1}) {
		c.Errorf("the metadata has the output %v", o)
	}
	resp, err := client.ModelInfer(c.Context(), &servingpb.ModelInferRequest{ModelName: c.name, Inputs: []*servingpb.ModelInferRequest_InferInputTensor{
		{Name: "user", Datatype: "BYTES", Shape: []int64{1}, Contents: &servingpb.InferTensorContents{BytesContents: [][]byte{[]byte("u1")}}},
	}})
	if err != nil {
		c.Fatal(err)
	}
	items, probabilities := resp.GetOutputs()[1].GetContents(), resp.GetOutputs()[2].GetContents().GetFp32Contents()
	if got := itemValues(items.GetBytesContents(), items.GetInt64Contents(), items.GetUint64Contents()); len(got) != 10 || got[0] != c.item(1) || len(probabilities) != 10 {
		c.Errorf("the typed contents are %v", resp)
	}
}

// itemValues returns the items of a tensor, which has only one of the three lists.
func itemValues(texts [][]byte, signed []int64, unsigned []uint64) (items []any) {
	for _, v := range texts {
		items = append(items, string(v))
	}
	for _, v := range signed {
		items = append(items, v)
	}
	for _, v := range unsigned {
		items = append(items, v)
	}
	return items
}

// The padding of a short list has the probability NaN. Regress gives the prediction, and Classify is refused.
func (c itemCell) checkTensorFlow() {
	client, model := tfspb.NewPredictionServiceClient(c.dial()), &tfspb.ModelSpec{Name: c.name}
	two := &tfspb.TensorShapeProto{Dim: []*tfspb.TensorShapeProto_Dim{{Size: 2}}}
	resp, err := client.Predict(c.Context(), &tfspb.PredictRequest{ModelSpec: model, Inputs: map[string]*tfspb.TensorProto{
		"user":  {Dtype: tfspb.DataType_DT_STRING, TensorShape: two, StringVal: [][]byte{[]byte("u1"), []byte("u2")}},
		"(top)": {Dtype: tfspb.DataType_DT_INT64, TensorShape: two, Int64Val: []int64{1, 3}},
	}})
	if err != nil {
		c.Fatal(err)
	}
	o, probabilities := resp.GetOutputs()["items"], resp.GetOutputs()["probabilities"].GetFloatVal()
	items := itemValues(o.GetStringVal(), o.GetInt64Val(), o.GetUint64Val())
	if len(items) != 6 || o.GetTensorShape().GetDim()[1].GetSize() != 3 || items[0] != c.item(1) || items[3] != c.item(2) || !math.IsNaN(float64(probabilities[1])) {
		c.Errorf("the answer is %v", resp)
	}

	request := map[string]any{"examples": []any{map[string]any{"user": "u1", "item": c.item(1)}, map[string]any{"user": "u1", "item": c.item(2)}}}
	var response struct{ Results []float64 }
	if err := c.post("/v1/models/"+c.name+":regress", request, &response); err != nil || response.Results[0] < 0.5 || response.Results[1] > 0.1 {
		c.Errorf("regress gives %v, %v", response, err)
	}
	c.wantError(c.post("/v1/models/"+c.name+":classify", request, &response), "predicts a number, not classes")
}
