package control

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/eventtime"
	"github.com/tidemill/tidemill/internal/model/warmstart"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// This file measures how the topic of a warm-started job meets the topic of its snapshot, the history. Package warmstart decides what
// follows from that.

const (
	// seamRows is the number of rows that are read at the end of the history, and at the beginning of the new topic.
	seamRows = 1 << 16
	// typicalRows is the number of rows whose median time stands for a place in a partition.
	typicalRows = 9
)

// seamSurvey holds the state of one comparison.
type seamSurvey struct {
	warmstart.Seam
	spec  *tidemill.Spec
	clock *feature.Clock
	live  *follow.JobTopic // the job's topic, or the events from which a pipe is about to fill it

	since   int64          // time from which the rows of both topics are compared by value
	columns []string       // the columns that identify a row, together with its time
	known   map[uint64]int // number of the history's rows from since on, by identity
	ties    int            // number of the history's rows at Seam.Newest
}

// compareWithHistory describes how a job's topic continues the topic of the snapshot m. It returns nil if the job has no event times,
// or the end of the history is unknown.
func (svc *Service) compareWithHistory(ctx context.Context, live *follow.JobTopic, job *tidemill.Spec, m *snapshot.Manifest) (*warmstart.Seam, error) {
	if job.Time.Column == "" {
		return nil, nil
	}
	s := &seamSurvey{spec: job, clock: feature.NewEventTimeReader(job, live.Info.Schema), live: live, known: map[uint64]int{}}
	s.Seam = warmstart.Seam{History: tidemill.History{Stream: m.Spec.Stream, Identity: m.StreamIdentity}, Newest: feature.NoTime}
	if m.WatermarkMS > 0 {
		s.Newest = m.WatermarkMS + m.Spec.Time.MaxOutOfOrder.Milliseconds()
	}
	s.since = s.Newest + 1
	events, err := svc.openPendingEvents(ctx, s.spec)
	if err != nil {
		return nil, err
	}
	if events != nil {
		defer events.Topic.Close()
		s.live = events
	}
	unread := *s
	if err := s.readHistory(ctx, svc.cfg.Source, live, topicCutOfSnapshot(m)); err != nil { // a job may be leaving a broken topic
		svc.log.Warn("the topic of a warm start's snapshot cannot be read", "topic", m.StreamTopic, "err", err)
		*s = unread
		clear(s.known)
		s.History.Stream = tidemill.StreamSpec{}
	}
	if s.Newest == feature.NoTime {
		return nil, nil
	}
	begin := tidemill.Cut(s.spec.Stream.Offsets)
	if s.live != live {
		begin = s.live.Info.First
	}
	if err := s.findFirstNewRows(ctx); err != nil {
		return nil, err
	}
	if s.live != live { // the pipe writes the copies at offsets that are not known yet
		s.NewRows, s.HasMoreTies = live.Info.First, false
	}
	return &s.Seam, s.describeTopic(ctx, begin)
}

// openPendingEvents opens the input of the pipe of a job's own statement, which has just begun to fill the job's topic. It returns nil
// if there is no such pipe. The caller closes the topic.
func (svc *Service) openPendingEvents(ctx context.Context, s *tidemill.Spec) (*follow.JobTopic, error) {
	pipes := s.Stream.Pipes
	if len(pipes) == 0 || s.Train.UntilEnd || !isPipeOfStatement(s.Stream.Topic) {
		return nil, nil
	}
	events := *s
	last := pipes[len(pipes)-1]
	events.Stream = tidemill.StreamSpec{Topic: last.Topic, Kafka: last.Kafka}
	l, err := follow.Open(ctx, svc.cfg.Source, &events)
	if err == nil && slices.ContainsFunc(rowset.TimeColumns(s), func(name string) bool { return !l.Info.Schema.HasField(name) }) {
		l.Topic.Close()
		return nil, nil
	}
	return l, err
}

// readHistory reads the end of the history before a cut, unless its topic is gone. own is the job's topic.
func (s *seamSurvey) readHistory(ctx context.Context, stream source.Stream, own *follow.JobTopic, cut tidemill.Cut) error {
	old, err := own.OpenHistory(ctx, stream, &s.History)
	if old == nil {
		return err
	}
	defer old.Topic.Close()
	old.Info.Next = old.ClampCutToStoredRows(cut)
	return s.readEndOfHistory(ctx, old)
}

// readEndOfHistory finds the history's newest time, and notes the identities of its last rows.
func (s *seamSurvey) readEndOfHistory(ctx context.Context, old *follow.JobTopic) error {
	from, err := old.CutBefore(ctx, s.clock, math.MaxInt64)
	if err != nil {
		return err
	}
	times, err := s.newestTimes(ctx, old, follow.MoveOffsetsBack(old.Info.First, from, seamRows), old.Info.Next)
	if len(times) == 0 || err != nil {
		return err
	}
	s.Newest, s.Pause = warmstart.EndOfTimes(times), warmstart.UsualPause(times)
	s.since = max(times[0], s.Newest-s.spec.Time.MaxOutOfOrder.Milliseconds())
	s.IsReadable, s.Unusable = true, old.UnusableColumns
	oldest, err := s.timesAt(ctx, old, old.Info.First, typicalRows)
	if err != nil {
		return err
	}
	s.Begins = slices.Min(append(oldest, s.Newest))
	if s.HasLostRows = old.Info.First.Rows() > 0; s.HasLostRows {
		s.Begins = slices.Max(append(oldest, s.Begins))
	}
	for _, f := range s.live.Info.Schema.Fields() { // times and decimals may differ in their precision
		other, _ := old.Info.Schema.FieldsByName(f.Name)
		isExact := feature.Keyed(f.Type) && !arrow.IsFloating(f.Type.ID()) && f.Type.ID() != arrow.TIMESTAMP && f.Name != s.spec.Time.Column
		if len(other) > 0 && isExact && feature.DescribeType(f.Type) == feature.DescribeType(other[0].Type) {
			s.columns = append(s.columns, f.Name)
		}
	}
	if from, err = old.CutBefore(ctx, s.clock, s.since); err != nil {
		return err
	}
	for p := range from {
		err := s.scanRows(ctx, old, p, from[p], func(_, ms int64, id uint64) bool {
			if ms >= s.since {
				s.known[id]++
			}
			if ms == s.Newest {
				s.ties++
			}
			return true
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// findFirstNewRows finds the first row of each partition that the history lacks, and notes how the rows around it compare.
func (s *seamSurvey) findFirstNewRows(ctx context.Context) (err error) {
	l := s.live
	if s.NewRows, err = eventtime.FirstOffsetsAt(ctx, l.Topic, l.Info, s.clock, time.UnixMilli(s.since)); err != nil {
		return err
	}
	s.HasOlderRows, s.Resumes = s.NewRows.Rows() > l.Info.First.Rows(), feature.NoTime
	until := s.Newest + s.spec.Time.MaxOutOfOrder.Milliseconds()
	for p, first := range s.NewRows {
		isLeading := true
		err := s.scanRows(ctx, l, p, first, func(offset, ms int64, id uint64) bool {
			isCopy := s.known[id] > 0
			if isCopy {
				s.known[id]--
			}
			s.HasCopies = s.HasCopies || isCopy
			if isLeading = isLeading && isCopy; isLeading {
				s.NewRows[p] = offset + 1
			}
			if ms == s.Newest {
				s.ties--
			}
			if ms > s.Newest && (s.Resumes == feature.NoTime || ms < s.Resumes) {
				s.Resumes = ms
			}
			return ms <= until
		})
		if err != nil {
			return err
		}
	}
	s.HasMoreTies = s.HasCopies && s.ties < 0
	return nil
}

// describeTopic finds the times at which the new topic begins, and at which the job begins to train. begin holds the offsets of the latter.
func (s *seamSurvey) describeTopic(ctx context.Context, begin tidemill.Cut) error {
	l := s.live
	first, held := l.Info.First, l.Info.Next.Rows()-l.Info.First.Rows()
	oldest, err := s.timesAt(ctx, l, first, typicalRows)
	if s.IsEmpty = len(oldest) == 0; s.IsEmpty || err != nil {
		return err
	}
	head, err := s.newestTimes(ctx, l, first, follow.MoveOffsetsBack(first, l.Info.Next, max(0, held-seamRows)))
	if err != nil {
		return err
	}
	s.Pause, s.Oldest = max(s.Pause, warmstart.UsualPause(head)), slices.Min(oldest)
	if first.Rows() > 0 { // retention drops each partition's rows at another time
		kept, err := s.timesAt(ctx, l, first, 1)
		if err != nil {
			return err
		}
		s.Oldest = slices.Max(oldest)
		if latest := slices.Max(append(kept, feature.NoTime)); latest > s.Newest+s.Pause*int64(2*len(kept)) {
			s.Resumes = latest
		}
	}
	starts, err := s.timesAt(ctx, l, begin, 1)
	if err == nil && len(starts) == 0 { // the job starts at the topic's end
		starts, err = s.timesAt(ctx, l, follow.MoveOffsetsBack(first, begin, int64(2*len(begin))), 1)
	}
	s.Start = s.Oldest
	if len(starts) > 0 {
		s.Start = slices.Min(starts)
	}
	if at, notTime := time.Parse(time.RFC3339, s.spec.Stream.FromEventTime); notTime == nil {
		s.Start = max(s.Start, at.UnixMilli())
	}
	return err
}

// newestTimes returns the newest seamRows times between two cuts, in ascending order.
func (s *seamSurvey) newestTimes(ctx context.Context, l *follow.JobTopic, from, to tidemill.Cut) (times []int64, _ error) {
	trim := func() {
		slices.Sort(times)
		times = times[max(0, len(times)-seamRows):]
	}
	for piece, err := range l.Cursor(from, false).Read(ctx, to, seamRows) {
		if err != nil {
			return nil, err
		}
		times = append(times, slices.DeleteFunc(s.clock.Times(nil, piece.Rows), func(ms int64) bool { return ms == feature.NoTime })...)
		if len(times) > 2*seamRows {
			trim()
		}
	}
	trim()
	return times, nil
}

// timesAt returns the median time of the n rows after a cut, for each partition that has such rows.
func (s *seamSurvey) timesAt(ctx context.Context, l *follow.JobTopic, at tidemill.Cut, n int64) (times []int64, _ error) {
	for p, first := range at {
		ms, known, err := l.MedianEventTimeAt(ctx, s.clock, p, first, min(first+n, l.Info.Next[p]))
		if err != nil {
			return nil, err
		}
		if known {
			times = append(times, ms)
		}
	}
	return times, nil
}

// scanRows calls f with the offset, time and identity of each row of a partition from an offset on, until f returns false.
func (s *seamSurvey) scanRows(ctx context.Context, l *follow.JobTopic, p int, from int64, f func(offset, ms int64, id uint64) bool) error {
	var reader feature.Reader
	for b, err := range source.Scan(ctx, l.Topic, p, tidemill.Range{First: from, Next: l.Info.Next[p]}, seamRows) {
		if err != nil {
			return err
		}
		times := s.clock.Times(nil, b.Rows)
		ids, keys := make([]uint64, len(times)), make([]uint64, b.Rows.NumRows())
		for _, name := range s.columns {
			for _, at := range b.Rows.Schema().FieldIndices(name) {
				if err := reader.Keys(keys, 1, b.Rows.Column(at)); err != nil {
					return err
				}
				for i := range ids {
					ids[i] = tidemill.Mix(ids[i] ^ keys[i])
				}
			}
		}
		for i, ms := range times {
			if ms != feature.NoTime && !f(b.Offset(i), ms, tidemill.Mix(ids[i]^uint64(ms))) { //nolint:gosec // only the bits matter
				return nil
			}
		}
	}
	return nil
}
