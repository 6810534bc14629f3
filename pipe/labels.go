package pipe

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/windowed"
	"github.com/tidemill/tidemill/pipe/core"
)

// settler knows the labels that come later, for all lanes of a pipe. Rows wait in the log until theirs are settled.
type settler struct {
	l       *Labels
	name    string // of the pipe
	log     *slog.Logger
	slack   int64
	from    source.Topic // whose rows wait
	topic   source.Topic // of the labels
	bounded bool

	mu      sync.Mutex
	core    *core.Labels
	waits   []int64       // by partition: the least time of the rows that a lane looked at last
	blocked []bool        // by partition: its lane waits
	changed chan struct{} // closed and replaced when more is settled
	next    tidemill.Cut  // of the labels; of the goroutine of run
	clock   int64
	seen    tidemill.Cut // ends of from that clock knows
}

const (
	settleEvery = time.Second
	// lastRows tell what time it is at the end of a partition: few, since of a topic with little traffic half of them are old.
	lastRows = 15
)

func newSettler(rec *Record, from, topic source.Topic, log *slog.Logger) *settler {
	l := rec.Reads.Labels
	slack := rec.Reads.Time.MaxOutOfOrder.Milliseconds()
	return &settler{
		l: l, name: rec.Name, log: log, slack: slack, from: from, topic: topic, bounded: rec.Reads.End != nil, changed: make(chan struct{}),
		core: &core.Labels{Within: l.Within.Milliseconds(), Slack: slack, Silence: l.Silence.Milliseconds()},
	}
}

// keysOf returns the keys of rows; nulls have none, and equal nothing.
func keysOf(r *feature.Reader, a arrow.Array) ([]uint64, error) {
	keys := make([]uint64, a.Len())
	return keys, r.Keys(keys, 1, a)
}

func columnOf(rows arrow.RecordBatch, name string) (arrow.Array, error) {
	at := rows.Schema().FieldIndices(name)
	if len(at) == 0 {
		return nil, tidemill.Invalid("there is no column %q any more", "submit the pipe again", name)
	}
	return rows.Column(at[0]), nil
}

// begin finds where labels begin that rows from cut on may have.
func (s *settler) begin(ctx context.Context, cut tidemill.Cut) (tidemill.Cut, error) {
	oldest := int64(math.MaxInt64)
	info, err := s.from.Info(ctx)
	if err != nil {
		return nil, err
	}
	for p, at := range cut {
		if at = max(at, info.First[p]); at >= info.Next[p] {
			continue
		}
		t, err := s.clockAt(ctx, p, at, info.Next[p])
		if err != nil {
			return nil, err
		}
		oldest = min(oldest, t)
	}
	labels, err := s.topic.Info(ctx)
	if err != nil {
		return nil, err
	}
	if oldest == math.MaxInt64 {
		oldest = time.Now().UnixMilli() - s.l.Within.Milliseconds() // rows to come may be late
	}
	// A label was appended after its time, or is of a file and was appended later still.
	at := time.UnixMilli(oldest - 2*s.slack - time.Hour.Milliseconds())
	if at.After(time.Now()) { // times are made up
		return labels.First, nil
	}
	from := make(tidemill.Cut, labels.Partitions)
	for p := range from {
		if from[p], err = s.topic.OffsetAt(ctx, p, at); err != nil {
			return nil, err
		}
	}
	return from.Max(labels.First), nil
}

// clockRows is how many rows tell what time it is at a place in the log.
const clockRows = 255

// clockAt returns the median time of some rows.
func (s *settler) clockAt(ctx context.Context, p int, from, end int64) (int64, error) {
	r, err := s.from.Reader(ctx, p, from)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	var times []int64
	for to := min(end, from+clockRows); r.Position() < to; {
		b, err := r.Next(ctx, int(to-r.Position()))
		if err != nil {
			return 0, err
		}
		a, err := columnOf(b.Rows, s.l.RowTime)
		if err == nil {
			times = append(times, feature.ColumnTimes(nil, a)...)
		}
		b.Rows.Release()
		if err != nil {
			return 0, err
		}
	}
	times = slices.DeleteFunc(times, func(t int64) bool { return t == feature.NoTime })
	if len(times) == 0 {
		return 0, nil
	}
	slices.Sort(times)
	return times[len(times)/2], nil
}

// run reads the labels until ctx ends or something fails.
func (s *settler) run(ctx context.Context, cut tidemill.Cut) (err error) {
	tick := time.NewTicker(settleEvery)
	defer tick.Stop()
	for {
		if s.next == nil {
			s.next, err = s.begin(ctx, cut)
		}
		if err == nil {
			err = s.look(ctx)
		}
		if err != nil && ctx.Err() == nil {
			if lost(err) != "" {
				return fmt.Errorf("the labels in topic %s: %w", s.l.Topic, err)
			}
			s.log.Warn("the labels cannot be read", "topic", s.l.Topic, "err", err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// look asks how late it is, then reads the labels to their end: in this order, so that those of settled rows are known.
func (s *settler) look(ctx context.Context) error {
	info, err := s.from.Info(ctx)
	if err != nil {
		return err
	}
	for p, end := range info.Next {
		if p < len(s.seen) && s.seen[p] == end || end == info.First[p] {
			continue
		}
		t, err := s.clockAt(ctx, p, max(info.First[p], end-lastRows), end)
		if err != nil {
			return err
		}
		s.clock = max(s.clock, t)
	}
	s.seen = info.Next
	s.know(len(info.Next))
	clock := min(s.clock, time.Now().UnixMilli()) // rows of a wrong clock settle nothing before its time
	labels, err := s.topic.Info(ctx)
	if err != nil {
		return err
	}
	for len(s.next) < labels.Partitions {
		s.next = append(s.next, 0)
	}
	for p, end := range labels.Next {
		if err := s.read(ctx, p, max(s.next[p], labels.First[p]), end); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.core.Read(clock); s.bounded {
		s.core.End()
	}
	s.core.Forget(min(slices.Min(s.waits), clock) - s.slack)
	close(s.changed)
	s.changed = make(chan struct{})
	return nil
}

// unknown is the time of the row that comes next in a partition whose lane has yet to look: nothing is forgotten until then.
const unknown = math.MinInt64 / 2

// know makes room for the partitions that there are.
func (s *settler) know(partitions int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.waits) < partitions {
		s.waits, s.blocked = append(s.waits, unknown), append(s.blocked, false)
	}
}

// read takes the labels of a partition up to an offset.
func (s *settler) read(ctx context.Context, p int, from, end int64) error {
	if from >= end {
		return nil
	}
	r, err := s.topic.Reader(ctx, p, from)
	if err != nil {
		return err
	}
	defer r.Close()
	var keyed feature.Reader
	for r.Position() < end {
		b, err := r.Next(ctx, int(min(chunkRows, end-r.Position())))
		if err != nil {
			return err
		}
		err = s.add(&keyed, b.Rows)
		b.Rows.Release()
		if err != nil {
			return err
		}
		s.next[p] = b.Range.Next
	}
	return nil
}

func (s *settler) add(keyed *feature.Reader, rows arrow.RecordBatch) error {
	key, err := columnOf(rows, s.l.Key)
	if err != nil {
		return err
	}
	at, err := columnOf(rows, s.l.Time)
	if err != nil {
		return err
	}
	keys, err := keysOf(keyed, key)
	if err != nil {
		return err
	}
	times := feature.ColumnTimes(nil, at)
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, k := range keys {
		if key.IsValid(i) && times[i] != feature.NoTime {
			s.core.Add(k, times[i])
		}
	}
	return nil
}

// settled waits until the first rows of a batch are settled, and returns how many.
func (s *settler) settled(ctx context.Context, p int, rows arrow.RecordBatch) (int, error) {
	a, err := columnOf(rows, s.l.RowTime)
	if err != nil {
		return 0, err
	}
	times := feature.ColumnTimes(nil, a)
	s.know(p + 1)
	for {
		s.mu.Lock()
		n := 0
		for n < len(times) && (times[n] == feature.NoTime || s.core.Settled(times[n])) {
			n++
		}
		s.waits[p] = math.MaxInt64
		for _, t := range times {
			if t != feature.NoTime {
				s.waits[p] = min(s.waits[p], t)
			}
		}
		changed := s.changed
		s.blocked[p] = n == 0
		s.mu.Unlock()
		if n > 0 {
			return n, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// of returns the labels of rows that are settled.
func (s *settler) of(rows arrow.RecordBatch) (arrow.Array, error) {
	key, err := columnOf(rows, s.l.RowKey)
	if err != nil {
		return nil, err
	}
	at, err := columnOf(rows, s.l.RowTime)
	if err != nil {
		return nil, err
	}
	keys, err := keysOf(new(feature.Reader), key)
	if err != nil {
		return nil, err
	}
	times := feature.ColumnTimes(nil, at)
	b := array.NewBooleanBuilder(memory.DefaultAllocator)
	defer b.Release()
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, k := range keys {
		b.Append(key.IsValid(i) && times[i] != feature.NoTime && s.core.Of(k, times[i]))
	}
	return b.NewArray(), nil
}

// waiting reports whether the rows of a partition wait for their labels.
func (s *settler) waiting(p int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return p < len(s.blocked) && s.blocked[p]
}

// retain tells the topic of the labels which a process needs that begins anew at cut.
func (s *settler) retain(ctx context.Context, cut tidemill.Cut) error {
	from, err := s.begin(ctx, cut)
	if err != nil {
		return err
	}
	return s.topic.Retain(ctx, s.name, from)
}

// odd counts the labels that changed nothing, by what was odd about them.
func (s *settler) odd() map[string]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[string]int64{}
	for why, n := range map[string]int64{"early": s.core.Odd.Early, "outside": s.core.Odd.Outside, "late": s.core.Odd.Late, "lone": s.core.Odd.Lone} {
		if n > 0 {
			out[why] = n
		}
	}
	return out
}

// trouble says why nothing is settled that should be.
func (s *settler) trouble() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.core.Silent() {
		return ""
	}
	return fmt.Sprintf("topic %s has been silent for longer than %v of the rows' time, so rows wait: their labels may be missing. Where it may be so for longer, submit the pipe again WITH (labels.silence = …)", s.l.Topic, windowed.Span(s.l.Silence))
}
