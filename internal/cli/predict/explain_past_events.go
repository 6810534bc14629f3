package predict

import (
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/net/oipclient"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// pastExplainer explains rows, and gives those that are past events the aggregates and joined columns that they had.
type pastExplainer struct {
	*modelSession
	explain func(c file.Chunk, past bool) error
	held    []arrow.RecordBatch // the rows that have been read and not yet explained
	next    int64               // index of the first held row in the input
	replay  evaluator.Replay
	history *evaluator.History // nil until it is opened, and if it cannot be
	opened  bool
}

// add takes the next rows of the input. Those of a file are held until flush, so that the topic is read once for all.
func (p *pastExplainer) add(ctx context.Context, c file.Chunk) error {
	isComputed := func(in oipclient.Input) bool {
		return slices.ContainsFunc(p.signature.Makes, func(m oipclient.Input) bool { return m.Name == in.Name })
	}
	lacksTime := p.signature.Time != "" && !c.Rows.Schema().HasField(p.signature.Time)
	if p.file != nil || lacksTime || p.signature.HasCatalogue() || !slices.ContainsFunc(p.signature.Fills, isComputed) {
		return p.explain(c, false)
	}
	kept, err := rows.Copy(c.Rows, nil)
	if err != nil {
		return err
	}
	p.held = append(p.held, kept)
	if p.in != nil && len(p.Rows) == 0 { // a pipe's rows are explained as they arrive
		return p.flush(ctx)
	}
	return nil
}

// open opens the job's topics. If that fails, the rows are explained as requests, and the replica marks the past ones.
func (p *pastExplainer) open(ctx context.Context) (err error) {
	if info, _ := p.Target.Info(); p.Serving != "" && p.Target.Server == "" && info.RPC == "" {
		return errors.New("--serving was given without --data-dir")
	}
	if p.pinned == nil {
		if p.pinned, err = p.client.PinVersion(ctx, p.model, p.version); err != nil {
			return err
		}
		p.closers = append(p.closers, p.pinned.Close)
	}
	var disconnect func()
	if _, p.replay, disconnect, err = p.openReplay(ctx, false); err != nil {
		return err
	}
	p.closers = append(p.closers, disconnect)
	events := p.replay.Spec.Stream.Events // a job that ends does not record it
	if j, _ := p.labelJoin(ctx, p.replay.Spec); j != nil {
		events = j.Rows
	}
	if p.history, err = p.replay.OpenHistory(ctx, events); err == nil {
		p.closers = append(p.closers, p.history.Close)
	}
	return err
}

// flush explains the held rows, in their order.
func (p *pastExplainer) flush(ctx context.Context) error {
	if len(p.held) == 0 {
		return nil
	}
	given, err := rows.Concat(p.held, nil)
	for _, batch := range p.held {
		batch.Release()
	}
	p.held = nil
	if err != nil {
		return err
	}
	defer given.Release()
	if !p.opened {
		p.opened, p.noHistory = true, p.open(ctx)
	}
	var then arrow.RecordBatch
	past := make([]bool, given.NumRows())
	if p.history != nil {
		then, past, err = p.history.WithPastValues(ctx, given, func(t rowset.Set) (rowset.Set, error) { return p.joinRequests(ctx, &p.replay, t) })
		p.Console.NoteAll(p.replay.Notes)
		p.replay.Notes = nil
	}
	if then != nil {
		defer then.Release()
	}
	for from, to := 0, 0; from < len(past) && err == nil; from = to {
		for to < len(past) && past[to] == past[from] {
			to++
		}
		source := given
		if past[from] {
			source = then
		}
		run := source.NewSlice(int64(from), int64(to))
		err = p.explain(file.Chunk{First: p.next + int64(from), Rows: run}, past[from])
		run.Release()
	}
	p.next += given.NumRows()
	return err
}
