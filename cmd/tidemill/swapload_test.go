package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// reply is the outcome of one request.
type reply struct {
	question    int // index into load.questions
	http        bool
	due         time.Time // scheduled time of the request
	sent        time.Time // time at which the request was sent
	done        time.Time
	version     int64
	predictions []float32
	err         error
}

// load sends requests at a steady rate, whether or not earlier ones are answered.
type load struct {
	n         *liveNode
	model     string
	columns   []string
	questions []arrow.RecordBatch
	bodies    [][]byte // each request's rows, encoded as a JSON body
	grpc      []*oipclient.Client
	http      *http.Client
	url       string
}

// newLoad prepares requests of 1 to 16 rows.
func newLoad(n *liveNode, name string) *load {
	n.t.Helper()
	l := &load{n: n, model: name, url: "http://" + n.Info().HTTP + "/v2/models/" + name + "/infer"}
	for range swapConns {
		l.grpc = append(l.grpc, oipclient.New(n.dial()))
	}
	transport := &http.Transport{MaxIdleConnsPerHost: swapConns}
	n.t.Cleanup(transport.CloseIdleConnections)
	l.http = &http.Client{Transport: transport}
	inputs, err := l.grpc[0].Inputs(n.ctx, name, "")
	if err != nil {
		n.t.Fatal(err)
	}
	for _, in := range inputs {
		l.columns = append(l.columns, in.Name)
	}
	all := firstRows(n.t, name, 1000)
	for i, from := 0, int64(0); i < 64; i++ {
		rows := int64(1 + i%16)
		q := all.NewSlice(from, from+rows)
		n.t.Cleanup(q.Release)
		from += rows
		var tensors []any
		for _, in := range inputs {
			tensors = append(tensors, map[string]any{
				"name": in.Name, "datatype": in.Datatype, "shape": []int64{rows}, "data": columnValues(n.t, q.Column(q.Schema().FieldIndices(in.Name)[0])),
			})
		}
		body, err := json.Marshal(map[string]any{"inputs": tensors})
		if err != nil {
			n.t.Fatal(err)
		}
		l.questions, l.bodies = append(l.questions, q), append(l.bodies, body)
	}
	return l
}

// run sends count requests at swapRequests per second, and returns all replies.
func (l *load) run(count int) []reply {
	replies := make([]reply, count)
	start := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var wg sync.WaitGroup
	for i := range replies {
		r := &replies[i]
		r.question, r.http = i%len(l.questions), i%swapHTTP == 0
		r.due = start.Add(time.Duration(i) * time.Second / swapRequests)
		timer.Reset(time.Until(r.due))
		<-timer.C
		wg.Go(func() {
			r.sent = time.Now()
			ctx, cancel := context.WithTimeout(l.n.ctx, time.Minute)
			defer cancel()
			if r.http {
				r.version, r.predictions, r.err = l.post(ctx, l.bodies[r.question])
			} else {
				var a oipclient.PredictionResponse
				a, r.err = l.grpc[i%len(l.grpc)].Predict(ctx, l.model, "", l.columns, l.questions[r.question])
				r.version, r.predictions = a.Version, a.Predictions
			}
			r.done = time.Now()
		})
	}
	wg.Wait()
	return replies
}

// post sends a JSON request over HTTP.
func (l *load) post(ctx context.Context, body []byte) (version int64, predictions []float32, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, l.url, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	resp, err := l.http.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return 0, nil, fmt.Errorf("%s: %s", resp.Status, text)
	}
	var out struct {
		Version string `json:"model_version"`
		Outputs []struct{ Data []float32 }
	}
	if err := json.Unmarshal(text, &out); err != nil {
		return 0, nil, err
	}
	if len(out.Outputs) != 1 {
		return 0, nil, fmt.Errorf("%d outputs", len(out.Outputs))
	}
	version, err = strconv.ParseInt(out.Version, 10, 64)
	return version, out.Outputs[0].Data, err
}

// compare checks each answer against the prediction computed from its version's files. The node must have stopped.
func (l *load) compare(store string, replies []reply) {
	t := l.n.t
	t.Helper()
	bucket, err := snapshot.OpenBucketWithAccess(t.Context(), "file://"+filepath.ToSlash(store), snapshot.ReadAccess)
	if err != nil {
		t.Fatal(err)
	}
	defer bucket.Close()
	type key struct {
		version  int64
		question int
	}
	want := map[key][]float32{}
	scorers := map[int64]*predict.Scorer{}
	wrong := 0
	for i, r := range replies {
		if r.err != nil {
			continue
		}
		k := key{r.version, r.question}
		if want[k] == nil {
			sc := scorers[r.version]
			if sc == nil {
				files, err := snapshot.ReadVersion(t.Context(), bucket, l.model, r.version)
				if err != nil {
					t.Fatal(err)
				}
				m, err := predict.Load(files)
				if err != nil {
					t.Fatal(err)
				}
				sc = m.NewScorer()
				scorers[r.version] = sc
			}
			if want[k], err = sc.Predict(nil, l.questions[r.question]); err != nil {
				t.Fatal(err)
			}
		}
		same := func(a, b float32) bool { return math.Float32bits(a) == math.Float32bits(b) }
		if !slices.EqualFunc(r.predictions, want[k], same) {
			if wrong++; wrong <= 5 {
				t.Errorf("request %d (HTTP %v) to version %d: %v, its files give %v", i, r.http, r.version, r.predictions, want[k])
			}
		}
	}
	if wrong > 0 {
		t.Errorf("%d answers differ from what their versions' files give", wrong)
	}
}

// logLatencies logs the latencies of requests from their due time, near swaps and otherwise. It also logs how late the
// requests were sent, which is scheduling delay in this process and not the server's latency.
func logLatencies(t *testing.T, replies []reply, live []liveSwap) {
	t.Helper()
	const window = 100 * time.Millisecond
	groups := map[string][]time.Duration{}
	for _, r := range replies {
		took := r.done.Sub(r.due)
		where := "apart from swaps"
		if slices.ContainsFunc(live, func(s liveSwap) bool { return s.at.Sub(r.due).Abs() <= window }) {
			where = "within 100ms of a swap"
		}
		protocol := "gRPC"
		if r.http {
			protocol = "HTTP JSON"
		}
		for _, g := range []string{"all", where, protocol} {
			groups[g] = append(groups[g], took)
		}
		groups["sent late by"] = append(groups["sent late by"], r.sent.Sub(r.due))
	}
	for _, g := range []string{"all", "gRPC", "HTTP JSON", "within 100ms of a swap", "apart from swaps", "sent late by"} {
		l := groups[g]
		if len(l) == 0 {
			continue
		}
		slices.Sort(l)
		q := func(p float64) time.Duration { return l[int(p*float64(len(l)-1))].Round(10 * time.Microsecond) }
		t.Logf("%-22s %6d requests: p50 %v, p90 %v, p99 %v, max %v", g, len(l), q(0.5), q(0.9), q(0.99), q(1))
	}
}
