package serving_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/serving/kserve"
	"github.com/tidemill/tidemill/serving/oip"
	oippb "github.com/tidemill/tidemill/serving/servingpb"
	"github.com/tidemill/tidemill/serving/tfs"
	tfspb "github.com/tidemill/tidemill/serving/tfs/tfspb"
)

// endpoint is a server with every protocol on both listeners, as in a real node.
type endpoint struct {
	t      *testing.T
	store  *blob.Bucket
	server *serving.Server
	conn   *grpc.ClientConn
	url    string
	live   chan int64
	seq    int64
}

func open(t *testing.T, cfg serving.Config) *endpoint {
	t.Helper()
	e := &endpoint{t: t, store: memblob.OpenBucket(nil), live: make(chan int64, 100)}
	cfg.Store, cfg.Models, cfg.Poll = e.store, []string{"m"}, time.Hour // tests call Hint instead of waiting for a poll
	cfg.OnLive = func(_ string, version int64, _ tidemill.Cut, _ time.Time) { e.live <- version }
	s, err := serving.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	e.server = s
	protocols := []serving.Protocol{s.Common(), oip.New(s), tfs.New(s), kserve.New(s)}
	predicts := map[string]bool{}
	for _, p := range protocols {
		for m, v := range p.Methods {
			predicts[m] = v == serving.Predict
		}
	}
	g := rpc.NewServer(rpc.ServerConfig{
		Authorize: func(context.Context, string) error { return nil },
		Admit: func(ctx context.Context, method string) (context.Context, error) {
			if predicts[method] {
				return s.Admit(ctx, "grpc", "")
			}
			return ctx, nil
		},
	})
	for _, p := range protocols {
		if p.Register != nil {
			p.Register(g)
		}
	}
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 2)
	go func() { done <- s.Run(ctx) }()
	go func() { done <- rpc.Serve(ctx, g, s.Bodies().Listen(lis), time.Second) }()
	if e.conn, err = grpc.NewClient(lis.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(1<<30))); err != nil {
		t.Fatal(err)
	}
	web := httptest.NewServer(s.Handler(nil, protocols...))
	e.url = web.URL
	t.Cleanup(func() {
		e.conn.Close()
		http.DefaultClient.CloseIdleConnections()
		web.Close()
		cancel()
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		e.store.Close()
	})
	return e
}

// publish stores version n and makes it the serving version.
func (e *endpoint) publish(n int64) {
	e.t.Helper()
	e.put(predicttest.RandomVersionFiles(e.t, "m", n))
}

// put stores the given files as a version of model m, and makes it the serving version.
func (e *endpoint) put(files *snapshot.VersionFiles) {
	e.t.Helper()
	n := files.Version.Number
	if err := snapshot.WriteVersion(e.t.Context(), e.store, files); err != nil {
		e.t.Fatal(err)
	}
	chain, err := registry.ChampionChain(e.store, "m")
	if err != nil {
		e.t.Fatal(err)
	}
	e.seq++
	if err := registry.AppendChampion(e.t.Context(), chain, tidemill.Champion{Model: "m", Seq: e.seq, Version: n, Kind: "gate", By: "gate", Why: "test"}); err != nil {
		e.t.Fatal(err)
	}
	e.server.Hint("m")
	for {
		select {
		case v := <-e.live:
			if v == n {
				return
			}
		case <-time.After(time.Minute):
			e.t.Fatalf("version %d did not become live", n)
		}
	}
}

// row is a valid request row. Some tests add further columns.
var row = map[string]any{"price": 0.5, "count": 3, "city": "Oslo", "flag": true}

// with returns a copy of the valid test row, extended by the named column.
func with(name string) map[string]any {
	all := map[string]any{}
	for k, v := range row {
		all[k] = v
	}
	if name != "" {
		all[name] = 1
	}
	return all
}

// post sends an HTTP request and returns the decoded JSON response, or its error.
func (e *endpoint) post(path string, body []byte, header ...string) (map[string]any, error) {
	e.t.Helper()
	req, err := http.NewRequest(http.MethodPost, e.url+path, bytes.NewReader(body))
	if err != nil {
		e.t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		e.t.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		e.t.Fatal(err)
	}
	var out map[string]any
	if err := json.Unmarshal(data, &out); err != nil {
		e.t.Fatalf("%s: %s: %v in %q", path, resp.Status, err, data)
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%d %v", resp.StatusCode, out["error"])
	}
	return out, nil
}

func jsonOf(t *testing.T, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// infer builds an Open Inference Protocol request for one row.
func infer(version string, columns map[string]any, raw bool) *oippb.ModelInferRequest {
	r := &oippb.ModelInferRequest{ModelName: "m", ModelVersion: version}
	for name, v := range columns {
		in := &oippb.ModelInferRequest_InferInputTensor{Name: name, Shape: []int64{1}, Contents: &oippb.InferTensorContents{}}
		var b []byte
		switch v := v.(type) {
		case float64:
			in.Datatype, in.Contents.Fp64Contents = "FP64", []float64{v}
			b = binary.LittleEndian.AppendUint64(nil, math.Float64bits(v))
		case int:
			in.Datatype, in.Contents.Int64Contents = "INT64", []int64{int64(v)}
			b = binary.LittleEndian.AppendUint64(nil, uint64(v))
		case string:
			in.Datatype, in.Contents.BytesContents = "BYTES", [][]byte{[]byte(v)}
			b = append(binary.LittleEndian.AppendUint32(nil, uint32(len(v))), v...)
		case bool:
			in.Datatype, in.Contents.BoolContents = "BOOL", []bool{v}
			b = []byte{1}
		}
		if raw {
			in.Contents = nil
			r.RawInputContents = append(r.RawInputContents, b)
		}
		r.Inputs = append(r.Inputs, in)
	}
	return r
}

func (e *endpoint) inferred(r *oippb.ModelInferResponse, err error) (float64, string, error) {
	if err != nil {
		return 0, "", err
	}
	if raw := r.GetRawOutputContents(); len(raw) > 0 {
		return float64(math.Float32frombits(binary.LittleEndian.Uint32(raw[0]))), r.GetModelVersion(), nil
	}
	return float64(r.GetOutputs()[0].GetContents().GetFp32Contents()[0]), r.GetModelVersion(), nil
}

// specOf names a version as TensorFlow Serving's clients do.
func specOf(version string) *tfspb.ModelSpec {
	s := &tfspb.ModelSpec{Name: "m"}
	if n, err := strconv.ParseInt(version, 10, 64); err == nil {
		s.VersionChoice = &tfspb.ModelSpec_Version{Version: wrapperspb.Int64(n)}
	} else if version != "" {
		s.VersionChoice = &tfspb.ModelSpec_VersionLabel{VersionLabel: version}
	}
	return s
}

func pathOf(version string) string {
	if _, err := strconv.Atoi(version); err == nil {
		return "/v1/models/m/versions/" + version
	} else if version != "" {
		return "/v1/models/m/labels/" + version
	}
	return "/v1/models/m"
}

func exampleOf(columns map[string]any) *tfspb.Input {
	all := map[string]*tfspb.Feature{}
	for name, v := range columns {
		switch v := v.(type) {
		case float64:
			all[name] = &tfspb.Feature{Kind: &tfspb.Feature_FloatList{FloatList: &tfspb.FloatList{Value: []float32{float32(v)}}}}
		case int:
			all[name] = &tfspb.Feature{Kind: &tfspb.Feature_Int64List{Int64List: &tfspb.Int64List{Value: []int64{int64(v)}}}}
		case string:
			all[name] = &tfspb.Feature{Kind: &tfspb.Feature_BytesList{BytesList: &tfspb.BytesList{Value: [][]byte{[]byte(v)}}}}
		}
	}
	return &tfspb.Input{Kind: &tfspb.Input_ExampleList{ExampleList: &tfspb.ExampleList{Examples: []*tfspb.Example{{Features: &tfspb.Features{Feature: all}}}}}}
}

func tensorsOf(columns map[string]any) map[string]*tfspb.TensorProto {
	all := map[string]*tfspb.TensorProto{}
	for name, v := range columns {
		t := &tfspb.TensorProto{TensorShape: &tfspb.TensorShapeProto{Dim: []*tfspb.TensorShapeProto_Dim{{Size: 1}}}}
		switch v := v.(type) {
		case float64:
			t.Dtype, t.DoubleVal = tfspb.DataType_DT_DOUBLE, []float64{v}
		case int:
			t.Dtype, t.Int64Val = tfspb.DataType_DT_INT64, []int64{int64(v)}
		case string:
			t.Dtype, t.StringVal = tfspb.DataType_DT_STRING, [][]byte{[]byte(v)}
		case bool:
			t.Dtype, t.BoolVal = tfspb.DataType_DT_BOOL, []bool{v}
		}
		all[name] = t
	}
	return all
}

// ways returns a function for each protocol and encoding. Each predicts one row, and also returns the answering version
// if the protocol reports it.
func (e *endpoint) ways() map[string]func(version string, columns map[string]any) (float64, string, error) {
	inference, prediction := oippb.NewGRPCInferenceServiceClient(e.conn), tfspb.NewPredictionServiceClient(e.conn)
	ctx := e.t.Context()
	v2 := func(version string) string {
		if version != "" {
			return "/v2/models/m/versions/" + version + "/infer"
		}
		return "/v2/models/m/infer"
	}
	first := func(out map[string]any, err error, member string) (float64, string, error) {
		if err != nil {
			return 0, "", err
		}
		return out[member].([]any)[0].(float64), "", nil
	}
	return map[string]func(string, map[string]any) (float64, string, error){
		"oip grpc": func(version string, c map[string]any) (float64, string, error) {
			return e.inferred(inference.ModelInfer(ctx, infer(version, c, false)))
		},
		"oip grpc raw": func(version string, c map[string]any) (float64, string, error) {
			return e.inferred(inference.ModelInfer(ctx, infer(version, c, true)))
		},
		"oip grpc stream": func(version string, c map[string]any) (float64, string, error) {
			s, err := inference.ModelStreamInfer(ctx)
			if err != nil {
				return 0, "", err
			}
			if err := errors.Join(s.Send(infer(version, c, true)), s.CloseSend()); err != nil {
				return 0, "", err
			}
			r, err := s.Recv()
			if err == nil && r.GetErrorMessage() != "" {
				err = errors.New(r.GetErrorMessage())
			}
			v, by, err := e.inferred(r.GetInferResponse(), err)
			if _, end := s.Recv(); !errors.Is(end, io.EOF) {
				e.t.Errorf("the stream goes on: %v", end)
			}
			return v, by, err
		},
		"oip http": func(version string, c map[string]any) (float64, string, error) {
			var inputs []any
			for name, v := range c {
				kind := map[string]string{"float64": "FP64", "int": "INT64", "string": "BYTES", "bool": "BOOL"}[fmt.Sprintf("%T", v)]
				inputs = append(inputs, map[string]any{"name": name, "datatype": kind, "shape": []int{1}, "parameters": nil, "data": []any{v}})
			}
			out, err := e.post(v2(version), jsonOf(e.t, map[string]any{"id": nil, "parameters": nil, "inputs": inputs, "outputs": []any{map[string]any{"name": "prediction", "parameters": nil}}}))
			if err != nil {
				return 0, "", err
			}
			return out["outputs"].([]any)[0].(map[string]any)["data"].([]any)[0].(float64), out["model_version"].(string), nil
		},
		"oip http binary": func(version string, c map[string]any) (float64, string, error) {
			r := infer(version, c, true)
			var inputs []any
			for i, in := range r.Inputs {
				inputs = append(inputs, map[string]any{"name": in.Name, "datatype": in.Datatype, "shape": []int{1}, "parameters": map[string]int{"binary_data_size": len(r.RawInputContents[i])}})
			}
			head := jsonOf(e.t, map[string]any{"inputs": inputs})
			out, err := e.post(v2(version), append(head, bytes.Join(r.RawInputContents, nil)...), "Inference-Header-Content-Length", strconv.Itoa(len(head)))
			if err != nil {
				return 0, "", err
			}
			return out["outputs"].([]any)[0].(map[string]any)["data"].([]any)[0].(float64), out["model_version"].(string), nil
		},
		"tfs grpc predict": func(version string, c map[string]any) (float64, string, error) {
			r, err := prediction.Predict(ctx, &tfspb.PredictRequest{ModelSpec: specOf(version), Inputs: tensorsOf(c)})
			if err != nil {
				return 0, "", err
			}
			return float64(r.GetOutputs()["prediction"].GetFloatVal()[0]), strconv.FormatInt(r.GetModelSpec().GetVersion().GetValue(), 10), nil
		},
		"tfs rest rows": func(version string, c map[string]any) (float64, string, error) {
			out, err := e.post(pathOf(version)+":predict", jsonOf(e.t, map[string]any{"instances": []any{c}}))
			return first(out, err, "predictions")
		},
		"tfs rest columns": func(version string, c map[string]any) (float64, string, error) {
			columns := map[string]any{}
			for name, v := range c {
				columns[name] = []any{v}
			}
			out, err := e.post(pathOf(version)+":predict", jsonOf(e.t, map[string]any{"inputs": columns}))
			return first(out, err, "outputs")
		},
		"tfs rest regress": func(version string, c map[string]any) (float64, string, error) {
			out, err := e.post(pathOf(version)+":regress", jsonOf(e.t, map[string]any{"examples": []any{c}}))
			return first(out, err, "results")
		},
	}
}

// Every protocol ignores a topic column that the version does not use, so that a job can change without breaking
// clients. A misspelled column is refused, with a suggestion for the intended name.
func TestColumnsOfTheTopic(t *testing.T) {
	e := open(t, serving.Config{})
	e.publish(1)
	for name, ask := range e.ways() {
		t.Run(name, func(t *testing.T) {
			want, _, err := ask("", row)
			if err != nil {
				t.Fatal(err)
			}
			if got, _, err := ask("", with("y")); err != nil || float32(got) != float32(want) {
				t.Errorf("with a column that is not used: %v, %v; want %v", got, err, want)
			}
			misspelled := with("pricce")
			delete(misspelled, "price")
			if _, _, err := ask("", misspelled); err == nil || !strings.Contains(err.Error(), `did you mean "price"`) {
				t.Errorf("with an unknown column: %v", err)
			}
		})
	}
	prediction := tfspb.NewPredictionServiceClient(e.conn)
	for more, fine := range map[string]bool{"": true, "y": true, "pricce": false} {
		c := map[string]any{"price": 0.5, "count": 3, "city": "Oslo", "flag": 1}
		if more != "" {
			c[more] = 1
		}
		if !fine {
			delete(c, "price")
		}
		in := exampleOf(c)
		// TensorFlow examples have no boolean type, so send a missing value
		in.GetExampleList().GetExamples()[0].GetFeatures().GetFeature()["flag"] = &tfspb.Feature{}
		_, classified := prediction.Classify(t.Context(), &tfspb.ClassificationRequest{ModelSpec: specOf(""), Input: in})
		_, regressed := prediction.Regress(t.Context(), &tfspb.RegressionRequest{ModelSpec: specOf(""), Input: in})
		for _, err := range []error{classified, regressed} {
			if (err == nil) != fine || !fine && !strings.Contains(err.Error(), `did you mean "price"`) {
				t.Errorf("examples with column %q: %v", more, err)
			}
		}
	}
}

// Every protocol accepts a version by number, as champion or previous, and by a user-defined label.
func TestVersionsByName(t *testing.T) {
	e := open(t, serving.Config{})
	for n := int64(1); n <= 4; n++ {
		e.publish(n)
	}
	ways := e.ways()
	answers := map[string]float64{}
	label := func(name string, version int64) {
		t.Helper()
		if _, err := registry.SetVersionLabel(t.Context(), e.store, registry.Labels{Model: "m", Name: name, Version: version, By: "me", At: time.Now()}); err != nil {
			t.Fatal(err)
		}
		e.server.Hint("m")
	}
	settles := func(name, want string) {
		t.Helper()
		for end := time.Now().Add(time.Minute); ; e.server.Hint("m") {
			_, by, err := ways["oip grpc"](name, row)
			if by == want && (err == nil) == (want != "") {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("%s is answered by %q, %v; want %q", name, by, err, want)
			}
		}
	}
	label("canary", 1) // version 1 is no longer a kept champion, so it must be loaded again
	settles("canary", "1")
	for _, n := range []string{"1", "3", "4"} {
		v, by, err := ways["oip grpc"](n, row)
		if err != nil || by != n {
			t.Fatalf("version %s: %s, %v", n, by, err)
		}
		answers[n] = v
	}
	for name, ask := range ways {
		for version, want := range map[string]string{"": "4", "4": "4", "3": "3", "champion": "4", "previous": "3", "canary": "1", "1": "1"} {
			v, by, err := ask(version, row)
			if err != nil || float32(v) != float32(answers[want]) || by != "" && by != want {
				t.Errorf("%s, version %q: %v of %q, %v; want %v of %s", name, version, v, by, err, answers[want], want)
			}
		}
		if _, _, err := ask("nobody", row); err == nil || !strings.Contains(err.Error(), "champion, previous, canary") {
			t.Errorf("%s, an unknown label: %v", name, err)
		}
	}
	label("canary", 3) // version 3 is loaded, so the label moves at once
	settles("canary", "3")
	settles("previous", "3")
	label("canary", 0)
	settles("canary", "")
	if _, _, err := ways["oip grpc"]("1", row); status.Code(err).String() != "NotFound" {
		t.Errorf("a version without its label: %v", err)
	}
}
