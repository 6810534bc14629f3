package oip

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/serving"
	pb "github.com/tidemill/tidemill/serving/servingpb"
)

// Over gRPC a parameter lists the missing elements; in JSON they are null.
func TestNullsOverGRPC(t *testing.T) {
	w := start(t, serving.Config{Models: []string{"m"}})
	w.publish("m", 4)
	rows := predicttest.Rows(1, 8)
	defer rows.Release()
	missing := func(req *pb.ModelInferRequest, at string) *pb.ModelInferRequest {
		for _, in := range req.Inputs {
			in.Parameters = map[string]*pb.InferParameter{pb.ParamNulls: {ParameterChoice: &pb.InferParameter_StringParam{StringParam: at}}}
		}
		return req
	}
	code, want, body := w.post("/v2/models/m/infer", []byte(`{"inputs":[{"name":"price","datatype":"FP64","shape":[1],"data":[null]},
		{"name":"count","datatype":"INT64","shape":[1],"data":[null]},{"name":"city","datatype":"BYTES","shape":[1],"data":[null]},
		{"name":"flag","datatype":"BOOL","shape":[1],"data":[null]}]}`), nil)
	if code != 200 {
		t.Fatalf("%d %s", code, body)
	}
	for _, req := range []*pb.ModelInferRequest{missing(raw("m", rows), "0"), missing(typed("m", rows), "0")} {
		resp, err := w.client.ModelInfer(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		got := resp.GetOutputs()[0].GetContents().GetFp32Contents()
		if got == nil {
			got = fromRaw(resp.GetRawOutputContents()[0])
		}
		if got[0] != want.Outputs[0].Data[0] {
			t.Errorf("prediction %v, over HTTP %v", got, want.Outputs[0].Data)
		}
	}
	binary := func(nulls string) (int, reply) { // builds the request as tritonclient's HTTP client does
		head, tail := `{"inputs":[`, []byte{}
		for i, in := range raw("m", rows).Inputs {
			data := raw("m", rows).RawInputContents[i]
			head += fmt.Sprintf(`{"name":%q,"datatype":%q,"shape":[1],"parameters":{"binary_data_size":%d,"nulls":%s}},`, in.Name, in.Datatype, len(data), nulls)
			tail = append(tail, data...)
		}
		head = strings.TrimSuffix(head, ",") + "]}"
		code, got, _ := w.post("/v2/models/m/infer", append([]byte(head), tail...), map[string]string{headerLength: strconv.Itoa(len(head))})
		return code, got
	}
	if code, got := binary(`"0"`); code != 200 || got.Outputs[0].Data[0] != want.Outputs[0].Data[0] {
		t.Errorf("in binary over HTTP: %d %v, want %v", code, got, want.Outputs[0].Data)
	}
	for _, bad := range []string{`"1"`, `0`, `true`, `"x"`} {
		if code, _ := binary(bad); code != 400 {
			t.Errorf("nulls %s in binary over HTTP: %d", bad, code)
		}
	}
	for _, at := range []string{"1", "-1", "0,", "x"} {
		if _, err := w.client.ModelInfer(t.Context(), missing(raw("m", rows), at)); status.Code(err) != codes.InvalidArgument {
			t.Errorf("nulls %q: %v", at, err)
		}
	}
}
