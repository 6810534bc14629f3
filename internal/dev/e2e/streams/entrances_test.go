package streams

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/predict"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/serving/modelfile"
	"github.com/tidemill/tidemill/serving/servingpb"
	"github.com/tidemill/tidemill/serving/tfs/tfspb"
)

// event is a row whose values are all written as texts.
type event map[string]string

var eventColumns = []string{"ts", "note", "amount", "zip", "y"}

// plainEvent has no awkward value. It follows the training rows, and its time is 23:30 in Tokyo.
var plainEvent = event{"ts": "2026-03-10T14:30:00Z", "note": "gift", "amount": "3", "zip": "90210", "y": "0"}

// awkwardValues lists each value with what it means, and with a misreading that must give another prediction.
var awkwardValues = []struct {
	name, column, text string
	means, not         any
}{
	{"a time without a zone", "ts", "2026-03-10 23:30:00", "2026-03-10T14:30:00Z", "2026-03-10T23:30:00Z"},
	{"a time with an offset", "ts", "2026-03-11T00:30:00+10:00", "2026-03-10 23:30:00", "2026-03-11 00:30:00"},
	{"an empty text", "note", "", nil, "other"},
	{"a quoted number", "amount", "12.5", 12.5, nil},
	{"a code with leading zeros", "zip", "00123", "00123", "123"},
}

// awkwardJob reads each value as a feature and in an expression. awkwardWindow also reads two of them in a window.
const (
	awkwardJob = `
model: %s
stream: {topic: %s}
label: {column: y}
time: {column: ts, zone: Asia/Tokyo}
columns:
  - {name: noted, expr: "COALESCE(note, 'none')"}
  - {name: area, expr: "SUBSTRING(zip, 1, 2)"}
  - {name: double, expr: "amount * 2"}%s
features: [{column: ts, part: hour}, {column: note}, {column: noted}, {column: zip}, {column: area}, {column: amount}, {column: double}%s]
architecture: {kind: logistic}
gate: {mode: off}
`
	awkwardWindow = "\n  - {name: often, count: '*', by: [note], within: 6h}"
)

// awkwardEvents returns training rows with each awkward value. They end shortly before plainEvent.
func awkwardEvents() (all []event) {
	r := rand.New(rand.NewPCG(81, 0))
	const n = 240
	for i := range n {
		at := time.Date(2026, 3, 10, 23, 0, 0, 0, time.UTC).Add(time.Duration(i-n) * 20 * time.Minute)
		all = append(all, event{
			"ts": at.Format(time.DateTime), "note": []string{"", "gift", "rent"}[r.IntN(3)], "amount": fmt.Sprint(float64(r.IntN(80)) / 4),
			"zip": []string{"00123", "90210", "01067"}[r.IntN(3)], "y": fmt.Sprint(r.IntN(2)),
		})
	}
	return all
}

func asCSV(events ...event) string {
	text := strings.Join(eventColumns, ",") + "\n"
	for _, e := range events {
		text += fmt.Sprintf("%s,%s,%q,%s,%s\n", e["ts"], e["note"], e["amount"], e["zip"], e["y"])
	}
	return text
}

// asJSON returns one line for each event. Only the label is not quoted.
func asJSON(events ...event) (text string) {
	for _, e := range events {
		text += fmt.Sprintf(`{"ts": %q, "note": %q, "amount": %q, "zip": %q, "y": %s}`+"\n", e["ts"], e["note"], e["amount"], e["zip"], e["y"])
	}
	return text
}

// entrances sends events to a node in every way.
type entrances struct {
	*e2e.System
	dir  string
	conn *grpc.ClientConn
}

func (s *entrances) check(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

func (s *entrances) post(path, contentType, body string, answer any) {
	s.T.Helper()
	req, err := http.NewRequestWithContext(s.Ctx, http.MethodPost, "http://"+s.Info().HTTP+path, strings.NewReader(body))
	s.check(err)
	req.Header.Set("Content-Type", contentType)
	resp, err := http.DefaultClient.Do(req)
	s.check(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK || json.Unmarshal(text, answer) != nil {
		s.T.Fatalf("%s: %s %s %v", path, resp.Status, text, err)
	}
}

func (s *entrances) file(name, text string) string {
	path := filepath.Join(s.T.TempDir(), name)
	s.check(os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (s *entrances) pipe(name, query string) {
	s.T.Helper()
	_, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte("INSERT INTO " + name + " " + query), File: "pipe.sql", UntilEnd: true})
	s.check(err)
	s.Finish(name)
}

// fill writes the same events to one topic for each entrance, and returns the topics' settings for Kafka by name.
func (s *entrances) fill(events []event) map[string]*tidemill.KafkaSpec {
	for name, text := range map[string]string{"csv": asCSV(events...), "jsonl": asJSON(events...)} {
		_, err := produce.Run(s.Ctx, s.Stream(), produce.Config{Topic: name, Files: []string{s.file("rows."+name, text)}})
		s.check(err)
	}
	s.post("/v1/topics/http/rows", "application/x-ndjson", asJSON(events...), new(any))
	s.pipe("piped", "SELECT * FROM http")
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "records"))
	s.check(err)
	s.T.Cleanup(cluster.Close)
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	s.check(err)
	defer client.Close()
	var records []*kgo.Record
	for _, e := range events {
		records = append(records, &kgo.Record{Topic: "records", Value: []byte(asJSON(e))})
	}
	s.check(client.ProduceSync(s.Ctx, records...).FirstErr())
	s.pipe("unloaded", fmt.Sprintf("WITH (stream.kafka.brokers = '[%q]', stream.kafka.format = 'json', time.zone = 'Asia/Tokyo') SELECT * FROM records", cluster.ListenAddrs()[0]))
	return map[string]*tidemill.KafkaSpec{
		"csv": nil, "jsonl": nil, "http": nil, "piped": nil, "unloaded": nil, "records": {Brokers: cluster.ListenAddrs(), Format: tidemill.KafkaJSON},
	}
}

// command runs predict.
func (s *entrances) command(o predict.Options) (value float32) {
	s.T.Helper()
	o.Target = connect.Target{DataDir: s.dir}

	s.check(predict.Run(s.Ctx, o, func(p predict.Prediction) error {
		text, err := json.Marshal(p.Prediction)
		if err == nil {
			err = json.Unmarshal(text, &value)
		}
		return err
	}))
	return value
}

// requests returns a function for each way of asking a model about one event. Unless windows is set, these include the
// ways that do not read the model's topic.
func (s *entrances) requests(model string, windows bool) map[string]func(event) float32 {
	inputs := eventColumns[:4]
	all := map[string]func(event) float32{
		"TensorFlow Serving over HTTP": func(e event) float32 {
			return float32(e2e.Predictions(s.T, s.Info().HTTP, model, map[string]any{"instances": []event{e}})[0])
		},
		"TensorFlow Serving over gRPC": func(e event) float32 {
			req := &tfspb.PredictRequest{ModelSpec: &tfspb.ModelSpec{Name: model}, Inputs: map[string]*tfspb.TensorProto{}}
			for _, name := range inputs {
				shape := &tfspb.TensorShapeProto{Dim: []*tfspb.TensorShapeProto_Dim{{Size: 1}}}
				req.Inputs[name] = &tfspb.TensorProto{Dtype: tfspb.DataType_DT_STRING, TensorShape: shape, StringVal: [][]byte{[]byte(e[name])}}
			}
			resp, err := tfspb.NewPredictionServiceClient(s.conn).Predict(s.Ctx, req)
			s.check(err)
			return resp.GetOutputs()["prediction"].GetFloatVal()[0]
		},
		"Open Inference Protocol over HTTP": func(e event) float32 {
			var tensors []string
			for _, name := range inputs {
				tensors = append(tensors, fmt.Sprintf(`{"name": %q, "datatype": "BYTES", "shape": [1], "data": [%q]}`, name, e[name]))
			}
			var answer struct{ Outputs []struct{ Data []float32 } }
			s.post("/v2/models/"+model+"/infer", "application/json", `{"inputs": [`+strings.Join(tensors, ",")+`]}`, &answer)
			return answer.Outputs[0].Data[0]
		},
		"Open Inference Protocol over gRPC": func(e event) float32 {
			req := &servingpb.ModelInferRequest{ModelName: model}
			for _, name := range inputs {
				contents := &servingpb.InferTensorContents{BytesContents: [][]byte{[]byte(e[name])}}
				req.Inputs = append(req.Inputs, &servingpb.ModelInferRequest_InferInputTensor{Name: name, Datatype: "BYTES", Shape: []int64{1}, Contents: contents})
			}
			resp, err := servingpb.NewGRPCInferenceServiceClient(s.conn).ModelInfer(s.Ctx, req)
			s.check(err)
			if raw := resp.GetRawOutputContents(); len(raw) > 0 {
				return arrow.Float32Traits.CastFromBytes(raw[0])[0]
			}
			return resp.GetOutputs()[0].GetContents().GetFp32Contents()[0]
		},
		"predict with a typed row": func(e event) float32 {
			return s.command(predict.Options{Model: model, Rows: []string{fmt.Sprintf("ts=%s,note=%s,amount=%s,zip=%s", e["ts"], e["note"], e["amount"], e["zip"])}})
		},
		"predict with an object": func(e event) float32 { return s.command(predict.Options{Model: model, Rows: []string{asJSON(e)}}) },
		"predict with a file": func(e event) float32 {
			return s.command(predict.Options{Model: model, Path: s.file("row.csv", asCSV(e))})
		},
		"predict --replay": func(e event) float32 {
			return s.command(predict.Options{Model: model, Path: s.file("row.jsonl", asJSON(e)), Replay: true})
		},
	}
	if !windows {
		maps.Copy(all, s.offline(model))
	}
	return all
}

// offline returns the ways of asking that use an exported model or a pipe.
func (s *entrances) offline(model string) map[string]func(event) float32 {
	version, err := exported.FindManifest(s.Ctx, s.Bucket(), model, "")
	s.check(err)
	var file bytes.Buffer
	s.check(exported.Write(s.Ctx, &file, s.Bucket(), version))
	m, err := modelfile.Decode(s.Ctx, file.Bytes())
	s.check(err)
	s.T.Cleanup(m.Close)
	path, pipes := s.file("model.tidemill", file.String()), 0
	row := func(e event) modelfile.Row {
		return modelfile.Row{"ts": e["ts"], "note": e["note"], "amount": e["amount"], "zip": e["zip"]}
	}
	first := func(values [][]float64, err error) float32 {
		s.check(err)
		return float32(values[0][0])
	}
	return map[string]func(event) float32{
		"an exported model":             func(e event) float32 { return first(m.Predict(s.Ctx, row(e))) },
		"a replay by an exported model": func(e event) float32 { return first(m.Replay(s.Ctx, row(e))) },
		"predict with an exported model": func(e event) float32 {
			return s.command(predict.Options{Model: path, Path: s.file("row.csv", asCSV(e))})
		},
		"PREDICT in a pipe": func(e event) (value float32) {
			pipes++
			topic, like := fmt.Sprint(model, pipes), maps.Clone(e)
			like["note"], like["zip"] = "gift", "00123" // this event shows the columns' types
			s.post("/v1/topics/"+topic+"/rows", "application/x-ndjson", asJSON(like, e), new(any))
			s.pipe(topic+"_scored", "SELECT PREDICT("+model+") AS p FROM "+topic)
			s.Read(topic+"_scored", func(rec arrow.RecordBatch) { value = rec.Column(0).(*array.Float32).Value(int(rec.NumRows()) - 1) })
			return value
		},
	}
}

// A time without a zone, an empty text, a quoted number and a code with leading zeros mean the same at every entrance.
// Topics that were filled in different ways give the same model, and all ways of asking give the same prediction.
func TestValuesAtEveryEntrance(t *testing.T) {
	dir := t.TempDir()
	s := &entrances{System: e2e.Start(t, dir, node.Config{HTTP: "127.0.0.1:0", GRPC: "127.0.0.1:0", Stream: "127.0.0.1:0"}), dir: dir}
	var err error
	s.conn, err = grpc.NewClient(s.Info().GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	s.check(err)
	defer s.conn.Close()
	defer http.DefaultClient.CloseIdleConnections()

	topics := s.fill(awkwardEvents())
	for topic, k := range topics {
		s.Submit(e2e.Parse(t, fmt.Appendf(nil, awkwardJob, "of_"+topic, topic, awkwardWindow, ", {name: many, column: often, log1p: true}"), func(sp *tidemill.Spec) {
			e2e.OnlyFirstAndLastVersions(sp)
			sp.Stream.Kafka = k
		}))
	}
	s.Submit(e2e.Parse(t, fmt.Appendf(nil, awkwardJob, "plain", "csv", "", ""), e2e.OnlyFirstAndLastVersions))
	s.Produce("instants", 1, []byte(strings.ReplaceAll(asCSV(awkwardEvents()...), ":00,", ":00+09:00,")))
	s.Submit(e2e.Parse(t, fmt.Appendf(nil, awkwardJob, "plain_instants", "instants", "", ""), e2e.OnlyFirstAndLastVersions))
	s.Submit(e2e.Parse(t, fmt.Appendf(nil, awkwardJob, "of_instants", "instants", awkwardWindow, ", {name: many, column: often, log1p: true}"), e2e.OnlyFirstAndLastVersions))
	want := s.Finish("of_csv")
	for topic := range topics {
		if got := s.Finish("of_" + topic); got.Digest != want.Digest || got.Examples != 240 {
			t.Errorf("topic %s gives digest %s of %d examples, and the CSV file %s", topic, got.Digest, got.Examples, want.Digest)
		}
	}

	for _, model := range []string{"plain", "plain_instants", "of_csv", "of_http", "of_records", "of_instants"} {
		champion := s.Finish(model).Champion
		s.Until(model+" serves", func() bool { return s.Serving().Live(model) == champion })
		ways := s.requests(model, strings.HasPrefix(model, "of_"))
		for _, c := range awkwardValues {
			with := func(value any) float32 {
				row := map[string]any{"ts": plainEvent["ts"], "note": "gift", "amount": 3, "zip": "90210"}
				row[c.column] = value
				return float32(e2e.Predictions(t, s.Info().HTTP, model, map[string]any{"instances": []any{row}})[0])
			}
			want, e := with(c.means), maps.Clone(plainEvent)
			if with(c.not) == want {
				t.Fatalf("model %s cannot tell %v from %v", model, c.means, c.not)
			}
			e[c.column] = c.text
			for _, way := range slices.Sorted(maps.Keys(ways)) {
				if got := ways[way](e); got != want {
					t.Errorf("model %s, %s, %s: %v, want %v", model, c.name, way, got, want)
				}
			}
		}
	}
}
