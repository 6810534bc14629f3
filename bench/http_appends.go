package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/topics"
)

// The request size and number of clients in the HTTP cases of Stream.
const (
	postRows    = 1000 // rows per request
	postClients = 2

	singleEvents       = 20_000 // number of requests with one row
	singleEventCallers = 64
)

// measureHTTPAppends measures appends over HTTP in each format, with an idempotency key for each request. The CPU time includes
// that of the clients.
func measureHTTPAppends(ctx context.Context, r *report.Report, n *launch.InProcessNode, cfg *StreamConfig, logf func(string, map[string]float64)) error {
	batches, err := readBatches(cfg.Source, min(cfg.Rows, 100*postRows), postRows)
	defer func() {
		for _, rec := range batches {
			rec.Release()
		}
	}()
	if err != nil {
		return err
	}
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	for _, f := range []struct {
		name, contentType string
		write             func(io.Writer, []arrow.RecordBatch) error
	}{{"jsonl", "application/json", writeJSONLines}, {"csv", "text/csv", writeCSV}} {
		bodies := make([]bytes.Buffer, len(batches))
		for i := range batches {
			if err := f.write(&bodies[i], batches[i:i+1]); err != nil {
				return err
			}
		}
		t, err := n.Stream().Create(ctx, "http-"+f.name, 1, cfg.Source.Schema())
		if err != nil {
			return err
		}
		t.Close()
		url := appendURL(n, "http-"+f.name)
		c, err := measureWallAndCPUTime(func() error {
			g, ctx := errgroup.WithContext(ctx)
			g.SetLimit(postClients)
			for i, rec := range batches {
				g.Go(func() error {
					return postRowsOnce(ctx, client, url, f.contentType, fmt.Sprint(i), &bodies[i], rec.NumRows())
				})
			}
			return g.Wait()
		})
		if err != nil {
			return err
		}
		name, total := fmt.Sprintf("op=http/format=%s/rows=%d", f.name, postRows), totalRows(batches)
		m := c.metrics(total, "rows")
		r.Add(name, total, m)
		logf(name, m)
	}
	return nil
}

// measureSingleEvents measures requests of one row each, with an idempotency key, from one caller and from many. The CPU time
// includes that of the clients.
func measureSingleEvents(ctx context.Context, r *report.Report, n *launch.InProcessNode, cfg *StreamConfig, logf func(string, map[string]float64)) error {
	rec, err := cfg.Source.Read(0, int(min(cfg.Rows, singleEvents)))
	if err != nil {
		return err
	}
	defer rec.Release()
	bodies := make([][]byte, rec.NumRows())
	for i := range bodies {
		bodies[i] = rows.AppendJSON(nil, rec, i)
	}
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: singleEventCallers}}
	defer client.CloseIdleConnections()
	for _, c := range []struct{ callers, partitions, events int }{{1, 1, len(bodies)/10 + 1}, {singleEventCallers, 1, len(bodies)}, {singleEventCallers, 8, len(bodies)}} {
		topic := fmt.Sprintf("events-%d-%d", c.callers, c.partitions)
		t, err := n.Stream().Create(ctx, topic, c.partitions, cfg.Source.Schema())
		if err != nil {
			return err
		}
		t.Close()
		cost, err := measureWallAndCPUTime(func() error {
			g, ctx := errgroup.WithContext(ctx)
			g.SetLimit(c.callers)
			for i, body := range bodies[:c.events] {
				g.Go(func() error {
					return postRowsOnce(ctx, client, appendURL(n, topic), "application/json", fmt.Sprint(i), bytes.NewReader(body), 1)
				})
			}
			return g.Wait()
		})
		if err != nil {
			return err
		}
		name, m := fmt.Sprintf("op=events/callers=%d/partitions=%d", c.callers, c.partitions), cost.metrics(int64(c.events), "rows")
		r.Add(name, int64(c.events), m)
		logf(name, m)
	}
	return nil
}

func appendURL(n *launch.InProcessNode, topic string) string {
	return "http://" + n.Info().HTTP + "/v1/topics/" + topic + "/rows"
}

// postRowsOnce sends one request, and checks that it has appended want rows.
func postRowsOnce(ctx context.Context, client *http.Client, url, contentType, key string, body io.Reader, want int64) error {
	got, err := postRequest(ctx, client, url, contentType, key, body)
	if err == nil && got.Rows != want {
		return fmt.Errorf("an append of %d rows has stored %d", want, got.Rows)
	}
	return err
}

// postRequest sends rows with an idempotency key, and returns the response if the node has accepted them.
func postRequest(ctx context.Context, client *http.Client, url, contentType, key string, body io.Reader) (got topics.AppendResponse, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, body)
	if err != nil {
		return got, err
	}
	req.Header.Set("Content-Type", contentType)
	req.Header.Set("Idempotency-Key", key)
	resp, err := client.Do(req)
	if err != nil {
		return got, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		return got, err
	}
	if resp.StatusCode != http.StatusOK || json.Unmarshal(answer, &got) != nil {
		return got, fmt.Errorf("an append was answered with %s: %s", resp.Status, answer)
	}
	return got, nil
}

func writeJSONLines(w io.Writer, batches []arrow.RecordBatch) error {
	var text []byte
	for _, rec := range batches {
		for i := range int(rec.NumRows()) {
			text = append(rows.AppendJSON(text, rec, i), '\n')
		}
	}
	_, err := w.Write(text)
	return err
}
