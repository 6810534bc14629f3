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
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A labelJoiner reads the label topic into a join.Join, which all source partitions of a pipe share. Rows wait in the
// source topic until their labels are final.
type labelJoiner struct {
	l       *Labels
	query   join.Query
	name    string // name of the pipe
	log     *slog.Logger
	slack   int64
	from    source.Topic // source topic, which holds the rows
	keyed   source.Topic // the source topic, without the joined tables unless the key or the time comes from them
	topic   source.Topic // topic that holds the labels
	offsets []int64      // the pipe's start offsets in the source topic
	bounded bool
	// awaitUpstream calls pipeRunner.awaitUpstreamPipes for the label topic. It may be nil.
	awaitUpstream func(context.Context) (fromKafka bool, err error)

	// These fields belong to the goroutine that calls run.
	next    tidemill.Cut           // the offsets of the next labels to read
	times   map[int]partitionTimes // the times that the join has received, by source partition
	keys    join.KeyCheck
	checked tidemill.Cut // the offsets of the next source rows for the check of the keys
	failed  bool         // whether the last attempt to read the labels has met an outage

	mu      sync.Mutex
	join    *join.Join
	feed    join.Feed
	seen    tidemill.Cut // end of the source topic just before the labels were last read; later rows wait for the next poll
	blocked map[int]bool // source partitions whose rows are waiting for labels
	ages    labelAges
	changed chan struct{} // closed and replaced after each poll, to wake the waiting lanes
	// needed holds the offsets from which a restart needs the labels; see Record.LabelCut.
	needed tidemill.Cut
	held   string // why no rows are decided for now, apart from an outage; or ""
}

const (
	settleEvery = time.Second
	// slowAnswer is the time after which a topic's answer counts as an outage.
	slowAnswer = time.Second
	// longTransaction is the time after which a pipe reports that it waits for a transaction.
	longTransaction = 5 * time.Second
	// producersReconnectWithin is how long the join waits after an outage of Kafka, for the labels that producers have buffered. It is
	// librdkafka's default for reconnect.backoff.max.ms.
	producersReconnectWithin = 10 * time.Second
	labelClockSkew           = join.LabelClockSkew * time.Millisecond
	// historyRows is the number of earlier labels that a new process reads to estimate the rate of the label topic. The
	// topic has to retain only retainedRows of them in each partition.
	historyRows, retainedRows = 1 << 18, 256
)

func newLabelJoiner(rec *Record, from, topic source.Topic, log *slog.Logger) *labelJoiner {
	l := rec.Reads.Labels
	keyed := from
	if joined, ok := from.(*tables.JoinedTopic); ok && lookup.Giving(rec.Reads.Lookups, l.RowTime) == nil {
		if lookup.Giving(rec.Reads.Lookups, l.RowKey) == nil {
			keyed = joined.Topic
		}
		if rec.Reads.End == nil {
			from = joined.Topic // the joiner reads only the times of the waiting rows
		}
	}
	s := &labelJoiner{
		l: l, query: rec.Reads.labelJoinQuery(), name: rec.Name, log: log, slack: rec.Reads.Time.MaxOutOfOrder.Milliseconds(), from: from, topic: topic,
		offsets: rec.Reads.Stream.Offsets, bounded: rec.Reads.End != nil, times: map[int]partitionTimes{}, blocked: map[int]bool{}, changed: make(chan struct{}),
		keyed: keyed, needed: rec.LabelCut.Clone(),
	}
	times := feature.TimeRuleOf(rec.Reads.Time, rec.Reads.Former)
	if rec.Reads.Former.NoLocalTimes {
		times.Zone = nil
	}
	window := join.Window{Within: l.Within.Milliseconds(), After: l.After.Milliseconds(), Open: l.Open, Own: l.Identity == rec.Reads.Identity && l.Topic == rec.Reads.Stream.Topic}
	s.join = join.New(join.Config{Window: window, Times: times, Slack: s.slack, Silence: l.Silence.Milliseconds(), Function: s.query.Function, Bounded: s.bounded})
	s.keys = join.KeyCheck{
		Window: window, Live: !s.bounded, Proven: rec.Written > 0,
		Labels: fmt.Sprintf("column %q of topic %s", l.Key, l.Topic), Events: fmt.Sprintf("column %q of topic %s", l.RowKey, rec.Reads.Stream.Topic),
	}
	s.feed = join.Feed{Join: s.join, Keys: &s.keys, Query: &s.query, Key: l.Key, Time: l.Time}
	if rec.FirstTime != nil {
		s.join.Begin(*rec.FirstTime)
	}
	return s
}

// keysAndTimes returns the key column and the times of source rows.
func (s *labelJoiner) keysAndTimes(rows arrow.RecordBatch) (arrow.Array, []int64, error) {
	return s.join.KeysAndTimes(rows, s.l.RowKey, s.l.RowTime)
}

// run polls the label topic until ctx ends or a permanent error occurs. A pipe with an end reads the labels only once.
func (s *labelJoiner) run(ctx context.Context, cut tidemill.Cut) error {
	tick := time.NewTicker(settleEvery)
	defer tick.Stop()
	for {
		err := s.readNewLabels(ctx, cut)
		s.failed = err != nil
		switch {
		case err == nil && s.bounded:
			tick.Stop()
		case err == nil || ctx.Err() != nil:
		case stateAfterError(err) != "":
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

// readNewLabels reads the source's event time first, and then the labels to their end. This order guarantees that it sees every
// label that was appended before those rows. cut is the position at which this process started.
func (s *labelJoiner) readNewLabels(ctx context.Context, cut tidemill.Cut) (err error) {
	if err := s.findFirstOffsets(ctx, cut); err != nil {
		return err
	}
	info, err := s.describe(ctx, s.from)
	if err != nil {
		return err
	}
	if err := s.readFirstAndLastTimes(ctx, info); err != nil {
		return err
	}
	labels, err := s.awaitLabelTopicEnd(ctx)
	if err != nil {
		return err
	}
	if err := s.readLabels(ctx, labels); err != nil {
		return err
	}
	if err := s.checkKeys(ctx, info); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held = s.keys.Warning(); s.held != "" {
		return nil
	}
	s.join.Advance(time.Now().UnixMilli())
	s.seen = info.Next
	close(s.changed)
	s.changed = make(chan struct{})
	return nil
}

// joinResult is the outcome of the join for the first rows of a batch.
type joinResult struct {
	verdicts []join.EventVerdict // one verdict per row; never join.Wait
	labels   []float64
}

// awaitJoinResult waits until the join has decided the first rows of a batch of partition p.
func (s *labelJoiner) awaitJoinResult(ctx context.Context, p int, b tidemill.Batch) (out joinResult, err error) {
	key, own, err := s.keysAndTimes(b.Rows)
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
		if out.verdicts = s.join.NextEventVerdicts(p, times[:known], n, next >= seen); len(out.verdicts) > 0 {
			out.labels, err = s.join.EventLabels(key, own, out.verdicts)
		}
		s.blocked[p] = len(out.verdicts) == 0
		s.mu.Unlock()
		if len(out.verdicts) > 0 {
			return out, err
		}
		// read ahead, because later rows may show that the first row's time is wrong
		if to := min(seen, next+join.Lookahead); len(times) <= join.Lookahead && next < to {
			more, err := s.eventTimes(ctx, p, next, to)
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

// errSettled stops the processing of a partition when the pipe has an end offset and none of the remaining rows can be
// written.
var errSettled = errors.New("no further row has a final label")

// A tailTooRecentToLabel is the tail of a partition, after the last row that a pipe with an end can write. The pipe stops before
// these rows, so that it can label them if it is submitted again.
type tailTooRecentToLabel struct {
	from   int64            // offset of the remainder's first row
	counts map[string]int64 // number of rows in the remainder, by the reason for leaving them out
}

// findTailTooRecentToLabel finds the remainder of partition p within [from, end). excluded returns the rows that the pipe's WHERE
// clause drops anyway.
func (s *labelJoiner) findTailTooRecentToLabel(ctx context.Context, p int, from, end int64, excluded func(arrow.RecordBatch) ([]int, error)) (*tailTooRecentToLabel, error) {
	r := &tailTooRecentToLabel{from: from, counts: map[string]int64{}}
	for b, err := range source.Scan(ctx, s.from, p, tidemill.Range{First: from, Next: end}, chunkRows) {
		if err != nil {
			return nil, err
		}
		key, times, err := s.keysAndTimes(b.Rows)
		if err != nil {
			return nil, err
		}
		out, err := excluded(b.Rows)
		if err != nil {
			return nil, err
		}
		s.mu.Lock()
		verdicts, _, err := s.join.Decide(key, times)
		for i, v := range verdicts {
			if s.l.WritesUnknown && v != join.Young && s.join.HasLabelsAfter(times[i]) { // later rows of other partitions count it
				verdicts[i] = join.Write
			}
		}
		s.mu.Unlock()
		if err != nil {
			return nil, err
		}
		for i, v := range verdicts {
			switch _, isExcluded := slices.BinarySearch(out, i); {
			case v == join.Write:
				r.from = b.Offset(i) + 1
				clear(r.counts)
			case isExcluded:
				r.counts[tidemill.Excluded]++
			default:
				r.counts[v.String()]++
			}
		}
	}
	return r, nil
}

// resume informs the join that another process has handled earlier rows.
func (s *labelJoiner) resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.join.Resume()
}

// saveProgress stores in the pipe's record what a later process needs to know about the join.
func (s *labelJoiner) saveProgress(rec *Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t, ok := s.join.EarliestBeginTime(); ok {
		rec.FirstTime = &t
	}
	rec.LabelCut = rec.LabelCut.Max(s.needed)
}

// eventClock returns the current event time of the join, or 0 if it is unknown.
func (s *labelJoiner) eventClock() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(0, s.join.Clock())
}

// isWaitingForLabels reports whether the rows of partition p are waiting for their labels.
func (s *labelJoiner) isWaitingForLabels(p int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.blocked[p]
}

// unusedLabelCounts counts the labels that no row has used, by reason. finished means that the pipe has decided all its rows.
func (s *labelJoiner) unusedLabelCounts(finished bool) map[string]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.join.UnusedLabels(finished)
}

// waitWarning returns a message if rows are waiting for labels that should have come.
func (s *labelJoiner) waitWarning() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	since, out := s.join.CurrentLabelOutage()
	if !out || s.held != "" {
		return s.held
	}
	how := "has no labels yet for these rows"
	if since != join.NoTime {
		how = "has been silent since about " + time.UnixMilli(since).UTC().Format(time.RFC3339)
	}
	return fmt.Sprintf("topic %s %s, so rows wait: their labels may be missing. If such a gap is normal, submit the pipe again WITH (labels.silence = …)", s.l.Topic, how)
}
