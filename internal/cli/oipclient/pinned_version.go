package oipclient

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// holdPrefix, put before a version's name, requests that the replica load the version if necessary and keep it loaded.
const holdPrefix = "hold:"

const (
	renewEvery     = time.Second      // a replica may release a held version after five idle seconds
	requestTimeout = 2 * time.Minute  // limit for one request of requestRows, including the time to load the version
	readyTimeout   = 20 * time.Second // how long to retry while a replica is not ready
	requestRows    = 256
	// A held version states how many rows it takes, and gets larger requests, which cost less for each row.
	heldRequestRows  = 1024
	heldRequestBytes = 8 << 20
)

// PinnedVersion sends any number of requests to one stored version of a model, without its live updates. It is safe for concurrent use.
type PinnedVersion struct {
	ModelMetadata
	client *Client
	model  string
	name   string // version name that requests use
	stop   func()

	mu       sync.Mutex          // guards constant
	constant *PredictionResponse // cached answer for one row, if the pinned version is the constant baseline
}

// PinVersion resolves a version's name, where "" is the champion, and holds the version until Close.
func (c *Client) PinVersion(ctx context.Context, model, version string) (*PinnedVersion, error) {
	if version == "" {
		version = "champion"
	}
	d, err := c.Describe(ctx, model, holdPrefix+version)
	if err != nil {
		return nil, err
	}
	name := holdPrefix + strconv.FormatInt(d.Version, 10)
	ctx, cancel := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for retry.Sleep(ctx, renewEvery) {
			_, _ = c.Describe(ctx, model, name) // if renewal fails, the next prediction reports the error
		}
	})
	return &PinnedVersion{ModelMetadata: d, client: c, model: model, name: name, stop: func() { cancel(); renewing.Wait() }}, nil
}

// Close lets the replica release the version.
func (p *PinnedVersion) Close() { p.stop() }

// Name returns the version name to use in a request.
func (p *PinnedVersion) Name() string { return p.name }

// CheckResponseVersion returns an error if an answer came from a version other than the pinned one.
func (p *PinnedVersion) CheckResponseVersion(version int64) error {
	if version != p.Version {
		return fmt.Errorf("version %d of model %s answered in place of version %d; run the command again: %w", version, p.model, p.Version, tidemill.ErrConflict)
	}
	return nil
}

// Predict returns the predictions for one or more rows, in as many requests as it takes. named is as for
// Client.Predict.
func (p *PinnedVersion) Predict(ctx context.Context, batch arrow.RecordBatch, named ...string) (PredictionResponse, error) {
	columns, requests := p.Columns(batch.Schema()), p.splitIntoRequests(batch)
	defer rows.ReleaseAll(requests)
	var all PredictionResponse
	parts := make([][]arrow.Array, len(named))
	for _, part := range requests {
		a, err := p.requestPredictions(ctx, columns, part, named)
		if err != nil {
			return all, err
		}
		all.Version, all.Outputs = a.Version, a.Outputs
		all.Predictions, all.Wide = append(all.Predictions, a.Predictions...), append(all.Wide, a.Wide...)
		for k, col := range a.Named {
			parts[k] = append(parts[k], col)
		}
	}
	for _, cols := range parts {
		col, err := array.Concatenate(cols, memory.DefaultAllocator)
		if err != nil {
			return all, err
		}
		all.Named = append(all.Named, col)
	}
	return all, nil
}

// splitIntoRequests returns the rows of each request. The caller releases them.
func (p *PinnedVersion) splitIntoRequests(batch arrow.RecordBatch) (requests []arrow.RecordBatch) {
	step := int64(p.RowsPerRequest())
	for from := int64(0); from < batch.NumRows(); from += step {
		part := batch.NewSlice(from, min(from+step, batch.NumRows()))
		requests = append(requests, rows.Split(part, heldRequestBytes)...)
		part.Release()
	}
	return requests
}

func (p *PinnedVersion) requestPredictions(ctx context.Context, columns []string, batch arrow.RecordBatch, named []string) (PredictionResponse, error) {
	n := int(batch.NumRows())
	p.mu.Lock()
	constant := p.constant
	p.mu.Unlock()
	if constant != nil && named == nil { // reuse the first answer, because the replica's constant baseline may have changed since
		return PredictionResponse{Outputs: constant.Outputs, Predictions: slices.Repeat(constant.Predictions, n), Wide: slices.Repeat(constant.Wide, n)}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout*time.Duration(max(1, n/requestRows)))
	defer cancel()
	a, err := retry.WhileNotReady(ctx, readyTimeout, func() (PredictionResponse, error) {
		return p.client.Predict(ctx, p.model, p.name, columns, batch, named...)
	})
	if err != nil {
		return a, err
	}
	if a.Outputs < 1 || len(a.Predictions) != n*a.Outputs {
		return a, fmt.Errorf("%d predictions for %d rows: %w", len(a.Predictions), n, tidemill.ErrCorrupt)
	}
	if err := p.CheckResponseVersion(a.Version); err != nil {
		return a, err
	}
	if a.Version == 0 && !p.HasHorizon() && !p.HasCatalogue() { // the other baselines differ from row to row
		p.mu.Lock()
		p.constant = &PredictionResponse{Outputs: a.Outputs, Predictions: a.Predictions[:a.Outputs], Wide: a.Wide[:min(1, len(a.Wide))]}
		p.mu.Unlock()
	}
	return a, nil
}

// Columns returns the columns to send for rows with this schema: all required ones, and the optional ones that the rows
// have. Rows that bring their history need no user.
func (d *ModelMetadata) Columns(schema *arrow.Schema) []string {
	var names []string
	bringsHistory := d.HasCatalogue() && schema.HasField(task.HistoryColumn)
	for _, in := range d.Wants {
		if !bringsHistory || schema.HasField(in.Name) {
			names = append(names, in.Name)
		}
	}
	for _, in := range d.Fills {
		if schema.HasField(in.Name) {
			names = append(names, in.Name)
		}
	}
	return names
}

// ServerComputedAggregates returns the windowed aggregates that the replica fills in for rows with this schema.
func (d *ModelMetadata) ServerComputedAggregates(schema *arrow.Schema) []string {
	var names []string
	for _, in := range d.Fills {
		if !in.Joined && !schema.HasField(in.Name) && slices.ContainsFunc(d.Makes, func(m Input) bool { return m.Name == in.Name }) {
			names = append(names, in.Name)
		}
	}
	return names
}

// RowsPerRequest returns the number of rows to send in one request.
func (d *ModelMetadata) RowsPerRequest() int {
	switch {
	case d.MaxRows == 0:
		return requestRows
	case slices.ContainsFunc(slices.Concat(d.Wants, d.Fills), func(in Input) bool { return in.List }): // each list is padded to the longest
		return min(d.MaxRows, requestRows)
	}
	return min(d.MaxRows, heldRequestRows)
}
