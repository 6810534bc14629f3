package predict

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// pastEvents sends rows to the model, and gives those that are past events the aggregates and joined columns that they had.
type pastEvents struct {
	*modelSession
	// send asks the model about a chunk. If its rows are past events, then holds them with their values of that time, and is otherwise nil.
	send    func(c file.Chunk, then arrow.RecordBatch) error
	held    []arrow.RecordBatch // the rows that have been read and not yet sent
	next    int64               // index of the first held row in the input
	replay  evaluator.Replay
	history *evaluator.History // nil until it is opened, and if it cannot be
	opened  bool
}

// add takes the next rows of the input. Those of a file are held until flush, so that the topic is read once for all.
func (p *pastEvents) add(ctx context.Context, c file.Chunk) error {
	isComputed := func(in oipclient.Input) bool {
		return slices.ContainsFunc(p.signature.Makes, func(m oipclient.Input) bool { return m.Name == in.Name })
	}
	lacksTime := p.signature.Time != "" && !c.Rows.Schema().HasField(p.signature.Time)
	if p.file != nil || lacksTime || p.signature.HasCatalogue() || !slices.ContainsFunc(p.signature.Fills, isComputed) {
		return p.send(c, nil)
	}
	if !p.explains && len(p.held) == 0 { // a prediction reads the topic only from the first row that the replica refuses
		if err := p.send(c, nil); !refusesPastEvent(err) {
			return err
		}
	}
	if len(p.held) == 0 {
		p.next = c.First
	}
	kept, err := rows.Copy(c.Rows, nil)
	if err != nil {
		return err
	}
	p.held = append(p.held, kept)
	if p.in != nil && len(p.Rows) == 0 { // a pipe's rows are answered as they arrive
		return p.flush(ctx)
	}
	return nil
}

// open opens the job's topics. If that fails, the rows are sent as requests, and the replica may refuse the past ones.
func (p *pastEvents) open(ctx context.Context) (err error) {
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

// flush sends the held rows, in their order.
func (p *pastEvents) flush(ctx context.Context) error {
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
		for to < len(past) && past[to] == past[from] && to-from < p.signature.RowsPerRequest() {
			to++
		}
		run := file.Chunk{First: p.next + int64(from), Rows: given.NewSlice(int64(from), int64(to))}
		if past[from] {
			values := then.NewSlice(int64(from), int64(to))
			err = p.send(run, values)
			values.Release()
		} else {
			err = p.send(run, nil)
		}
		run.Rows.Release()
	}
	return err
}

// refusesPastEvent reports whether err is a replica's refusal of a past event.
func refusesPastEvent(err error) bool {
	return errors.Is(rpc.FromStatus(err), tidemill.ErrInvalid) && strings.Contains(err.Error(), errtext.PastEvent)
}

// explainRefusal is like explainUnreachable. If the replica refuses a past event although the topic should have given its values, it
// also says why that failed.
func (q *modelSession) explainRefusal(ctx context.Context, err error) error {
	if q.noHistory != nil && refusesPastEvent(err) {
		return tidemill.Invalid("a row "+errtext.PastEvent+", and the values that it had cannot be read from the topic: %v",
			"give the windowed aggregates as columns, or omit the time to ask about the present", q.noHistory)
	}
	return q.explainUnreachable(ctx, err)
}
