package serving_test

import (
	"bytes"
	"context"
	"runtime"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tidemill/tidemill/serving"
	tfspb "github.com/tidemill/tidemill/serving/tfs/tfspb"
)

// wire is a gRPC codec that sends its own bytes as every message.
type wire []byte

func (w wire) Marshal(any) ([]byte, error) { return w, nil }
func (wire) Unmarshal([]byte, any) error   { return nil }
func (wire) Name() string                  { return "proto" }

// A small request that would expand to a large one is refused before the memory is allocated.
func TestFewBytesDoNotBecomeMany(t *testing.T) {
	const most = 4 << 20
	e := open(t, serving.Config{MaxBody: most, MaxBodies: 4 * most})
	e.publish(1)
	ways := e.ways()
	want, _, err := ways["oip grpc"]("", row)
	if err != nil {
		t.Fatal(err)
	}
	client := tfspb.NewPredictionServiceClient(e.conn)
	empty := func(method string, field byte) func(context.Context) error {
		return func(ctx context.Context) error { // sends 2¹⁹ empty submessages in the given field
			return e.conn.Invoke(ctx, method, &emptypb.Empty{}, &emptypb.Empty{}, grpc.ForceCodec(wire(bytes.Repeat([]byte{field<<3 | 2, 0}, 1<<19))))
		}
	}
	text := strings.Repeat("x", 100<<10)
	example := exampleOf(map[string]any{"price": 0.5, "count": 3}).GetExampleList().GetExamples()[0]
	example.Features.Feature["flag"] = &tfspb.Feature{}
	var examples []*tfspb.Example
	for range 1000 {
		examples = append(examples, example)
	}
	for _, c := range []struct {
		name, says string
		send       func(context.Context) error
	}{
		{"inputs without anything", "decoded the message takes", empty("/inference.GRPCInferenceService/ModelInfer", 5)},
		{"outputs without anything", "decoded the message takes", empty("/inference.GRPCInferenceService/ModelInfer", 6)},
		{"tasks without anything", "decoded the message takes", empty("/tensorflow.serving.PredictionService/MultiInference", 1)},
		{"a task a hundred times", "100 tasks", func(ctx context.Context) error {
			task := &tfspb.InferenceTask{ModelSpec: specOf(""), MethodName: "tensorflow/serving/classify"}
			r := &tfspb.MultiInferenceRequest{Input: exampleOf(nil)}
			for range 100 {
				r.Tasks = append(r.Tasks, task)
			}
			_, err := client.MultiInference(ctx, r)
			return err
		}},
		{"a text that stands for a thousand", "expands to more than", func(ctx context.Context) error {
			all := tensorsOf(row)
			all["city"].TensorShape.Dim[0].Size, all["city"].StringVal = 1000, [][]byte{[]byte(text)}
			_, err := client.Predict(ctx, &tfspb.PredictRequest{ModelSpec: specOf(""), Inputs: all})
			return err
		}},
		{"a number that stands for a million", "expands to more than", func(ctx context.Context) error {
			all := tensorsOf(row)
			all["count"].TensorShape.Dim = append(all["count"].TensorShape.Dim, &tfspb.TensorShapeProto_Dim{Size: 1 << 20})
			_, err := client.Predict(ctx, &tfspb.PredictRequest{ModelSpec: specOf(""), Inputs: all})
			return err
		}},
		{"a context of a thousand examples", "expands to more than", func(ctx context.Context) error {
			shared := exampleOf(map[string]any{"city": text}).GetExampleList().GetExamples()[0]
			in := &tfspb.Input{Kind: &tfspb.Input_ExampleListWithContext{ExampleListWithContext: &tfspb.ExampleListWithContext{Examples: examples, Context: shared}}}
			_, err := client.Classify(ctx, &tfspb.ClassificationRequest{ModelSpec: specOf(""), Input: in})
			return err
		}},
		{"a context of a thousand examples over HTTP", "expands to more than", func(context.Context) error {
			one := `{"price":1,"count":2,"flag":true}`
			_, err := e.post("/v1/models/m:classify", []byte(`{"context":{"city":"`+text+`"},"examples":[`+strings.Repeat(one+",", 999)+one+`]}`))
			return err
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := c.send(t.Context())
			runtime.ReadMemStats(&after)
			if code := status.Code(err); code != codes.InvalidArgument && !strings.HasPrefix(err.Error(), "400") || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%v, want %q", err, c.says)
			}
			if took := after.TotalAlloc - before.TotalAlloc; took > 32<<20 {
				t.Errorf("%d MiB were allocated", took>>20)
			}
			if v, _, err := ways["oip grpc"]("", row); err != nil || v != want {
				t.Errorf("a neighbour gets %v, %v; want %v", v, err, want)
			}
			if held := e.server.Bodies().Held(); held != 0 {
				t.Errorf("%d bytes are held without a request", held)
			}
		})
	}
}
