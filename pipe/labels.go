package pipe

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/join"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// A settler reads the label topic into a join.Join, which all lanes of a pipe share. Rows wait in the log until their labels are final.
type settler struct {
	l       *Labels
	query   join.Query
	name    string // of the pipe
	log     *slog.Logger
	slack   int64
	from    source.Topic // has the rows
	topic   source.Topic // has the labels
	offsets []int64      // where the pipe began in from
	bounded bool

	// These fields belong to the goroutine of run.
	next   tidemill.Cut // the offsets of the next labels to read
	begun  map[int]bool // partitions of from whose first rows the join knows
	reader *join.Reader
	schema *arrow.Schema // that reader was made for

	mu      sync.Mutex
	join    *join.Join
	seen    tidemill.Cut  // the end of from before the labels were last read; later rows wait for the next look
	blocked map[int]bool  // partitions whose lane waits
	changed chan struct{} // closed and replaced after each look
}

const (
	settleEvery = time.Second
	// historyRows is how many earlier labels a new process reads to learn the rate of the label topic. The topic has to retain
	// only retainedRows of them in each partition.
	historyRows, retainedRows = 1 << 18, 256
)

func newSettler(rec *Record, from, topic source.Topic, log *slog.Logger) *settler {
	l := rec.Reads.Labels
	s := &settler{
		l: l, query: l.query(), name: rec.Name, log: log, slack: rec.Reads.Time.MaxOutOfOrder.Milliseconds(), from: from, topic: topic,
		offsets: rec.Reads.Stream.Offsets, bounded: rec.Reads.End != nil, begun: map[int]bool{}, blocked: map[int]bool{}, changed: make(chan struct{}),
	}
	s.join = join.New(join.Config{Within: l.Within.Milliseconds(), Slack: s.slack, Silence: rec.silence().Milliseconds(), Function: s.query.Function, Bounded: s.bounded})
	if rec.FirstTime != nil {
		s.join.Begin(*rec.FirstTime)
	}
	return s
}

// keysAndTimes returns a column of keys, and the values of a column of times.
func keysAndTimes(rows arrow.RecordBatch, key, time string) (arrow.Array, []int64, error) {
	var columns [2]arrow.Array
	for i, name := range []string{key, time} {
		at := rows.Schema().FieldIndices(name)
		if len(at) == 0 {
			return nil, nil, tidemill.Invalid("there is no column %q any more", "submit the pipe again", name)
		}
		columns[i] = rows.Column(at[0])
	}
	return columns[0], feature.ColumnTimes(nil, columns[1]), nil
}

// scan calls f with the rows of a partition from one offset to another.
func scan(ctx context.Context, topic source.Topic, p int, from, end int64, f func(tidemill.Batch) error) error {
	if from >= end {
		return nil
	}
	r, err := topic.Reader(ctx, p, from)
	if err != nil {
		return err
	}
	defer r.Close()
	for r.Position() < end {
		b, err := r.Next(ctx, int(min(chunkRows, end-r.Position())))
		if err != nil {
			return err
		}
		if b.Range.Next > end { // where offsets have gaps
			part := b.Slice(tidemill.Range{First: b.Range.First, Next: end})
			b.Rows.Release()
			b = part
		}
		err = f(b)
		b.Rows.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// times returns the times of the rows of a partition from one offset to another.
func (s *settler) times(ctx context.Context, p int, from, end int64) (all []int64, err error) {
	err = scan(ctx, s.from, p, from, end, func(b tidemill.Batch) error {
		_, times, err := keysAndTimes(b.Rows, s.l.RowKey, s.l.RowTime)
		all = append(all, times...)
		return err
	})
	return all, err
}

// begin returns the offsets of the labels that the rows from cut on may have, less so many earlier labels in each partition.
func (s *settler) begin(ctx context.Context, cut tidemill.Cut, earlier func(partitions int) int64) (tidemill.Cut, error) {
	oldest := time.Now().UnixMilli() - s.l.Within.Milliseconds() // rows to come may be late
	info, err := s.from.Info(ctx)
	if err != nil {
		return nil, err
	}
	for p, at := range info.First {
		if p < len(cut) {
			at = max(at, cut[p])
		}
		times, err := s.times(ctx, p, at, min(info.Next[p], at+retainedRows))
		if err != nil {
			return nil, err
		}
		for _, t := range times {
			if t != join.NoTime {
				oldest = min(oldest, max(t, 0))
			}
		}
	}
	labels, err := s.topic.Info(ctx)
	if err != nil {
		return nil, err
	}
	// A label was appended after its time, unless its producer's clock is ahead.
	at := time.UnixMilli(max(0, oldest-2*s.slack-time.Hour.Milliseconds()))
	from := make(tidemill.Cut, labels.Partitions)
	for p := range from {
		if from[p], err = s.topic.OffsetAt(ctx, p, at); err != nil {
			return nil, err
		}
		from[p] -= earlier(labels.Partitions)
	}
	return from.Max(labels.First), nil
}

// run reads the labels until ctx ends or something fails. A pipe with an end reads them once.
func (s *settler) run(ctx context.Context, cut tidemill.Cut) error {
	tick := time.NewTicker(settleEvery)
	defer tick.Stop()
	for {
		err := s.look(ctx, cut)
		switch {
		case err == nil && s.bounded:
			tick.Stop()
		case err == nil || ctx.Err() != nil:
		case lost(err) != "":
			return fmt.Errorf("the labels in topic %s: %w", s.l.Topic, err)
		default:
			s.log.Warn("the labels cannot be read", "topic", s.l.Topic, "err", err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// look reads the event time and then the labels to their end. In this order, it sees every label that was appended before the rows.
// cut is where this process began.
func (s *settler) look(ctx context.Context, cut tidemill.Cut) (err error) {
	if s.next == nil {
		if s.next, err = s.begin(ctx, cut, func(partitions int) int64 { return max(retainedRows, int64(historyRows/partitions)) }); err != nil {
			return err
		}
	}
	info, err := s.from.Info(ctx)
	if err != nil {
		return err
	}
	for p, end := range info.Next {
		if p >= len(s.seen) || s.seen[p] != end {
			if err := s.readEnds(ctx, p, info.First[p], end); err != nil {
				return err
			}
		}
	}
	labels, err := s.topic.Info(ctx)
	if err != nil {
		return err
	}
	for len(s.next) < labels.Partitions {
		s.next = append(s.next, 0)
	}
	for p, end := range labels.Next {
		if err := scan(ctx, s.topic, p, max(s.next[p], labels.First[p]), end, func(b tidemill.Batch) error { return s.add(p, b) }); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.join.Advance(time.Now().UnixMilli())
	s.seen = info.Next
	close(s.changed)
	s.changed = make(chan struct{})
	return nil
}

// readEnds gives the join the times of the first and the last rows of a partition.
func (s *settler) readEnds(ctx context.Context, p int, first, end int64) error {
	n := int64(join.ClockRows)
	if s.bounded {
		n = chunkRows // the newest row need not be among the very last
	}
	tail, err := s.times(ctx, p, max(first, end-n), end)
	if err != nil {
		return err
	}
	var head []int64
	if !s.begun[p] {
		if p < len(s.offsets) {
			first = max(first, s.offsets[p])
		}
		if head, err = s.times(ctx, p, first, min(end, first+join.ClockRows)); err != nil {
			return err
		}
		s.begun[p] = end >= first+join.ClockRows
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.join.AddTail(p, tail)
	if t, n := join.Median(head); n > 2 {
		s.join.Begin(t)
	}
	return nil
}

// add gives the join a batch of partition p of the labels.
func (s *settler) add(p int, b tidemill.Batch) error {
	key, times, err := keysAndTimes(b.Rows, s.l.Key, s.l.Time)
	if err != nil {
		return err
	}
	if schema := b.Rows.Schema(); s.schema == nil || !rows.Same(schema, s.schema) { // a column may have been widened
		if s.reader, err = join.NewReader(&s.query, schema); err != nil {
			return err
		}
		s.schema = schema
	}
	labels, err := s.reader.Labels(b.Rows, key, times)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.join.AddLabels(p, labels, time.Now().UnixMilli())
	s.next[p] = b.Range.Next
	return nil
}

// settled is the outcome of the join for the first rows of a batch.
type settled struct {
	verdicts []join.Verdict // none is Wait
	labels   []float64
}

// settle waits until the join has decided the first rows of a batch of partition p.
func (s *settler) settle(ctx context.Context, p int, b tidemill.Batch) (out settled, err error) {
	key, own, err := keysAndTimes(b.Rows, s.l.RowKey, s.l.RowTime)
	if err != nil {
		return out, err
	}
	for times, next := own, b.Range.Next; ; {
		s.mu.Lock()
		seen, changed := int64(0), s.changed
		if p < len(s.seen) {
			seen = s.seen[p]
		}
		n, known := len(own), len(times)
		for ; n > 0 && b.Offset(n-1) >= seen; known = n {
			n--
		}
		if out.verdicts = s.join.Decide(p, times[:known], n, next >= seen); len(out.verdicts) > 0 {
			out.labels, err = s.join.Labels.Results(key, own[:len(out.verdicts)])
		}
		s.blocked[p] = len(out.verdicts) == 0
		s.mu.Unlock()
		if len(out.verdicts) > 0 {
			return out, err
		}
		if to := min(seen, next+join.Lookahead); len(times) <= join.Lookahead && next < to { // later rows may show that the first has a wrong time
			more, err := s.times(ctx, p, next, to)
			if err != nil {
				return out, err
			}
			times, next = slices.Concat(times, more), to
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return out, ctx.Err()
		}
	}
}

// errSettled ends the lane of a pipe with an end, if none of its remaining rows can be written.
var errSettled = errors.New("no further row has a final label")

// A remainder is the end of a partition, after the last row that a pipe with an end can write. The pipe stops before these rows, so
// that it can label them if it is submitted again.
type remainder struct {
	from   int64            // the offset of the first row
	counts map[string]int64 // the rows, by verdict
}

// remainder finds that of partition p between two offsets. excluded returns the rows that the pipe's WHERE drops anyway.
func (s *settler) remainder(ctx context.Context, p int, from, end int64, excluded func(arrow.RecordBatch) ([]int, error)) (*remainder, error) {
	r := &remainder{from: from, counts: map[string]int64{}}
	return r, scan(ctx, s.from, p, from, end, func(b tidemill.Batch) error {
		_, times, err := keysAndTimes(b.Rows, s.l.RowKey, s.l.RowTime)
		if err != nil {
			return err
		}
		out, err := excluded(b.Rows)
		s.mu.Lock()
		defer s.mu.Unlock()
		for i, t := range times {
			if v := s.join.Verdict(t); v == join.Write {
				r.from = b.Offset(i) + 1
				clear(r.counts)
			} else if _, is := slices.BinarySearch(out, i); !is {
				r.counts[v.String()]++
			}
		}
		return err
	})
}

// resume tells the join that earlier rows were handled by another process.
func (s *settler) resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.join.Resume()
}

// firstTime returns the time of the pipe's first rows, or nil if that is unknown.
func (s *settler) firstTime() *int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t, ok := s.join.Origin(); ok {
		return &t
	}
	return nil
}

// waiting reports whether the rows of a partition wait for their labels.
func (s *settler) waiting(p int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.blocked[p]
}

// retain tells the label topic which labels a process needs that resumes at cut.
func (s *settler) retain(ctx context.Context, cut tidemill.Cut) error {
	from, err := s.begin(ctx, cut, func(int) int64 { return retainedRows })
	if err != nil {
		return err
	}
	return s.topic.Retain(ctx, s.name, from)
}

// odd counts the labels that no row has used, by reason.
func (s *settler) odd() map[string]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	out, odd := map[string]int64{}, s.join.Labels.Odd()
	for why, n := range map[string]int64{"early": odd.Early, "outside": odd.Outside, "late": odd.Late, "lone": odd.Lone} {
		if n > 0 {
			out[why] = n
		}
	}
	return out
}

// warning returns a message if rows are waiting because the label topic is silent.
func (s *settler) warning() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	since, out := s.join.Silence()
	if !out {
		return ""
	}
	how := "has no labels yet for these rows"
	if since != join.NoTime {
		how = "has been silent since about " + time.UnixMilli(since).UTC().Format(time.RFC3339)
	}
	return fmt.Sprintf("topic %s %s, so rows wait: their labels may be missing. If such a gap is normal, submit the pipe again WITH (labels.silence = …)", s.l.Topic, how)
}
