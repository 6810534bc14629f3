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
		url := "http://" + n.Info().HTTP + "/v1/topics/http-" + f.name + "/rows"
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

// postRowsOnce sends one request, and checks that it has appended want rows.
func postRowsOnce(ctx context.Context, client *http.Client, url, contentType, key string, body io.Reader, want int64) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", contentType)
	req.Header.Set("Idempotency-Key", key)
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	var got topics.AppendResponse
	if json.Unmarshal(answer, &got) != nil || got.Rows != want {
		return fmt.Errorf("an append of %d rows was answered with %s: %s", want, resp.Status, answer)
	}
	return nil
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
