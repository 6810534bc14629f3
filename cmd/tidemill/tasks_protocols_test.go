package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/serving/servingpb"
	"github.com/tidemill/tidemill/serving/tfs/tfspb"
)

func checkPredict(c *taskCell) {
	c.wantServed(c.predict(c.version, c.requestsFile))
	c.wantReplayed(c.predict(c.name, c.replayFile, "--replay"))
	c.refuses(task.Quantiles, "predict", c.name, "--file", c.requestsFile, "--quantiles", quantileLevels)
}

// inputColumns returns the requests by column.
func (c *taskCell) inputColumns() map[string][]string {
	columns := map[string][]string{}
	for _, r := range c.requests() {
		for name, value := range r.inputs() {
			columns[name] = append(columns[name], value)
		}
	}
	return columns
}

// wantServedColumns checks that a request has succeeded, and that the values of its outputs are the served answers.
func (c *taskCell) wantServedColumns(columns map[string][]any, err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
	var got []rowAnswer
	for name, values := range columns {
		if len(values) > shopCount { // each row has a list, and all are equally long
			var lists []any
			for list := range slices.Chunk(values, len(values)/shopCount) {
				lists = append(lists, list)
			}
			values = lists
		}
		for i, value := range values {
			if i == len(got) {
				got = append(got, rowAnswer{})
			}
			got[i][name] = value
		}
	}
	c.wantSame(got, c.served)
}

// checkNamedOutputs asks for the task's outputs by name, and then for each output that the task lacks. ask returns the
// values of each output.
func (c *taskCell) checkNamedOutputs(ask func(outputs []string) (map[string][]any, error)) {
	c.Helper()
	c.wantServedColumns(ask(c.outputNames()))
	for name, refusal := range c.absentOutputs() {
		_, err := ask([]string{name})
		c.wantRefusal(err, refusal)
	}
}

// post sends a JSON request to the node, and decodes the response. The error has the body of a refusal.
func (c *taskCell) post(path string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(c.Context(), http.MethodPost, "http://"+c.cluster.Info().HTTP+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", resp.Status, body)
	}
	return json.Unmarshal(body, response)
}

func (c *taskCell) dial() *grpc.ClientConn {
	c.Helper()
	conn, err := grpc.NewClient(c.cluster.Info().GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(func() { conn.Close() })
	return conn
}

// inferOverHTTP sends the requests with the other members of request, and returns the values of each output.
func (c *taskCell) inferOverHTTP(request map[string]any) (map[string][]any, error) {
	var inputs []any
	for name, values := range c.inputColumns() {
		inputs = append(inputs, map[string]any{"name": name, "datatype": "BYTES", "shape": []int{shopCount}, "data": values})
	}
	request["inputs"] = inputs
	var response struct {
		Outputs []struct {
			Name string
			Data []any
		}
	}
	err := c.post("/v2/models/"+c.name+"/infer", request, &response)
	columns := map[string][]any{}
	for _, o := range response.Outputs {
		columns[o.Name] = o.Data
	}
	return columns, err
}

func checkInferenceHTTP(c *taskCell) {
	c.checkNamedOutputs(func(names []string) (map[string][]any, error) {
		var outputs []any
		for _, name := range names {
			outputs = append(outputs, map[string]any{"name": name})
		}
		return c.inferOverHTTP(map[string]any{"outputs": outputs})
	})

	// Parameters add to the outputs that a request gets if it names none.
	parameters := map[string]any{"stale": true}
	if c.task.Has(task.Quantiles) {
		parameters["quantiles"] = quantileLevels
	}
	c.wantServedColumns(c.inferOverHTTP(map[string]any{"parameters": parameters}))
}

func checkInferenceGRPC(c *taskCell) {
	client := servingpb.NewGRPCInferenceServiceClient(c.dial())
	c.checkNamedOutputs(func(names []string) (map[string][]any, error) {
		req := &servingpb.ModelInferRequest{ModelName: c.name}
		for name, values := range c.inputColumns() {
			var raw []byte
			for _, v := range values {
				raw = append(binary.LittleEndian.AppendUint32(raw, uint32(len(v))), v...)
			}
			req.Inputs = append(req.Inputs, &servingpb.ModelInferRequest_InferInputTensor{Name: name, Datatype: "BYTES", Shape: []int64{shopCount}})
			req.RawInputContents = append(req.RawInputContents, raw)
		}
		for _, name := range names {
			req.Outputs = append(req.Outputs, &servingpb.ModelInferRequest_InferRequestedOutputTensor{Name: name})
		}
		resp, err := client.ModelInfer(c.Context(), req)
		columns := map[string][]any{}
		for i, raw := range resp.GetRawOutputContents() {
			o := resp.GetOutputs()[i]
			columns[o.GetName()] = decodeRawTensor(o.GetDatatype(), raw)
		}
		return columns, err
	})
}

func decodeRawTensor(datatype string, raw []byte) []any {
	switch datatype {
	case "FP32":
		return jsonNumbers(arrow.Float32Traits.CastFromBytes(raw))
	case "FP64":
		return jsonNumbers(arrow.Float64Traits.CastFromBytes(raw))
	case "INT64":
		return jsonNumbers(arrow.Int64Traits.CastFromBytes(raw))
	}
	var values []any
	for len(raw) > 0 {
		if datatype == "BOOL" {
			values = append(values, raw[0] != 0)
			raw = raw[1:]
			continue
		}
		end := 4 + binary.LittleEndian.Uint32(raw)
		values = append(values, string(raw[4:end]))
		raw = raw[end:]
	}
	return values
}

// tensorValues returns the contents of a tensor as JSON values.
func tensorValues(t *tfspb.TensorProto) []any {
	values := slices.Concat(jsonNumbers(t.GetFloatVal()), jsonNumbers(t.GetDoubleVal()), jsonNumbers(t.GetInt64Val()))
	for _, v := range t.GetBoolVal() {
		values = append(values, v)
	}
	for _, v := range t.GetStringVal() {
		values = append(values, string(v))
	}
	return values
}

// A request in this protocol cannot name its outputs. It has options for quantiles and for stale answers.
func checkTensorFlowHTTP(c *taskCell) {
	var instances []any
	for _, r := range c.requests() {
		instances = append(instances, r.inputs())
	}
	path := "/v1/models/" + c.name + ":predict"
	request := map[string]any{"instances": instances, "stale": true, "quantiles": []float64{0.1, 0.9}}
	var response struct{ Predictions []rowAnswer }
	if refusal := c.task.Check(task.Quantiles, anySubject); refusal != nil {
		c.wantRefusal(c.post(path, request, &response), refusal)
		delete(request, "quantiles")
	}
	if err := c.post(path, request, &response); err != nil {
		c.Fatal(err)
	}
	c.wantSame(response.Predictions, c.served)
}

func checkTensorFlowGRPC(c *taskCell) {
	client := tfspb.NewPredictionServiceClient(c.dial())
	c.checkNamedOutputs(func(names []string) (map[string][]any, error) {
		req := &tfspb.PredictRequest{ModelSpec: &tfspb.ModelSpec{Name: c.name}, Inputs: map[string]*tfspb.TensorProto{}, OutputFilter: names}
		for name, values := range c.inputColumns() {
			shape := &tfspb.TensorShapeProto{Dim: []*tfspb.TensorShapeProto_Dim{{Size: shopCount}}}
			tensor := &tfspb.TensorProto{Dtype: tfspb.DataType_DT_STRING, TensorShape: shape}
			for _, v := range values {
				tensor.StringVal = append(tensor.StringVal, []byte(v))
			}
			req.Inputs[name] = tensor
		}
		resp, err := client.Predict(c.Context(), req)
		columns := map[string][]any{}
		for name, o := range resp.GetOutputs() {
			columns[name] = tensorValues(o)
		}
		return columns, err
	})
}
