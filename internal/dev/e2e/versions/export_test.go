package versions_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/serving/modelfile"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// post sends JSON to a node, and returns the answer.
func post(ctx context.Context, address, path string, body any) []byte {
	req := must(http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address+path, bytes.NewReader(must(json.Marshal(body)))))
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
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"})
	post(s.Ctx, s.Info().HTTP, "/v1/topics/clicks/rows", clicks(300))
	for _, kind := range []string{"auto", "linear", "logistic", "softmax", "fm", "mlp", "wide_deep", "deepfm", "dlrm", "dcn"} {
		features := "{column: user, hash: {}}, {column: tags, multi_hot: {}}, {column: price, standardize: {}}"
		if kind == "auto" {
			features = "{column: user}, {column: price}"
		}
		job := fmt.Appendf(nil, "{model: %s, architecture: {kind: %[1]s}, stream: {topic: clicks}, label: {column: %s}, features: [%s], gate: {mode: off}}",
			kind, cmp.Or(labels[kind], "clicked"), features)
		s.Submit(e2e.Parse(t, job, e2e.OnlyFirstAndLastVersions))
		champion := s.Finish(kind).Champion
		s.Until(kind+" serves", func() bool { return s.Serving().Live(kind) == champion })
		t.Run(kind, func(t *testing.T) {
			ctx := t.Context()
			version := strconv.FormatInt(champion, 10)
			var file bytes.Buffer
			if err := exported.Write(ctx, &file, s.Bucket(), must(exported.FindManifest(ctx, s.Bucket(), kind, version))); err != nil {
				t.Fatal(err)
			}
			written := must(exported.Decode(ctx, file.Bytes()))
			defer written.Close()
			if probes := must(snapshot.ReadVersion(ctx, written.Store, kind, champion)).Probes; len(probes.Expected) < 16 {
				t.Errorf("the file has %d predictions of probe rows", len(probes.Expected))
			}
			m := must(modelfile.Decode(ctx, file.Bytes()))
			defer m.Close()

			rows := clicks(40)
			rows[3]["user"] = "unseen"
			var served struct{ Predictions []json.RawMessage }
			if err := json.Unmarshal(post(ctx, s.Info().HTTP, "/v1/models/"+kind+"/versions/"+version+":predict", map[string]any{"instances": rows}), &served); err != nil {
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
