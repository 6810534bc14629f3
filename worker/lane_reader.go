package worker

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// mergedLog provides the rows of a topic's partitions as one log, which a job's lanes divide among them. All of the
// job's lanes on this worker share it within one generation.
type mergedLog struct {
	w          *Worker
	stream     tidemill.StreamSpec
	identity   string
	lineage    string
	generation uint64
	parts      order.PartitionLaneMap

	turn    chan struct{} // holds a token while a goroutine uses fetcher
	fetcher *merged.SpanFetcher

	once   sync.Once
	unread map[string]bool
}

func newMergedLog(w *Worker, a *tidemill.Assignment) *mergedLog {
	return &mergedLog{w: w, stream: a.Spec.Stream, identity: a.Identity, lineage: a.Lineage, generation: a.Generation, parts: order.NewPartitionLaneMap(a), turn: make(chan struct{}, 1)}
}

// open returns the fetcher, which the first call opens.
func (g *mergedLog) open(ctx context.Context) (*merged.SpanFetcher, error) {
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if g.fetcher != nil {
		return g.fetcher, nil
	}
	topic, err := source.OpenSpecTopic(ctx, g.w.cfg.Source, &g.stream)
	if err != nil {
		return nil, err
	}
	info, err := topic.Info(ctx)
	if err == nil {
		err = checkTopicIDAndPartition(&info, g.identity, len(g.parts.Topic)-1)
	}
	if err != nil {
		topic.Close()
		return nil, err
	}
	g.fetcher = merged.NewSpanFetcher(topic, len(g.parts.Topic))
	return g.fetcher, nil
}

// unusedColumns returns the columns that the job's model does not read.
func (g *mergedLog) unusedColumns(m *model.Model) map[string]bool {
	g.once.Do(func() { g.unread = m.UnreadColumns() })
	return g.unread
}

// close closes the fetcher. All lanes must have ended. g may be nil.
func (g *mergedLog) close() {
	if g != nil && g.fetcher != nil {
		g.fetcher.Close()
	}
}

// laneReader is a source.Reader of one share of the merged log: the rows that the trainer grants to one lane. Its offsets
// count these rows.
type laneReader struct {
	log     *mergedLog
	fetcher *merged.SpanFetcher
	number  int
	unread  map[string]bool // columns that the job does not read
	sources []string        // columns that the job's windowed aggregates read; nil if it has none
	wake    chan struct{}   // signals that a run was added; capacity 1

	mu   sync.Mutex
	runs []laneRun // contiguous granted runs, starting with the one in training; guarded by mu
	end  int64     // offset after the last run; guarded by mu

	// Only the reading goroutine uses these fields.
	position int64
	// One of these has the rest of the run that contains the reader's position. Both are nil between two runs.
	view  *merged.LaneShareIterator
	sent  []tidemill.Batch // rows that came with the grant
	shift int64            // the lane's offset for offset 0 of sent
}

// laneRun is one lane's share of a series of granted rounds.
type laneRun struct {
	tidemill.Range
	span  order.Span
	share order.Share
	floor int64 // all rows before this position of the merged log have been trained; copied from wire.Grant.Floor

	sent []tidemill.Batch // the run's rows, at offsets that count from 0; nil if they did not come with the grant
	// earlier holds the rows that precede the lane's in each round, at offsets that count from 0. If the job has
	// windowed aggregates, they are set before the reader returns a row of the run. They need no release.
	earlier *[]tidemill.Batch
}

func newLaneReader(log *mergedLog, fetcher *merged.SpanFetcher, number int, from int64, m *model.Model) *laneReader {
	l := &laneReader{log: log, fetcher: fetcher, number: number, unread: log.unusedColumns(m), wake: make(chan struct{}, 1), end: from, position: from}
	if m.Memory != nil {
		l.sources = m.Memory.SourceColumnNames()
	}
	return l
}

// batchesIfCoveringRange returns batches if they hold exactly the offsets from 0 to n, and otherwise nil.
func batchesIfCoveringRange(batches []tidemill.Batch, n int64) []tidemill.Batch {
	at := int64(0)
	for _, b := range batches {
		if b.Range.First != at {
			return nil
		}
		at = b.Range.Next
	}
	if at != n {
		return nil
	}
	return batches
}

// addGrant appends the rows of a grant, unless the lane already has them or an earlier grant was lost. done is the offset
// below which the lane has finished training.
func (l *laneReader) addGrant(g *wire.Grant, done int64) error {
	part, _ := g.Run.Part(l.number)
	run := laneRun{
		Range: tidemill.Range{First: part.First, Next: part.First + g.Run.Count*part.Step},
		span:  g.Order, share: order.LaneShareOf(&g.Run, l.number, l.log.parts.Lanes), floor: g.Floor,
	}
	if g.Order.Rows != g.Run.Count*run.share.Every || len(g.Order.From) > len(l.log.parts.Topic) {
		return fmt.Errorf("the row order in a grant for lane %d does not match its rounds or the topic: %w", l.number, tidemill.ErrCorrupt)
	}
	earlier := batchesIfCoveringRange(g.Earlier, run.share.ShareOfEarlierLanes().RowCountInSpan(run.span))
	run.sent, run.earlier = batchesIfCoveringRange(g.Rows, run.share.RowCountInSpan(run.span)), &earlier
	l.mu.Lock()
	defer l.mu.Unlock()
	l.runs = slices.DeleteFunc(l.runs, func(r laneRun) bool { return r.Next <= done })
	if run.First <= l.end && l.end < run.Next {
		l.runs, l.end = append(l.runs, run), run.Next
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
	return nil
}

// runAtOffset returns the run that holds an offset.
func (l *laneReader) runAtOffset(offset int64) (laneRun, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.IndexFunc(l.runs, func(r laneRun) bool { return offset < r.Next })
	if i < 0 {
		return laneRun{}, false
	}
	return l.runs[i], true
}

// rankOfOffset converts a lane's offset in the current batch to its position in the merged log. The positions of a batch are
// consecutive.
func (l *laneReader) rankOfOffset(offset int64) int64 {
	run, _ := l.runAtOffset(offset)
	return run.span.Rank + run.share.Rank(offset-run.First)
}

// earlierRowsInRound returns the rows that precede the batch at an offset in its round, or nil if it is the round's first. The
// caller releases them.
func (l *laneReader) earlierRowsInRound(offset int64) (arrow.RecordBatch, error) {
	run, _ := l.runAtOffset(offset)
	if run.share.Skip == 0 {
		return nil, nil
	}
	first := (offset - run.First) / run.share.Rows * run.share.Skip
	rng := tidemill.Range{First: first, Next: first + run.share.Skip}
	var pieces []tidemill.Batch
	for _, b := range *run.earlier {
		if b.Range.Overlaps(rng) {
			pieces = append(pieces, b.Slice(tidemill.Range{First: max(rng.First, b.Range.First), Next: min(rng.Next, b.Range.Next)}))
		}
	}
	return joinBatches(pieces)
}

// locateBadRows translates the lane offsets of one batch's bad rows to the job's partitions and offsets. bad must be sorted by
// offset.
func (l *laneReader) locateBadRows(bad []snapshot.BadRow) {
	var (
		ranks []int64
		kept  []*snapshot.BadRow
	)
	if len(bad) == 0 {
		return
	}
	run, _ := l.runAtOffset(bad[0].Offset)
	for i := range bad {
		// rows that are skipped without being bad (tidemill.PassedOver) are only counted, so their partition and offset
		// are not needed
		if b := &bad[i]; !tidemill.PassedOver(b.Cause) {
			ranks, kept = append(ranks, run.span.Rank+run.share.Rank(b.Offset-run.First)), append(kept, b)
		}
	}
	for p, offset := range run.span.Locate(ranks) {
		kept[0].Partition, kept[0].Offset, kept = l.log.parts.Topic[p], offset, kept[1:]
	}
}

// Next implements source.Reader.
func (l *laneReader) Next(ctx context.Context, most int) (tidemill.Batch, error) {
	if l.view == nil && l.sent == nil {
		if err := l.awaitNextRun(ctx); err != nil {
			return tidemill.Batch{}, err
		}
	}
	if l.sent != nil {
		return l.nextRowsFromGrant(int64(most)), nil
	}
	b, err := l.view.Next(l.position, int64(most), rows.Reused)
	b.Partition, l.position = l.number, b.Range.Next
	if l.view.Left() == 0 {
		l.view.Close()
		l.view = nil
	}
	return b, err
}

// nextRowsFromGrant returns the next rows that came with the current run's grant.
func (l *laneReader) nextRowsFromGrant(most int64) tidemill.Batch {
	at := l.position - l.shift
	for l.sent[0].Range.Next <= at {
		l.sent = l.sent[1:]
	}
	b := l.sent[0].Slice(tidemill.Range{First: at, Next: min(at+most, l.sent[0].Range.Next)})
	if b.Range.Next == l.sent[len(l.sent)-1].Range.Next {
		l.sent = nil
	}
	b.Partition, b.Range = l.number, tidemill.Range{First: l.position, Next: b.Range.Next + l.shift}
	b.Offsets = slices.Clone(b.Offsets)
	for i := range b.Offsets {
		b.Offsets[i] += l.shift
	}
	for i := range b.Bad {
		b.Bad[i].Offset += l.shift
	}
	l.position = b.Range.Next
	return b
}

// awaitNextRun waits for the next run and its rows.
func (l *laneReader) awaitNextRun(ctx context.Context) (err error) {
	run, ok := l.runAtOffset(l.position)
	for ; !ok; run, ok = l.runAtOffset(l.position) {
		select {
		case <-l.wake:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	defer l.fetcher.DropBeforeRank(run.floor)
	if l.sources != nil && run.share.Skip > 0 && *run.earlier == nil {
		if *run.earlier, err = l.readEarlierRowsInRounds(ctx, &run); err != nil {
			return err
		}
	}
	if run.sent != nil {
		l.sent, l.shift = run.sent, run.First
		return nil
	}
	if l.view, err = l.fetchRowShare(ctx, run.span, run.share); err != nil {
		return err
	}
	if l.position > run.First { // skip the rows that the lane's previous owner has trained on
		skipped, err := l.view.Next(run.First, l.position-run.First, rows.Reused)
		if err != nil {
			return err
		}
		skipped.Rows.Release()
	}
	l.view.Slices, l.view.Columns.Unread = true, l.unread
	return nil
}

// readEarlierRowsInRounds reads the rows that precede the lane's in each round of a run.
func (l *laneReader) readEarlierRowsInRounds(ctx context.Context, run *laneRun) ([]tidemill.Batch, error) {
	view, err := l.fetchRowShare(ctx, run.span, run.share.ShareOfEarlierLanes())
	if err != nil {
		return nil, err
	}
	defer view.Close()
	view.Columns.Only = l.sources
	b, err := view.Next(0, view.Left(), nil)
	return []tidemill.Batch{b}, err
}

// fetchRowShare waits for a share of the rows of a span, from the trainer in this process or from the stream.
func (l *laneReader) fetchRowShare(ctx context.Context, span order.Span, share order.Share) (*merged.LaneShareIterator, error) {
	for wait := (retry.Backoff{First: retryFirst, Most: retryMax}); ; {
		view, err := l.fetcher.Open(ctx, l.log.w.cfg.Sequenced.Of(l.log.lineage), span, share)
		if err == nil || !wire.IsTransient(err) || !wait.Wait(ctx) {
			return view, err
		}
		l.log.w.cfg.Logger.Warn("will try again", "what", "read the rows of a lane", "topic", l.log.stream.Topic, "lane", l.number, "err", err)
	}
}

// Buffered implements source.Reader.
func (l *laneReader) Buffered() (int, int64) { return 0, l.position }

// Position implements source.Reader.
func (l *laneReader) Position() int64 { return l.position }

// Close implements source.Reader.
func (l *laneReader) Close() error {
	if l.view != nil {
		l.view.Close()
	}
	return nil
}
