package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

// ServeConfig configures Serve. Dir is required.
type ServeConfig struct {
	Dir     string
	Seed    uint64
	Model   string        // architecture, one of ClicksModels; default logistic
	Rows    int64         // number of rows that the model is trained on; default 100,000
	Batches []int         // rows per request; default 1, 16, 256
	Clients int           // number of concurrent clients, each of which waits for its answer; default twice the cores
	Least   time.Duration // minimum duration of each measurement; default 2 s
	Runs    int           // repetitions of each measurement; default 3
	Events  func(Event)
}

// protocols lists the protocols for prediction requests. An additional protocol, "bare", is gRPC to a server that
// computes nothing.
var protocols = []string{"grpc", "http"}

const bare = "bare"

// requestFunc sends request number i and returns the version that answered, or 0 if the client does not decode the
// version.
type requestFunc func(ctx context.Context, i int) (version int64, err error)

// Serve measures the throughput and latency of prediction requests to a model over clicks, for each protocol and
// request size. The clients and the server share the machine.
func Serve(ctx context.Context, cfg ServeConfig) (*report.Report, error) {
	setDefault(&cfg.Rows, 100_000)
	setDefault(&cfg.Clients, 2*runtime.GOMAXPROCS(0))
	setDefault(&cfg.Least, 2*time.Second)
	cfg.Runs = repetitionsOrDefault(cfg.Runs)
	if len(cfg.Batches) == 0 {
		cfg.Batches = []int{1, 16, 256}
	}
	for _, b := range cfg.Batches {
		if b < 1 || b > 1024 {
			return nil, tidemill.Invalid("requests of %d rows", "give 1 to 1024", b)
		}
	}
	dir, err := os.MkdirTemp(cfg.Dir, "serve-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	clicks := &workload.Clicks{Seed: cfg.Seed}
	r := report.New("serve", fmt.Sprintf("Predictions by a model over 39 columns trained on %d rows; %d clients that each wait for their answer, in the server's process.", cfg.Rows, cfg.Clients))
	began := time.Now()
	err = withAllRolesNode(ctx, dir, clicks, 1, ClicksJobConfig{Model: cfg.Model}, func(s *tidemill.Spec) {
		s.Train.Snapshot = tidemill.Interval{Rows: cfg.Rows}
		s.Train.Linger = 50 * time.Millisecond
	}, func(ctx context.Context, s *allRolesNode) error {
		if err := s.fill(ctx, clicks, 0, cfg.Rows+512, appendRows); err != nil {
			return err
		}
		if err := s.awaitModelReflectsOffset(ctx, 1); err != nil {
			return err
		}
		addr, stop, err := startFixedAnswerServer()
		if err != nil {
			return err
		}
		defer stop()
		s.bare = addr
		for range cfg.Runs {
			for _, protocol := range append([]string{bare}, protocols...) {
				for _, batch := range cfg.Batches {
					if protocol == bare && batch != 1 {
						continue
					}
					send, done, err := cfg.newRequestFunc(s, protocol, clicks, batch)
					if err != nil {
						return err
					}
					name := fmt.Sprintf("protocol=%s/rows=%d", protocol, batch)
					n, m, err := cfg.generateLoad(ctx, send, batch)
					done()
					if err != nil {
						return fmt.Errorf("%s: %w", name, err)
					}
					r.Add(name, n, m)
					if cfg.Events != nil {
						cfg.Events(Event{time.Since(began), fmt.Sprintf("serve %s: %.0f requests/s, p99 %.2f ms", name, m["requests/s"], m["p99-ms"])})
					}
				}
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("serve: %w", err)
	}
	if of := r.Median("protocol="+bare+"/rows=1", "requests/s"); of > 0 {
		r.Figures = map[string]float64{"of_bare_grpc": r.Median("protocol=grpc/rows=1", "requests/s") / of}
		r.Note("of_bare_grpc compares requests of one row with those to a server of grpc-go alone, which decodes the same message and answers with one of the same size.")
	}
	speed, tail := report.Plot{Title: "Rows predicted per second", YLabel: "rows/s"}, report.Plot{Title: "Latency, 99th percentile", YLabel: "ms"}
	for _, b := range cfg.Batches {
		speed.Categories = append(speed.Categories, fmt.Sprintf("%d rows", b))
	}
	tail.Categories = speed.Categories
	for _, p := range protocols {
		var names []string
		for _, b := range cfg.Batches {
			names = append(names, fmt.Sprintf("protocol=%s/rows=%d", p, b))
		}
		speed.Series = append(speed.Series, plotSeriesOfMedians(r, p, names, nil, "rows/s"))
		tail.Series = append(tail.Series, plotSeriesOfMedians(r, p, names, nil, "p99-ms"))
	}
	r.Plots = append(r.Plots, speed, tail)
	return r.Done(), nil
}

// generateLoad sends requests from all clients for at least cfg.Least, and returns their number and metrics.
func (cfg *ServeConfig) generateLoad(ctx context.Context, send requestFunc, batch int) (n int64, metrics map[string]float64, err error) {
	took := make([][]float64, cfg.Clients)
	c, err := measureWallAndCPUTime(func() error {
		g, ctx := errgroup.WithContext(ctx)
		start := time.Now()
		for client := range took {
			g.Go(func() error {
				for i := client; time.Since(start) < cfg.Least || i == client; i += cfg.Clients {
					at := time.Now()
					if _, err := send(ctx, i); err != nil {
						return err
					}
					took[client] = append(took[client], time.Since(at).Seconds())
				}
				return nil
			})
		}
		return g.Wait()
	})
	if err != nil {
		return 0, nil, err
	}
	var all []float64
	for _, t := range took {
		all = append(all, t...)
	}
	n = int64(len(all))
	return n, mergeMetrics(c.metrics(n, "requests"), latencyMetrics(all, ""), map[string]float64{"rows/s": float64(n) * float64(batch) / c.seconds}), nil
}

// prepared is the number of distinct requests that the clients cycle through.
const prepared = 32

// newRequestFunc connects to the node and prepares requests. Calling done closes the connections.
func (cfg *ServeConfig) newRequestFunc(s *allRolesNode, protocol string, clicks *workload.Clicks, batch int) (a requestFunc, done func(), err error) {
	return cfg.newRequestFuncForModel(s, servedModel, protocol, clicks, batch)
}

// newRequestFuncForModel connects to the node and returns a function that sends prepared requests to the given model. Calling
// done closes the connections.
func (cfg *ServeConfig) newRequestFuncForModel(s *allRolesNode, model, protocol string, clicks *workload.Clicks, batch int) (a requestFunc, done func(), err error) {
	// Use rows that the model was not trained on.
	var rows []arrow.RecordBatch
	for i := range prepared {
		rows = append(rows, clickRequestRows(clicks, cfg.Rows+int64(1000+i*batch), batch))
	}
	release := func() {
		for _, rec := range rows {
			rec.Release()
		}
	}
	defer release()
	if protocol != "http" {
		addr := s.n.Info().GRPC
		if protocol == bare {
			addr = s.bare
		}
		return grpcRequester(addr, model, rows, 1)
	}
	var bodies [][]byte
	for _, rec := range rows {
		body, err := encodeInferRequestJSON(rec)
		if err != nil {
			return nil, nil, err
		}
		bodies = append(bodies, body)
	}
	transport := &http.Transport{MaxIdleConnsPerHost: 256}
	client := &http.Client{Transport: transport}
	url := "http://" + s.n.Info().HTTP + "/v2/models/" + model + "/infer"
	return func(ctx context.Context, i int) (int64, error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(bodies[i%prepared]))
		if err != nil {
			return 0, err
		}
		resp, err := client.Do(req)
		if err != nil {
			return 0, err
		}
		defer resp.Body.Close()
		data, err := io.ReadAll(resp.Body)
		if err == nil && resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %s: %w", resp.Status, data, tidemill.ErrUnavailable)
		}
		return 0, err
	}, transport.CloseIdleConnections, nil
}

// grpcRequester returns a function that sends pre-encoded requests for rows, round-robin over conns connections.
func grpcRequester(addr, model string, rows []arrow.RecordBatch, conns int) (a requestFunc, done func(), err error) {
	var requests []*oipclient.PreparedRequest
	for _, rec := range rows {
		p, err := oipclient.PrepareRequest(model, "", columnNames(rec), rec)
		if err != nil {
			return nil, nil, err
		}
		requests = append(requests, p)
	}
	var clients []*oipclient.Client
	var open []io.Closer
	done = func() {
		for _, c := range open {
			_ = c.Close()
		}
	}
	for range conns {
		conn, err := rpc.Dial(addr, rpc.ClientConfig{})
		if err != nil {
			done()
			return nil, nil, err
		}
		clients, open = append(clients, oipclient.New(conn)), append(open, conn)
	}
	batch := int(rows[0].NumRows())
	return func(ctx context.Context, i int) (int64, error) {
		answer, err := clients[i%conns].SendPrepared(ctx, requests[i%len(requests)])
		if err == nil && len(answer.Predictions) != batch {
			err = fmt.Errorf("%d predictions for %d rows: %w", len(answer.Predictions), batch, tidemill.ErrCorrupt)
		}
		return answer.Version, err
	}, done, nil
}

// encodeInferRequestJSON encodes rec as a JSON request of the Open Inference Protocol.
func encodeInferRequestJSON(rec arrow.RecordBatch) ([]byte, error) {
	type tensor struct {
		Name     string  `json:"name"`
		Shape    []int64 `json:"shape"`
		Datatype string  `json:"datatype"`
		Data     any     `json:"data"`
	}
	var inputs []tensor
	for i, name := range columnNames(rec) {
		t := tensor{Name: name, Shape: []int64{rec.NumRows()}}
		switch c := rec.Column(i).(type) {
		case *array.Int64:
			t.Datatype, t.Data = "INT64", c.Int64Values()
		case *array.String:
			var values []string
			for j := range c.Len() {
				values = append(values, strings.Clone(c.Value(j)))
			}
			t.Datatype, t.Data = "BYTES", values
		default:
			return nil, tidemill.Invalid("column %q is %s", "requests support only int64 and string columns", name, c.DataType())
		}
		inputs = append(inputs, t)
	}
	return json.Marshal(map[string]any{"inputs": inputs})
}
