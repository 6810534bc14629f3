package main

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// contentsOf maps a datatype to its field of InferTensorContents in JSON.
var contentsOf = map[string]string{"INT64": "int64_contents", "FP64": "fp64_contents", "BYTES": "bytes_contents"}

func testGRPCurl(t *testing.T, n *liveNode, cases []*clientCase) {
	t.Parallel()
	tool := grpcurl(t)
	call := func(what, body string) (string, error) {
		args := []string{"-plaintext"}
		if body != "" {
			args = append(args, "-d", "@")
		}
		out, err := pipe(t, []byte(body), tool, append(args, n.Info().GRPC, what)...)
		return string(out), err
	}
	list, err := call("list", "")
	if err != nil || !strings.Contains(list, "inference.GRPCInferenceService") || !strings.Contains(list, "grpc.health.v1.Health") {
		t.Fatalf("list: %q, %v", list, err)
	}
	if ready, err := call("inference.GRPCInferenceService/ServerReady", "{}"); err != nil || !strings.Contains(ready, `"ready": true`) {
		t.Errorf("ServerReady: %q, %v", ready, err)
	}
	for _, c := range cases {
		if health, err := call("grpc.health.v1.Health/Check", `{"service": "model/`+c.Name+`"}`); err != nil || !strings.Contains(health, "SERVING") {
			t.Errorf("health of %s: %q, %v", c.Name, health, err)
		}
		req := map[string]any{"model_name": c.Name, "id": "one"}
		var inputs []any
		for _, in := range c.Inputs {
			values := in.Data
			if text, ok := values.([]string); ok { // JSON encodes a bytes field in base64
				var raw [][]byte
				for _, s := range text {
					raw = append(raw, []byte(s))
				}
				values = raw
			}
			inputs = append(inputs, map[string]any{
				"name": in.Name, "datatype": in.Datatype, "shape": []int{clientRows}, "contents": map[string]any{contentsOf[in.Datatype]: values},
			})
		}
		req["inputs"] = inputs
		body, err := json.Marshal(req)
		if err != nil {
			t.Fatal(err)
		}
		text, err := call("inference.GRPCInferenceService/ModelInfer", string(body))
		if err != nil {
			t.Errorf("ModelInfer of %s: %v", c.Name, err)
			continue
		}
		var out struct {
			ModelName, ModelVersion, ID string
			Outputs                     []struct {
				Shape    []json.Number
				Contents struct{ FP32Contents []float64 }
			}
		}
		if err := json.Unmarshal([]byte(text), &out); err != nil || len(out.Outputs) != 1 {
			t.Errorf("%v in %s", err, text)
			continue
		}
		var shape []int64
		for _, s := range out.Outputs[0].Shape { // JSON encodes an int64 field as a string
			d, _ := s.Int64()
			shape = append(shape, d)
		}
		c.check(t, "grpcurl "+c.Name, out.ModelName, out.ModelVersion, shape, out.Outputs[0].Contents.FP32Contents)
	}
	_, err = call("inference.GRPCInferenceService/ModelInfer",
		`{"model_name": "power", "inputs": [{"name": "perod", "datatype": "FP64", "shape": [1], "contents": {"fp64_contents": [0]}}]}`)
	if err == nil || !strings.Contains(err.Error(), "InvalidArgument") || !strings.Contains(err.Error(), `did you mean "period"?`) {
		t.Errorf("a misspelt input: %v", err)
	}
}

func testCurl(t *testing.T, n *liveNode, cases []*clientCase) {
	t.Parallel()
	tool, err := exec.LookPath("curl")
	if err != nil {
		missing(t, "curl is not installed")
	}
	call := func(body string, args ...string) string {
		args = append([]string{"--silent", "--show-error", "--noproxy", "*", "--max-time", "60", "--write-out", "\n%{http_code}"}, args...)
		if body != "" {
			args = append(args, "--data-binary", "@-")
		}
		out, err := pipe(t, []byte(body), tool, args...)
		if err != nil {
			t.Fatalf("curl: %v", err)
		}
		return string(out)
	}
	base := "http://" + n.Info().HTTP + "/v2"
	for _, path := range []string{"/health/live", "/health/ready", "/models/power/ready"} {
		if out := call("", base+path); !strings.HasSuffix(out, "\n200") {
			t.Errorf("%s: %s", path, out)
		}
	}
	for _, c := range cases {
		var inputs []any
		for _, in := range c.Inputs {
			inputs = append(inputs, map[string]any{"name": in.Name, "datatype": in.Datatype, "shape": []int{clientRows}, "data": in.Data})
		}
		body, err := json.Marshal(map[string]any{"id": "one", "inputs": inputs})
		if err != nil {
			t.Fatal(err)
		}
		for _, at := range []string{"", fmt.Sprintf("/versions/%d", c.want.Version)} {
			// --compressed accepts a response in any encoding that curl supports.
			text, ok := strings.CutSuffix(call(string(body), "--compressed", base+"/models/"+c.Name+at+"/infer"), "\n200")
			var out struct {
				ModelName    string `json:"model_name"`
				ModelVersion string `json:"model_version"`
				ID           string `json:"id"`
				Outputs      []struct {
					Shape []int64
					Data  []float64
				}
			}
			if err := json.Unmarshal([]byte(text), &out); err != nil || !ok || len(out.Outputs) != 1 || out.ID != "one" {
				t.Errorf("curl %s: %v in %s", c.Name, err, text)
				continue
			}
			c.check(t, "curl "+c.Name, out.ModelName, out.ModelVersion, out.Outputs[0].Shape, out.Outputs[0].Data)
		}
	}
	for body, want := range map[string]string{
		`{"inputs": [{"name": "perod", "datatype": "FP64", "shape": [1], "data": [0]}]}`: `did you mean \"period\"?`,
		`{"inputs": `: `{"error":`,
	} {
		if out := call(body, base+"/models/power/infer"); !strings.HasSuffix(out, "\n400") || !strings.Contains(out, want) {
			t.Errorf("%s: %s", body, out)
		}
	}
}
