package serving_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/serving"
	oippb "github.com/tidemill/tidemill/serving/servingpb"
	tfspb "github.com/tidemill/tidemill/serving/tfs/tfspb"
)

// settled returns the heap size and the number of goroutines while no request is running.
func settled() (heap uint64, goroutines int) {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc, runtime.NumGoroutine()
}

// comesBack waits until the heap and the number of goroutines have returned to the given values.
func comesBack(t *testing.T, heap uint64, goroutines int) {
	t.Helper()
	http.DefaultClient.CloseIdleConnections()
	for end := time.Now().Add(30 * time.Second); ; <-time.After(20 * time.Millisecond) {
		h, g := settled()
		if h < heap+16<<20 && g < goroutines+20 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%d bytes and %d goroutines before, %d and %d after", heap, goroutines, h, g)
		}
	}
}

// Each malformed request gets an error of the right kind. The server keeps answering other requests and leaks no
// memory. These are the cases that the protocols' own tests do not cover; decode_json_tensor.go
// lists where each kind is tested.
func TestOddRequests(t *testing.T) {
	e := open(t, serving.Config{})
	e.publish(1)
	ways := e.ways()
	want, _, err := ways["oip grpc"]("", row)
	if err != nil {
		t.Fatal(err)
	}
	inference, prediction := oippb.NewGRPCInferenceServiceClient(e.conn), tfspb.NewPredictionServiceClient(e.conn)
	oip := func(edit func(*oippb.ModelInferRequest, *oippb.ModelInferRequest_InferInputTensor)) func(context.Context) error {
		return func(ctx context.Context) error {
			r := infer("", row, true)
			for i, in := range r.Inputs {
				if in.Name == "city" { // move this input to the last position
					last := len(r.Inputs) - 1
					r.Inputs[i], r.Inputs[last] = r.Inputs[last], in
					r.RawInputContents[i], r.RawInputContents[last] = r.RawInputContents[last], r.RawInputContents[i]
					edit(r, in)
					break
				}
			}
			_, err := inference.ModelInfer(ctx, r)
			return err
		}
	}
	tensor := func(name string, edit func(*tfspb.TensorProto)) func(context.Context) error {
		return func(ctx context.Context) error {
			all := tensorsOf(row)
			edit(all[name])
			_, err := prediction.Predict(ctx, &tfspb.PredictRequest{ModelSpec: specOf(""), Inputs: all})
			return err
		}
	}
	examples := func(in func() *tfspb.Input) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := prediction.Classify(ctx, &tfspb.ClassificationRequest{ModelSpec: specOf(""), Input: in()})
			return err
		}
	}
	example := func(name string, f *tfspb.Feature) func() *tfspb.Input {
		return func() *tfspb.Input {
			in := exampleOf(map[string]any{"price": 0.5, "count": 3, "city": "Oslo"})
			all := in.GetExampleList().GetExamples()[0].GetFeatures().GetFeature()
			all["flag"] = (&tfspb.Feature{})
			if f != nil {
				all[name] = f
			} else {
				delete(all, name)
			}
			return in
		}
	}
	version := func(s *tfspb.ModelSpec) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := prediction.Predict(ctx, &tfspb.PredictRequest{ModelSpec: s, Inputs: tensorsOf(row)})
			return err
		}
	}
	rest := func(path, body string) func(context.Context) error {
		return func(context.Context) error {
			_, err := e.post(path, []byte(body))
			return err
		}
	}
	city := func(text string) string {
		return `{"instances":[{"price":0.5,"count":3,"flag":true,"city":` + text + `}]}`
	}
	good := codes.OK.String()
	invalid := codes.InvalidArgument.String()
	for _, c := range []struct {
		name string
		want string // expected gRPC code, or prefix of the HTTP error text
		send func(context.Context) error
	}{
		{"a million empty texts", invalid, oip(func(r *oippb.ModelInferRequest, in *oippb.ModelInferRequest_InferInputTensor) {
			in.Shape, r.RawInputContents[len(r.RawInputContents)-1] = []int64{1 << 20}, make([]byte, 4<<20)
		})},
		{"a million empty texts in a row", invalid, oip(func(r *oippb.ModelInferRequest, in *oippb.ModelInferRequest_InferInputTensor) {
			in.Shape, r.RawInputContents[len(r.RawInputContents)-1] = []int64{1, 1 << 20}, make([]byte, 4<<20)
		})},
		{"a text of a gigabyte, of which little comes", invalid, oip(func(r *oippb.ModelInferRequest, _ *oippb.ModelInferRequest_InferInputTensor) {
			r.RawInputContents[len(r.RawInputContents)-1] = append(binary.LittleEndian.AppendUint32(nil, 1<<30), "Oslo"...)
		})},
		{"a text of fifty megabytes", good, oip(func(r *oippb.ModelInferRequest, _ *oippb.ModelInferRequest_InferInputTensor) {
			r.RawInputContents[len(r.RawInputContents)-1] = append(binary.LittleEndian.AppendUint32(nil, 50<<20), bytes.Repeat([]byte("x"), 50<<20)...)
		})},
		{"a text that is not UTF-8", invalid, oip(func(r *oippb.ModelInferRequest, _ *oippb.ModelInferRequest_InferInputTensor) {
			r.RawInputContents[len(r.RawInputContents)-1] = append(binary.LittleEndian.AppendUint32(nil, 2), 0xff, 0xfe)
		})},
		{"a city that nobody knows", good, rest("/v1/models/m:predict", city(`"Nowhere at all"`))},
		{"the largest count", good, rest("/v1/models/m:predict", strings.Replace(city(`""`), `"count":3`, `"count":9223372036854775807`, 1))},
		{"the least count", good, rest("/v1/models/m:predict", strings.Replace(city(`""`), `"count":3`, `"count":-9223372036854775808`, 1))},
		{"nothing but nulls", good, rest("/v1/models/m:predict", `{"instances":[{"price":null,"count":null,"city":null,"flag":null}]}`)},
		{"no row", invalid, tensor("count", func(t *tfspb.TensorProto) { t.Int64Val, t.TensorShape.Dim[0].Size = nil, 0 })},
		{"nine dimensions", invalid, tensor("count", func(t *tfspb.TensorProto) {
			for range 8 {
				t.TensorShape.Dim = append(t.TensorShape.Dim, &tfspb.TensorShapeProto_Dim{Size: 1})
			}
		})},
		{"dimensions whose product wraps", invalid, tensor("count", func(t *tfspb.TensorProto) {
			t.TensorShape.Dim = []*tfspb.TensorShapeProto_Dim{{Size: 16}, {Size: 1<<60 + 2}}
		})},
		{"a value for a billion", invalid, tensor("count", func(t *tfspb.TensorProto) { t.TensorShape.Dim[0].Size = 1e9 })},
		{"a resource", invalid, tensor("count", func(t *tfspb.TensorProto) { t.Dtype = 20 })},
		{"a variant", invalid, tensor("count", func(t *tfspb.TensorProto) { t.Dtype = 21 })},
		{"a reference", invalid, tensor("count", func(t *tfspb.TensorProto) { t.Dtype = 109 })},
		{"no type", invalid, tensor("count", func(t *tfspb.TensorProto) { t.Dtype = 0 })},
		{"an infinite number", invalid, tensor("price", func(t *tfspb.TensorProto) { t.DoubleVal[0] = math.Inf(1) })},
		{"an example that is fine", good, examples(example("flag", &tfspb.Feature{}))},
		{"an example with text for a number", invalid, examples(example("price", &tfspb.Feature{Kind: &tfspb.Feature_BytesList{BytesList: &tfspb.BytesList{Value: [][]byte{[]byte("dear")}}}}))},
		{"an example with a number for text", good, examples(example("city", &tfspb.Feature{Kind: &tfspb.Feature_Int64List{Int64List: &tfspb.Int64List{Value: []int64{1}}}}))},
		{"an example with bytes that are no text", invalid, examples(example("city", &tfspb.Feature{Kind: &tfspb.Feature_BytesList{BytesList: &tfspb.BytesList{Value: [][]byte{{0xff, 0xfe}}}}}))},
		{"an example with two numbers for one", invalid, examples(example("count", &tfspb.Feature{Kind: &tfspb.Feature_Int64List{Int64List: &tfspb.Int64List{Value: []int64{1, 2}}}}))},
		{"an example that lacks a feature", good, examples(example("price", nil))},
		{"no example", invalid, examples(func() *tfspb.Input { return &tfspb.Input{} })},
		{"a feature in the context too", invalid, examples(func() *tfspb.Input {
			list := example("flag", &tfspb.Feature{})().GetExampleList().GetExamples()
			return &tfspb.Input{Kind: &tfspb.Input_ExampleListWithContext{ExampleListWithContext: &tfspb.ExampleListWithContext{Examples: list, Context: list[0]}}}
		})},
		{"version 0", invalid, version(specOf("0"))},
		{"version -1", invalid, version(specOf("-1"))},
		{"the largest version", codes.NotFound.String(), version(specOf("9223372036854775807"))},
		{"a label with a slash", invalid, version(specOf("a/b"))},
		{"a label that nobody gave", invalid, version(specOf("best"))},
		{"a label with a slash over HTTP", "400", rest("/v1/models/m/labels/a%2fb:predict", city(`""`))},
		{"a million keys", "400", rest("/v1/models/m:predict", `{"instances":[{"price":1`+manyKeys(1<<20)+`}]}`)},
		{"a million keys of the Open Inference Protocol", "400", rest("/v2/models/m/infer", `{"inputs":[]`+manyKeys(1<<20)+`}`)},
		{"many keys in each of many objects within each other", "400 JSON: more than 65536 keys", rest("/v2/models/m/infer", strings.Repeat(`{"x":0`+manyKeys(5000)+`,"y":`, 20)+"0"+strings.Repeat("}", 20))},
		{"ten thousand columns", "400", rest("/v1/models/m:predict", `{"inputs":{"price":[1]`+manyKeys(10_000)+`}}`)},
		{"a body that is announced as endless", "413", func(context.Context) error { return announced(t, e.url, math.MaxInt32) }},
		{"a body of a byte too many", "413", func(context.Context) error { return announced(t, e.url, 64<<20+1) }},
		{"a deadline of a microsecond", codes.DeadlineExceeded.String(), func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, time.Microsecond)
			defer cancel()
			_, err := inference.ModelInfer(ctx, infer("", row, true))
			return err
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := c.send(t.Context())
			got := status.Code(err).String()
			if got == codes.Unknown.String() {
				got = err.Error()
			}
			if !strings.HasPrefix(got, c.want) || len(got) > 1100 {
				t.Errorf("%v, want %s", err, c.want)
			}
			if v, _, err := ways["oip grpc"]("", row); err != nil || v != want {
				t.Errorf("a neighbour gets %v, %v; want %v", v, err, want)
			}
		})
	}
	t.Run("bad rows beside good ones", func(t *testing.T) {
		bad := tensorsOf(row)
		bad["price"].DoubleVal[0] = math.Inf(1)
		var all sync.WaitGroup
		for i := range 16 {
			all.Go(func() {
				for range 25 {
					if i%2 == 0 {
						if v, _, err := e.inferred(inference.ModelInfer(t.Context(), infer("", row, true))); err != nil || v != want {
							t.Errorf("a good row gets %v, %v; want %v", v, err, want)
						}
					} else if _, err := prediction.Predict(t.Context(), &tfspb.PredictRequest{ModelSpec: specOf(""), Inputs: bad}); status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "row 0") {
						t.Errorf("a bad one gets %v", err)
					}
				}
			})
		}
		all.Wait()
	})
	t.Run("watches that are given up", func(t *testing.T) {
		heap, goroutines := settled()
		for range 500 {
			ctx, cancel := context.WithCancel(t.Context())
			w, err := healthpb.NewHealthClient(e.conn).Watch(ctx, &healthpb.HealthCheckRequest{Service: "model/m"})
			if err == nil {
				_, err = w.Recv()
			}
			if err != nil {
				t.Error(err)
			}
			cancel()
		}
		comesBack(t, heap, goroutines)
	})
	t.Run("calls that are given up while versions swap", func(t *testing.T) {
		heap, goroutines := settled()
		var all sync.WaitGroup
		for i := range 8 {
			all.Go(func() {
				for k := range 50 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i*k)*5*time.Microsecond)
					v, by, err := e.inferred(inference.ModelInfer(ctx, infer("", row, k%2 == 0)))
					if c := status.Code(err); err != nil && c != codes.DeadlineExceeded && c != codes.Unavailable {
						t.Errorf("%v of version %s: %v", v, by, err)
					}
					cancel()
				}
			})
		}
		for n := int64(2); n < 6; n++ {
			e.publish(n)
		}
		all.Wait()
		comesBack(t, heap+8<<20, goroutines) // allow for the former champions, which stay loaded
	})
}

func manyKeys(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `,"k%d":0`, i)
	}
	return b.String()
}

// announced sends only the headers of a request, which declare a body of the given length.
func announced(t *testing.T, url string, length int64) error {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	fmt.Fprintf(conn, "POST /v2/models/m/infer HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", length)
	answer := make([]byte, 12)
	if _, err := io.ReadFull(conn, answer); err != nil {
		t.Fatal(err)
	}
	return errors.New(string(answer[len("HTTP/1.1 "):]))
}

// gRPC messages and HTTP bodies share one memory limit. Requests beyond it are refused with a retryable error, while
// small requests still succeed.
func TestOneBoundForAllBodies(t *testing.T) {
	const most = 8 << 20
	e := open(t, serving.Config{MaxBodies: most})
	e.publish(1)
	ways := e.ways()
	small := func() {
		t.Helper()
		for _, way := range []string{"oip grpc", "oip http", "tfs grpc predict"} {
			if _, _, err := ways[way]("", row); err != nil {
				t.Errorf("a small request by %s: %v", way, err)
			}
		}
	}
	small()
	heap, goroutines := settled()
	large := func(conn *grpc.ClientConn, size int) error {
		return conn.Invoke(t.Context(), "/inference.GRPCInferenceService/ModelInfer", &emptypb.Empty{}, &emptypb.Empty{}, grpc.ForceCodec(filled(size)))
	}
	if err := large(e.conn, 12<<20); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "try again") {
		t.Errorf("a message beyond the bound: %v", err)
	}
	small()
	allGivenBack(t, e.server)
	// the message is read, and then rejected because it names no model
	if err := large(e.conn, 3<<20); status.Code(err) != codes.InvalidArgument {
		t.Errorf("a message within the bound: %v", err)
	}
	if _, err := e.post("/v2/models/m/infer", bytes.Repeat([]byte(" "), 12<<20)); err == nil || !strings.HasPrefix(err.Error(), "503") {
		t.Errorf("a body beyond the bound: %v", err)
	}
	small()
	comesBack(t, heap, goroutines)
	allGivenBack(t, e.server)
}

// allGivenBack waits until the memory budget for requests is unused. A refused call returns its bytes only after the
// client has the response.
func allGivenBack(t *testing.T, s *serving.Server) {
	t.Helper()
	for end := time.Now().Add(time.Minute); s.Bodies().Held() != 0; retry.Sleep(t.Context(), time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d bytes are held without a request", s.Bodies().Held())
		}
	}
}

// A client that may only check health cannot fill the server's memory with the service names of long-lived watches.
func TestWatchesAreCounted(t *testing.T) {
	e := open(t, serving.Config{MaxBodies: 8 << 20})
	e.publish(1)
	heap, goroutines := settled()
	ctx, cancel := context.WithCancel(t.Context())
	refused := 0
	for i := range 20 {
		w, err := healthpb.NewHealthClient(e.conn).Watch(ctx, &healthpb.HealthCheckRequest{Service: fmt.Sprint(i) + strings.Repeat("x", 1<<20)})
		if err == nil {
			_, err = w.Recv()
		}
		if status.Code(err) == codes.Unavailable {
			refused++
		} else if err != nil {
			t.Error(err)
		}
	}
	if refused < 12 {
		t.Errorf("%d of 20 watches of a megabyte each are refused", refused)
	}
	if r, err := healthpb.NewHealthClient(e.conn).Check(t.Context(), &healthpb.HealthCheckRequest{}); err != nil || r.GetStatus() != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("a probe beside them: %v, %v", r, err)
	}
	cancel()
	comesBack(t, heap, goroutines)
	allGivenBack(t, e.server)
}

// filled is a gRPC codec that sends a message of the given size with one unknown field.
type filled int

func (f filled) Marshal(any) ([]byte, error) {
	b := make([]byte, int(f))
	copy(b, binary.AppendUvarint([]byte{0xfa, 0x07}, uint64(int(f)-6))) // tag of field 127 with the length-delimited wire type
	return b, nil
}
func (filled) Unmarshal([]byte, any) error { return nil }
func (filled) Name() string                { return "proto" }
