package tfs

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"go.uber.org/goleak"
	"gocloud.dev/blob/memblob"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/serving"
	"github.com/tidemill/tidemill/serving/kserve"
	pb "github.com/tidemill/tidemill/serving/tfs/tfspb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// start serves version 3 of model m over REST and gRPC, and returns its expected predictions for rows.
func start(t *testing.T, rows arrow.RecordBatch) (url string, conn *grpc.ClientConn, want []float32) {
	t.Helper()
	return startVersion(t, predicttest.RandomVersionFiles(t, "m", 3), rows)
}

// startVersion is like start, for the given files of that version.
func startVersion(t *testing.T, files *snapshot.VersionFiles, rows arrow.RecordBatch) (url string, conn *grpc.ClientConn, want []float32) {
	t.Helper()
	store := memblob.OpenBucket(nil)
	if err := snapshot.WriteVersion(t.Context(), store, files); err != nil {
		t.Fatal(err)
	}
	chain, err := registry.ChampionChain(store, "m")
	if err != nil {
		t.Fatal(err)
	}
	if err := registry.AppendChampion(t.Context(), chain, tidemill.Champion{Model: "m", Seq: 1, Version: 3, Kind: "gate", By: "gate", Why: "test"}); err != nil {
		t.Fatal(err)
	}
	live := make(chan struct{}, 1)
	s, err := serving.New(serving.Config{Store: store, Models: []string{"m", "empty"}, Isolator: predicttest.StandIn{}, Events: serving.Events{OnLive: func(string, int64, tidemill.Cut, time.Time) { live <- struct{}{} }}})
	if err != nil {
		t.Fatal(err)
	}
	g := rpc.NewServer(rpc.ServerConfig{Authorize: func(context.Context, string) error { return nil }})
	New(s).Register(g)
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 2)
	go func() { done <- s.Run(ctx) }()
	go func() { done <- rpc.Serve(ctx, g, lis, 5*time.Second) }()
	if conn, err = grpc.NewClient(lis.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials())); err != nil {
		t.Fatal(err)
	}
	web := httptest.NewServer(s.Handler(nil, New(s), kserve.New(s)))
	t.Cleanup(func() {
		web.Close()
		conn.Close()
		http.DefaultClient.CloseIdleConnections()
		cancel()
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		store.Close()
	})
	select {
	case <-live:
	case <-time.After(20 * time.Second):
		t.Fatal("the version did not become live")
	}
	m, err := predict.LoadWithCrashIsolation(files, predicttest.StandIn{})
	if err != nil {
		t.Fatal(err)
	}
	if want, err = m.NewScorer().Predict(nil, rows); err != nil {
		t.Fatal(err)
	}
	return web.URL, conn, want
}

// row formats row i as JSON, and encloses each value in the two given strings.
func row(rows arrow.RecordBatch, i int, open, end string) string {
	return fmt.Sprintf(`{"price":%[1]s%[3]v%[2]s,"count":%[1]s%[4]d%[2]s,"city":%[1]s%[5]q%[2]s,"flag":%[1]s%[6]v%[2]s}`, open, end,
		rows.Column(0).(*array.Float64).Value(i), rows.Column(1).(*array.Int64).Value(i), rows.Column(2).(*array.String).Value(i), rows.Column(3).(*array.Boolean).Value(i))
}

// post sends body, and returns the status and the only member of the response.
func post(t *testing.T, url, body string) (code int, member string, value json.RawMessage) {
	t.Helper()
	resp, err := http.Post(url, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	answer := map[string]json.RawMessage{}
	if err := json.Unmarshal(data, &answer); err != nil || len(answer) != 1 {
		t.Fatalf("%s answered %s", url, data)
	}
	for member, value = range answer {
	}
	return resp.StatusCode, member, value
}

func checkNumbers(t *testing.T, who string, value json.RawMessage, want []float32) {
	t.Helper()
	var got []float32
	if err := json.Unmarshal(value, &got); err != nil {
		t.Fatalf("%s: %v in %s", who, err, value)
	}
	check(t, who, got, want)
}

func check(t *testing.T, who string, got, want []float32) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%s: %d predictions of %d rows", who, len(got), len(want))
	}
	for i := range got {
		if math.Float32bits(got[i]) != math.Float32bits(want[i]) {
			t.Errorf("%s: row %d: %v, want %v", who, i, got[i], want[i])
		}
	}
}

func TestREST(t *testing.T) {
	rows := predicttest.Rows(5, 1)
	defer rows.Release()
	url, _, want := start(t, rows)
	model := url + "/v1/models/m"
	var plain, wrapped []string
	columns := map[string][]json.RawMessage{}
	for i := range want {
		plain = append(plain, row(rows, i, "", ""))
		wrapped = append(wrapped, row(rows, i, "[", "]"))
		var values map[string]json.RawMessage
		if err := json.Unmarshal([]byte(plain[i]), &values); err != nil {
			t.Fatal(err)
		}
		for name, v := range values {
			columns[name] = append(columns[name], v)
		}
	}
	byColumn, err := json.Marshal(columns)
	if err != nil {
		t.Fatal(err)
	}
	all := strings.Join(plain, ",")
	for _, c := range []struct{ who, path, body, member string }{
		{"rows", ":predict", `{"instances":[` + all + `]}`, "predictions"},
		{"rows of lists", ":predict", `{"signature_name":"serving_default","instances":[` + strings.Join(wrapped, ",") + `]}`, "predictions"},
		{"columns", ":predict", `{"inputs":` + string(byColumn) + `}`, "outputs"},
		{"a version", "/versions/3:PREDICT", `{"instances":[` + all + `]}`, "predictions"},
		{"a label", "/labels/champion:predict", `{"instances":[` + all + `]}`, "predictions"},
		{"examples", ":regress", `{"examples":[` + all + `]}`, "results"},
	} {
		code, member, value := post(t, model+c.path, c.body)
		if code != http.StatusOK || member != c.member {
			t.Fatalf("%s: %d, %s: %s", c.who, code, member, value)
		}
		checkNumbers(t, c.who, value, want)
	}

	_, _, value := post(t, model+":classify", `{"context":{"flag":true},"examples":[{"price":1,"count":2,"city":"Oslo"}]}`)
	var classes [][][2]any
	if err := json.Unmarshal(value, &classes); err != nil || len(classes) != 1 || len(classes[0]) != 2 || classes[0][0][0] != "0" || classes[0][1][0] != "1" {
		t.Fatalf("%v: %s", err, value)
	}
	if sum := classes[0][0][1].(float64) + classes[0][1][1].(float64); math.Abs(sum-1) > 1e-6 {
		t.Errorf("the classes' scores add up to %v", sum)
	}

	// A base64 value is equivalent to the text that it encodes. A value that only some rows have is missing in the
	// others.
	one := `{"price":1,"count":2,"city":%s,"flag":true}`
	_, _, text := post(t, model+":predict", fmt.Sprintf(`{"instances":[`+one+`]}`, `"Oslo"`))
	_, _, encoded := post(t, model+":predict", fmt.Sprintf(`{"instances":[`+one+`]}`, `{"b64":"T3Nsbw=="}`))
	if string(text) != string(encoded) {
		t.Errorf("%s for text, %s for the same in base64", text, encoded)
	}
	_, _, null := post(t, model+":predict", fmt.Sprintf(`{"instances":[`+one+`,`+one+`]}`, "null", `"Oslo"`))
	_, _, absent := post(t, model+":predict", `{"instances":[{"price":1,"count":2,"flag":true},`+fmt.Sprintf(one, `"Oslo"`)+`]}`)
	if string(null) != string(absent) || string(null) == string(text) {
		t.Errorf("%s for null, %s for an absent value", null, absent)
	}
}

func TestRESTRefuses(t *testing.T) {
	rows := predicttest.Rows(1, 1)
	defer rows.Release()
	url, _, _ := start(t, rows)
	good := `{"instances":[` + row(rows, 0, "", "") + `]}`
	for _, c := range []struct {
		path, body string
		code       int
		says       string
	}{
		{"m:predict", `{"instances":[{"count":2,"city":"Oslo","flag":true,"pric":1}]}`, 400, `did you mean \"price\"`},
		{"m:predict", `{"instances":[{"price":"dear","count":2,"city":"Oslo","flag":true}]}`, 400, "price"},
		{"m:predict", `{"instances":[1,2]}`, 400, "values without names"},
		{"m:predict", `{"instances":[[1,2,3]]}`, 400, "values without names"},
		{"m:predict", `{"instances":[]}`, 400, "no instances"},
		{"m:predict", `{"instances":[{"price":[1,2],"count":2,"city":"Oslo","flag":true}]}`, 400, "2 elements per row"},
		{"m:predict", `{"inputs":{"price":1}}`, 400, "not an array"},
		{"m:predict", `{"inputs":{"price":[1]},"instances":[]}`, 400, "instances and inputs"},
		{"m:predict", `{"instances":`, 400, "not a valid JSON prediction request"},
		{"m:predict", good + good, 400, "extra data"},
		{"m:predict", `{"instances":[{"price":1,"price":2}]}`, 400, "given twice"},
		{"m:predict", "{\"instances\":[{\"city\":\"\xff\"}]}", 400, "UTF-8"},
		{"m:predict", `{"instances":[` + strings.Repeat("[", 120) + strings.Repeat("]", 120) + `]}`, 400, "nested"},
		{"m:predict", `{"instances":[` + strings.Repeat("1,", 1<<20) + `1]}`, 400, "more than 1024 rows"},
		{"m:predict", `{"inputs":{"price":[` + strings.Repeat("1,", 1<<20) + `1]}}`, 400, "more than 1024 rows"},
		{"m:predict", `{"instances":[{"price":1e400,"count":2,"city":"Oslo","flag":true}]}`, 400, "too large"},
		{"m:predict", `{"instances":[{"price":-Infinity,"count":2,"city":"Oslo","flag":true}]}`, 400, "a number is expected"},
		{"m:predict", `{"instances":[{"price":1,"count":2,"city":"Oslo","flag":true},{"price":1,"count":"many","city":"Oslo","flag":true}]}`, 400, "count\\\": row 1"},
		{"m:predict", `{"instances":[{"price":1,"count":2,"city":"Oslo","flag":true},{"price":"dear","count":2,"city":"Oslo","flag":true}]}`, 400, "price\\\": row 1"},
		{"m:predict", `{"instances":[{"price":1,"count":18446744073709551616,"city":"Oslo","flag":true}]}`, 400, "count"},
		{"m:predict", `{"instances":[{"price":1,"count":2,"city":{"b64":"!"},"flag":true}]}`, 400, "not valid base64"},
		{"m:predict", `{"instances":[{"price":1,"count":2,"city":{"b64":"AA==","x":1},"flag":true}]}`, 400, `no input \"city.b64\"`},
		{"m:predict", `{"instances":[{"price":[1]},{"price":[1,2]}]}`, 400, "a different number"},
		{"m:predict", `{"instances":[{"price":[1]},{"price":1}]}`, 400, "not an array"},
		{"m:predict", `{}`, 400, "no instances"},
		{"m:predict", "\ufeff" + good, 400, "not a valid JSON prediction request"},
		{"m:predict", good[:len(good)-1], 400, "not a valid JSON prediction request"},
		{"m:predict", "", 400, "not a valid JSON prediction request"},
		{"m:predict", "null", 400, "not a valid JSON prediction request"},
		{"m/versions/0:predict", good, 400, "whole number"},
		{"m/versions/-1:predict", good, 400, "whole number"},
		{"m/versions/1/labels/champion:predict", good, 404, "no such route"},
		{"m:predict", strings.Replace(good, "{", `{"signature_name":"other",`, 1), 400, "serving_default"},
		{"m:classify", good, 400, "no examples"},
		{"m:explain", good, 400, "predict, classify or regress"},
		{"m/versions/4:predict", good, 404, "4"},
		{"m/labels/best:predict", good, 400, "champion"},
		{"n:predict", good, 404, "n"},
		{"empty:predict", good, 503, "no published version"},
		{"m/other", good, 404, "/v1/models/NAME:predict"},
	} {
		code, member, value := post(t, url+"/v1/models/"+c.path, c.body)
		if code != c.code || member != "error" || !strings.Contains(string(value), c.says) {
			t.Errorf("%s %s: %d, %s: %s; want %d with %q", c.path, c.body, code, member, value, c.code, c.says)
		}
	}
}

func TestRESTDescribes(t *testing.T) {
	rows := predicttest.Rows(1, 1)
	defer rows.Release()
	url, _, _ := start(t, rows)
	for path, want := range map[string]string{
		"/v1/models":            `{"models":["empty","m"]}`,
		"/v1/models/m":          `{"model_version_status":[{"version":"3","state":"AVAILABLE","status":{"error_code":"OK","error_message":""}}],"name":"m","ready":true}`,
		"/v1/models/m/metadata": `"price":{"dtype":"DT_DOUBLE","tensor_shape":{"dim":[{"size":"-1","name":""}],"unknown_rank":false},"name":"price:0"}`,
	} {
		resp, err := http.Get(url + path)
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK || !strings.Contains(string(data), want) {
			t.Errorf("%s: %v, %d, %s", path, err, resp.StatusCode, data)
		}
	}
}

// tensors encodes rows as TensorFlow's clients do: numeric arrays as raw bytes, and other values in typed fields.
func tensors(rows arrow.RecordBatch) map[string]*pb.TensorProto {
	n := int(rows.NumRows())
	shape := &pb.TensorShapeProto{Dim: []*pb.TensorShapeProto_Dim{{Size: int64(n)}, {Size: 1}}}
	price := &pb.TensorProto{Dtype: pb.DataType_DT_DOUBLE, TensorShape: shape}
	count := &pb.TensorProto{Dtype: pb.DataType_DT_INT64, TensorShape: shape}
	city := &pb.TensorProto{Dtype: pb.DataType_DT_STRING, TensorShape: shape}
	flag := &pb.TensorProto{Dtype: pb.DataType_DT_BOOL, TensorShape: shape}
	for i := range n {
		price.TensorContent = binary.LittleEndian.AppendUint64(price.TensorContent, math.Float64bits(rows.Column(0).(*array.Float64).Value(i)))
		count.Int64Val = append(count.Int64Val, rows.Column(1).(*array.Int64).Value(i))
		city.StringVal = append(city.StringVal, []byte(rows.Column(2).(*array.String).Value(i)))
		flag.BoolVal = append(flag.BoolVal, rows.Column(3).(*array.Boolean).Value(i))
	}
	return map[string]*pb.TensorProto{"price": price, "count": count, "city": city, "flag": flag}
}

func TestGRPC(t *testing.T) {
	rows := predicttest.Rows(5, 1)
	defer rows.Release()
	_, conn, want := start(t, rows)
	client := pb.NewPredictionServiceClient(conn)
	spec := &pb.ModelSpec{Name: "m", VersionChoice: &pb.ModelSpec_VersionLabel{VersionLabel: "3"}}
	got, err := client.Predict(t.Context(), &pb.PredictRequest{ModelSpec: spec, Inputs: tensors(rows), OutputFilter: []string{"prediction"}})
	if err != nil {
		t.Fatal(err)
	}
	check(t, "Predict", got.GetOutputs()["prediction"].GetFloatVal(), want)
	if s := got.GetModelSpec(); s.GetName() != "m" || s.GetVersion().GetValue() != 3 || s.GetSignatureName() != signature {
		t.Errorf("answered by %v", s)
	}

	var list []*pb.Example
	for i := range want {
		list = append(list, &pb.Example{Features: &pb.Features{Feature: map[string]*pb.Feature{
			"price": {Kind: &pb.Feature_FloatList{FloatList: &pb.FloatList{Value: []float32{float32(i)}}}},
			"count": {Kind: &pb.Feature_Int64List{Int64List: &pb.Int64List{Value: []int64{int64(i)}}}},
			"city":  {Kind: &pb.Feature_BytesList{BytesList: &pb.BytesList{Value: [][]byte{[]byte("Oslo")}}}},
			"flag":  {},
		}}})
	}
	// A flag that every example lacks is a missing value, like null.
	both, err := client.MultiInference(t.Context(), &pb.MultiInferenceRequest{
		Tasks: []*pb.InferenceTask{{ModelSpec: spec, MethodName: "tensorflow/serving/classify"}, {ModelSpec: spec, MethodName: "tensorflow/serving/regress"}},
		Input: &pb.Input{Kind: &pb.Input_ExampleList{ExampleList: &pb.ExampleList{Examples: list}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	classes, numbers := both.GetResults()[0].GetClassificationResult().GetClassifications(), both.GetResults()[1].GetRegressionResult().GetRegressions()
	if len(classes) != len(want) || len(numbers) != len(want) {
		t.Fatalf("%d and %d results of %d examples", len(classes), len(numbers), len(want))
	}
	for i := range want {
		if c := classes[i].GetClasses(); len(c) != 2 || c[1].GetLabel() != "1" || c[1].GetScore() != numbers[i].GetValue() {
			t.Errorf("example %d: classes %v, number %v", i, c, numbers[i])
		}
	}

	meta, err := client.GetModelMetadata(t.Context(), &pb.GetModelMetadataRequest{ModelSpec: spec, MetadataField: []string{"signature_def"}})
	if err != nil {
		t.Fatal(err)
	}
	var defs pb.SignatureDefMap
	if err := meta.GetMetadata()["signature_def"].UnmarshalTo(&defs); err != nil {
		t.Fatal(err)
	}
	if in := defs.GetSignatureDef()[signature].GetInputs(); len(in) != 4 || in["city"].GetDtype() != pb.DataType_DT_STRING {
		t.Errorf("inputs %v", in)
	}
	state, err := pb.NewModelServiceClient(conn).GetModelStatus(t.Context(), &pb.GetModelStatusRequest{ModelSpec: &pb.ModelSpec{Name: "m"}})
	if err != nil || len(state.GetModelVersionStatus()) != 1 || state.GetModelVersionStatus()[0].GetVersion() != 3 || state.GetModelVersionStatus()[0].GetState() != pb.ModelVersionStatus_AVAILABLE {
		t.Errorf("status %v, %v", state, err)
	}
}

func TestGRPCRefuses(t *testing.T) {
	rows := predicttest.Rows(2, 1)
	defer rows.Release()
	_, conn, _ := start(t, rows)
	client := pb.NewPredictionServiceClient(conn)
	for _, c := range []struct {
		says string
		code codes.Code
		edit func(*pb.PredictRequest)
	}{
		{"inputs are missing: price", codes.InvalidArgument, func(r *pb.PredictRequest) { delete(r.Inputs, "price") }},
		{"has 3 elements where its shape wants 2", codes.InvalidArgument, func(r *pb.PredictRequest) { r.Inputs["count"].Int64Val = []int64{1, 2, 3} }},
		{"at most 16,777,216", codes.InvalidArgument, func(r *pb.PredictRequest) { r.Inputs["count"].TensorShape.Dim[1].Size = 1 << 40 }},
		{"more than 1024 rows", codes.InvalidArgument, func(r *pb.PredictRequest) { r.Inputs["count"].TensorShape.Dim[0].Size = 1 << 30 }},
		{"tensor_content and typed", codes.InvalidArgument, func(r *pb.PredictRequest) { r.Inputs["count"].TensorContent = make([]byte, 16) }},
		{"15 bytes", codes.InvalidArgument, func(r *pb.PredictRequest) {
			r.Inputs["count"].Int64Val, r.Inputs["count"].TensorContent = nil, make([]byte, 15)
		}},
		{"not a valid DT_INT8", codes.InvalidArgument, func(r *pb.PredictRequest) {
			r.Inputs["count"].Dtype, r.Inputs["count"].IntVal = pb.DataType_DT_INT8, []int32{1, 300}
		}},
		{"not a valid DT_HALF", codes.InvalidArgument, func(r *pb.PredictRequest) {
			r.Inputs["price"].Dtype, r.Inputs["price"].HalfVal = pb.DataType_DT_HALF, []int32{1, 70000}
		}},
		{"shape [-2 1]", codes.InvalidArgument, func(r *pb.PredictRequest) { r.Inputs["count"].TensorShape.Dim[0].Size = -2 }},
		{"single value", codes.InvalidArgument, func(r *pb.PredictRequest) { r.Inputs["count"].TensorShape = &pb.TensorShapeProto{UnknownRank: true} }},
		{"type 8", codes.InvalidArgument, func(r *pb.PredictRequest) { r.Inputs["count"].Dtype = 8 }},
		{"serving_default", codes.FailedPrecondition, func(r *pb.PredictRequest) { r.ModelSpec.SignatureName = "x" }},
		{"output is called prediction", codes.InvalidArgument, func(r *pb.PredictRequest) { r.OutputFilter = []string{"score"} }},
		{"version 9", codes.NotFound, func(r *pb.PredictRequest) {
			r.ModelSpec.VersionChoice = &pb.ModelSpec_Version{Version: wrapperspb.Int64(9)}
		}},
		{"not found", codes.NotFound, func(r *pb.PredictRequest) { r.ModelSpec.Name = "other" }},
		{"more than 4096 columns", codes.InvalidArgument, func(r *pb.PredictRequest) {
			for i := range 5000 {
				r.Inputs[fmt.Sprint(i)] = &pb.TensorProto{}
			}
		}},
	} {
		r := &pb.PredictRequest{ModelSpec: &pb.ModelSpec{Name: "m"}, Inputs: tensors(rows)}
		c.edit(r)
		_, err := client.Predict(t.Context(), r)
		if status.Code(err) != c.code || !strings.Contains(status.Convert(err).Message(), c.says) {
			t.Errorf("want %v with %q, got %v", c.code, c.says, err)
		}
	}
}

// A tensor may have fewer elements than its shape requires. The last element is then repeated.
func TestShortTensors(t *testing.T) {
	for _, n := range []int{1, 2, 5} {
		v := &tensorValues{number: 1, shape: []int64{5}, bits: convertElements([]float32{1, 2, 3, 4, 5}[:n], float32Bits)}
		in, err := v.toInputColumn("x", anything)
		if err != nil || in.Datatype != "FP32" || len(in.Raw) != 20 {
			t.Fatalf("%v: %+v", err, in)
		}
		for i := range 5 {
			if got, want := math.Float32frombits(binary.LittleEndian.Uint32(in.Raw[4*i:])), float32(min(i+1, n)); got != want {
				t.Errorf("%d elements given: element %d is %v, want %v", n, i, got, want)
			}
		}
	}
}

func anything(int64) error { return nil }

func FuzzPredicted(f *testing.F) {
	d := &serving.Description{Model: "m", MaxRows: 1024, Inputs: []serving.Field{{Name: "a", Datatype: "FP64", Shape: []int64{-1}}}}
	for _, seed := range []string{`{"instances":[1,[2],{"a":3}]}`, `{"inputs":{"a":[[1],[2]]}}`, `{"inputs":[1,null]}`, `{"instances":[{"a":{"b64":"AA=="}}]}`, `{"instances":[null,{}]}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		b, err := parseRequestBody(data, d)
		if err != nil {
			return
		}
		inputs, _, err := b.predictInputs(d)
		if err != nil {
			return
		}
		for _, in := range inputs {
			if in.JSON != nil && !json.Valid(in.JSON) {
				t.Errorf("%s became %s", data, in.JSON)
			}
		}
	})
}

// Request values are parsed by the same rules as input files. A column that a row lacks has the same meaning whether
// the row is sent alone or with others.
func TestRowsAreReadLikeFiles(t *testing.T) {
	rows := predicttest.Rows(1, 1)
	defer rows.Release()
	url, _, _ := start(t, rows)
	ask := func(rows ...string) []float64 {
		t.Helper()
		code, member, value := post(t, url+"/v1/models/m:predict", `{"instances":[`+strings.Join(rows, ",")+`]}`)
		var got []float64
		if err := json.Unmarshal(value, &got); err != nil || code != 200 || len(got) != len(rows) {
			t.Fatalf("%v: %d %s %s", rows, code, member, value)
		}
		return got
	}
	full := `{"price":1234.5,"count":2,"city":"7","flag":true}`
	want, missing := ask(full)[0], ask(`{"price":null,"count":2,"city":"7","flag":true}`)[0]
	if want == missing {
		t.Fatal("the model does not look at the price")
	}
	for _, row := range []string{
		`{"price":"1234.5","count":"2","city":"7","flag":"true"}`, `{"price":" 1,234.50 ","count":" 2","city":7,"flag":"True"}`,
		`{"price":"$1,234.50","count":2.0,"city":"7","flag":1}`, `{"price":[1234.5],"count":["2"],"city":["7"],"flag":[true]}`,
	} {
		if got := ask(row)[0]; got != want {
			t.Errorf("%s: %v, want %v", row, got, want)
		}
		if strings.Contains(row, "[") {
			continue // all rows of a request must have the same shape
		}
		if got := ask(full, row, full); got[0] != want || got[1] != want || got[2] != want {
			t.Errorf("%s beside others: %v, want %v", row, got, want)
		}
	}
	for _, price := range []string{`"price":NaN,`, `"price":"NaN",`, `"price":"",`, `"price":"n/a",`, ``} {
		row := `{` + price + `"count":2,"city":"7","flag":true}`
		if alone, beside := ask(row)[0], ask(full, row)[1]; alone != missing || beside != missing {
			t.Errorf("%s: %v alone, %v beside another row, want %v", row, alone, beside, missing)
		}
	}
}
