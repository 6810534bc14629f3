package fromgo_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/exported"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/jobs/api"
	"github.com/tidemill/tidemill/serving/modelfile"
)

var (
	running                 *node.Node
	client                  *api.Client
	rpcAddress, httpAddress string
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestMain starts a node with the topic clicks.
func TestMain(m *testing.M) {
	dir := must(os.MkdirTemp("", "tidemill-"))
	defer os.RemoveAll(dir)
	const free = "127.0.0.1:0"
	running = must(node.New(node.Config{DataDir: dir, Gossip: "-", Stream: "-", GRPC: "-", RPC: free, HTTP: free}))
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- running.Run(ctx) }()
	select {
	case err := <-done:
		panic(err)
	case <-running.Ready():
	}
	defer func() { stop(); <-done }()
	rpcAddress, httpAddress = running.Info().RPC, running.Info().HTTP
	conn := must(rpc.Dial(rpcAddress, rpc.ClientConfig{}))
	defer conn.Close()
	client = api.NewClient(conn, "test")
	for _, err := client.List(ctx); errors.Is(err, tidemill.ErrNotReady); _, err = client.List(ctx) {
		retry.Sleep(ctx, 20*time.Millisecond)
	}
	post(ctx, "/v1/topics/clicks/rows", clicks(300))
	m.Run()
}

func post(ctx context.Context, path string, body any) []byte {
	req := must(http.NewRequestWithContext(ctx, http.MethodPost, "http://"+httpAddress+path, bytes.NewReader(must(json.Marshal(body)))))
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		panic(err)
	}
	defer resp.Body.Close()
	answer := must(io.ReadAll(resp.Body))
	if resp.StatusCode != http.StatusOK {
		panic(string(answer))
	}
	return answer
}

func clicks(n int) []modelfile.Row {
	var rows []modelfile.Row
	for i := range n {
		rows = append(rows, modelfile.Row{
			"user": fmt.Sprint("u", i%7), "tags": []string{"a", "b", "c"}[:1+i%3], "price": float64(i%11) / 3, "clicked": i % 7 % 2, "size": i % 3,
		})
	}
	rows[1]["price"], rows[2]["user"] = nil, nil
	return rows
}

func TestExportsGiveTheServedBits(t *testing.T) {
	labels := map[string]string{"linear": "size, type: regression", "softmax": "size, type: multiclass, classes: [0, 1, 2]"}
	for _, kind := range []string{"auto", "linear", "logistic", "softmax", "fm", "mlp", "wide_deep", "deepfm", "dlrm", "dcn"} {
		t.Run(kind, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			features := "{column: user, hash: {}}, {column: tags, multi_hot: {}}, {column: price, standardize: {}}"
			if kind == "auto" {
				features = "{column: user}, {column: price}"
			}
			job := fmt.Sprintf("{model: %s, architecture: {kind: %[1]s}, stream: {topic: clicks}, label: {column: %s}, features: [%s], gate: {mode: off}}",
				kind, cmp.Or(labels[kind], "clicked"), features)
			must(client.Submit(ctx, &jobs.Submission{YAML: []byte(job), File: "job.yaml", UntilEnd: true}))
			var last jobs.Status
			if err := client.Watch(ctx, kind, func(st jobs.Status) (bool, error) {
				last = st
				return tidemill.JobOver(st.State) && !st.Judging && st.Champion > 0, nil
			}); err != nil {
				t.Fatal(last, err)
			}
			for running.Serving().Live(kind) < last.Champion && ctx.Err() == nil {
				retry.Sleep(ctx, 10*time.Millisecond)
			}
			version := strconv.FormatInt(last.Champion, 10)
			var file bytes.Buffer
			if err := exported.Write(ctx, &file, running.Bucket(), must(exported.Find(ctx, running.Bucket(), kind, version))); err != nil {
				t.Fatal(err)
			}
			m := must(modelfile.Decode(ctx, file.Bytes()))
			defer m.Close()

			rows := clicks(40)
			rows[3]["user"] = "unseen"
			var served struct{ Predictions []json.RawMessage }
			if err := json.Unmarshal(post(ctx, "/v1/models/"+kind+"/versions/"+version+":predict", map[string]any{"instances": rows}), &served); err != nil {
				t.Fatal(err)
			}
			var want []float64
			for _, row := range served.Predictions {
				for number := range bytes.SplitSeq(bytes.Trim(row, "[]"), []byte(",")) {
					want = append(want, must(strconv.ParseFloat(string(bytes.TrimSpace(number)), 32)))
				}
			}
			if got := slices.Concat(must(m.Predict(ctx, rows...))...); !slices.Equal(got, want) || slices.Min(got) == slices.Max(got) {
				t.Errorf("the file predicts %v, and the node %v", got, want)
			}
		})
	}
}
