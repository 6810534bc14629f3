package oip

import (
	"reflect"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/tidemill/tidemill/serving"
	pb "github.com/tidemill/tidemill/serving/servingpb"
)

// If the fast decoder accepts a request, its result equals that of the generated decoder, regardless of earlier
// requests.
func TestUsualIsTheMessage(t *testing.T) {
	u, read := new(fastRequestDecoder), 0
	rapid.Check(t, func(r *rapid.T) {
		text := func(what string) string {
			return rapid.SampledFrom([]string{"", "a", "b", "é", "longer"}).Draw(r, what)
		}
		in := &pb.ModelInferRequest{ModelName: text("model"), ModelVersion: text("version"), Id: text("id")}
		for range rapid.IntRange(0, 4).Draw(r, "inputs") {
			in.Inputs = append(in.Inputs, &pb.ModelInferRequest_InferInputTensor{
				Name: text("name"), Datatype: rapid.SampledFrom([]string{"INT64", "FP32", "FP64", "BYTES", "BOOL", "INT32", "INT64", "FP32", ""}).Draw(r, "datatype"),
				Shape: rapid.SliceOfN(rapid.Int64(), 0, 3).Draw(r, "shape"),
			})
			in.RawInputContents = append(in.RawInputContents, rapid.SliceOfN(rapid.Byte(), 0, 9).Draw(r, "raw"))
		}
		switch odd := rapid.IntRange(0, 20).Draw(r, "odd"); {
		case odd == 0:
			in.RawInputContents = nil
		case odd == 1:
			in.Outputs = []*pb.ModelInferRequest_InferRequestedOutputTensor{{Name: serving.OutputName}}
		case odd == 2:
			in.Parameters = map[string]*pb.InferParameter{"timeout": {ParameterChoice: &pb.InferParameter_Int64Param{Int64Param: 7}}}
		case odd == 3 && len(in.Inputs) > 0:
			in.Inputs[0].Contents = &pb.InferTensorContents{IntContents: []int32{1}}
		}
		message, err := proto.Marshal(in)
		if err != nil {
			r.Fatal(err)
		}
		if odd := rapid.IntRange(0, 50).Draw(r, "cut"); odd == 0 && len(message) > 0 {
			message = message[:len(message)-1]
		}
		if !u.read(message) {
			return
		}
		read++
		got := new(pb.ModelInferRequest)
		if err := proto.Unmarshal(message, got); err != nil {
			r.Fatalf("read, and no message: %v", err)
		}
		want, err := requestFromProto(got)
		if err != nil {
			r.Fatalf("read, and refused: %v", err)
		}
		same := slices.EqualFunc(u.req.call.Inputs, want.call.Inputs, func(a, b serving.Input) bool {
			return a.Name == b.Name && a.Datatype == b.Datatype && slices.Equal(a.Shape, b.Shape) && a.Raw != nil && slices.Equal(a.Raw, b.Raw) && a.Nulls == b.Nulls && a.Values == nil && a.JSON == nil
		})
		a, b := u.req, *want
		a.call.Inputs, b.call.Inputs = nil, nil
		if !same || !reflect.DeepEqual(a, b) {
			r.Errorf("read as\n%+v, and not\n%+v", u.req, *want)
		}
	})
	t.Logf("%d requests were usual ones", read)
	if read == 0 {
		t.Error("no request was a usual one")
	}
}

func TestAnswerIsTheMessage(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		rows, outputs := rapid.IntRange(1, 300).Draw(r, "rows"), rapid.IntRange(1, 3).Draw(r, "outputs")
		a := &inferResult{Answer: &serving.Answer{Model: rapid.String().Draw(r, "model"), Version: rapid.Int64Min(1).Draw(r, "version"), Rows: rows, Outputs: outputs}}
		for i := range rows * outputs {
			a.Values = append(a.Values, float32(i)/7)
		}
		a.Classes = rapid.SliceOfN(rapid.String(), outputs, outputs).Draw(r, "classes")
		id := rapid.String().Draw(r, "id")
		got := new(pb.ModelInferResponse)
		if err := proto.Unmarshal(a.encodeResponse(id), got); err != nil {
			r.Fatal(err)
		}
		if want, err := responseToProto(a, id, true); err != nil || !proto.Equal(got, want) {
			r.Errorf("encoded as %v, and not %v", got, want)
		}
	})
}
