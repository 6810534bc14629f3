package evaluator

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// tailRows is the number of a topic's last rows among which its newest event is sought.
const tailRows = 1024

// A History gives past events the windowed aggregates and joined columns that they had. An event is past unless it is newer than all
// events of the job's topic. The caller closes a History.
type History struct {
	replay *Replay
	own    *OpenedTopic // the topic that the job trains on
	events *OpenedTopic // the topic that gets each event at once; it differs from own if rows wait for their labels
	timed  tidemill.Spec
}

// OpenHistory opens the job's topics. events names the input of the label join that copies all its rows to the job's topic, or is empty.
func (r *Replay) OpenHistory(ctx context.Context, events string) (_ *History, err error) {
	if r.Stream == nil {
		return nil, r.NoStream
	}
	h := &History{replay: r, timed: *r.Spec}
	if h.own, err = r.OpenTopic(ctx, r.Spec.Stream.Topic); err != nil {
		return nil, err
	}
	if h.events, err = r.openWholeEvents(ctx, h.own, events); err != nil {
		h.own.Topic.Close()
		return nil, err
	}
	for _, f := range h.events.Schema().Fields() { // a job that only joins tables may name no time
		if h.timed.Time.Column == "" && f.Type.ID() == arrow.TIMESTAMP {
			h.timed.Time.Column = f.Name
		}
	}
	return h, nil
}

// openWholeEvents opens the topic that gets each event at once, or returns own if that is the one. The rows keep the columns that replicas
// drop, because an id tells apart the events with equal times.
func (r *Replay) openWholeEvents(ctx context.Context, own *OpenedTopic, events string) (*OpenedTopic, error) {
	s := *r.Spec
	pipes := slices.Clone(s.Stream.Pipes)
	if len(pipes) == 0 && events != "" {
		pipes = []tidemill.PipeStep{{Name: s.Stream.Topic, Topic: events, Former: s.Former}}
	}
	if len(pipes) == 0 && !follow.HasSeparateEventTopic(&s) {
		return own, nil
	}
	if len(pipes) > 0 {
		input, err := follow.Open(ctx, r.Stream, &tidemill.Spec{Stream: tidemill.StreamSpec{Topic: pipes[0].Topic, Kafka: pipes[0].Kafka}})
		if err != nil {
			return nil, err
		}
		input.Topic.Close()
		for i := range pipes {
			copyAlso(&pipes[i], colname.ListFromSchema(input.Info.Schema))
		}
	}
	s.Stream.Pipes = pipes
	l, err := follow.OpenEventTopic(ctx, r.Stream, nil, &s)
	return &OpenedTopic{l}, err
}

// copyAlso makes a pipe copy the named columns, apart from those that it writes already.
func copyAlso(p *tidemill.PipeStep, names []string) {
	copies := map[string]string{}
	for _, name := range names {
		if !slices.ContainsFunc(p.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name }) {
			copies[name] = name
		}
	}
	maps.Copy(copies, p.Copies)
	p.Copies = copies
}

// Close closes the topics.
func (h *History) Close() {
	h.own.Topic.Close()
	if h.events != h.own {
		h.events.Topic.Close()
	}
}

// eventTimes returns the event times of rows, or nil if they have none.
func (h *History) eventTimes(batch arrow.RecordBatch) []int64 {
	if slices.ContainsFunc(rowset.TimeColumns(&h.timed), func(name string) bool { return !batch.Schema().HasField(name) }) {
		return nil
	}
	return feature.NewEventTimeReader(&h.timed, batch.Schema()).Times(nil, batch)
}

// newestTime returns the newest event time between two cuts of a topic, or feature.NoTime.
func (h *History) newestTime(ctx context.Context, l *OpenedTopic, from, to tidemill.Cut) (int64, error) {
	newest := int64(feature.NoTime)
	err := visitUpToCut(ctx, l.Cursor(from, false), to, func(batch arrow.RecordBatch) error {
		newest = slices.Max(append(h.eventTimes(batch), newest))
		return nil
	})
	return newest, err
}

// WithPastValues reports which events are past. If any is, it also returns all events with the joined columns and aggregates that they
// lack, which the caller releases. The function join adds the joined columns as of the events' times.
//
// An event that is in the topic gets the values that it had there. Any other gets those of a request at its time. Each topic is read once.
func (h *History) WithPastValues(ctx context.Context, given arrow.RecordBatch, join func(rowset.Set) (rowset.Set, error)) (_ arrow.RecordBatch, past []bool, err error) {
	converted, err := NewTimeConverter(h.replay.Spec, h.own.Info.Schema, given.Schema()).Convert(given)
	if err != nil {
		return nil, nil, err
	}
	defer converted.Release()
	info := &h.events.Info
	tail := info.Next.Clone()
	for p := range tail {
		tail[p] = max(info.First[p], tail[p]-tailRows)
	}
	newest, err := h.newestTime(ctx, h.events, tail, info.Next)
	if err != nil {
		return nil, nil, err
	}
	times, oldest := h.eventTimes(converted), -1
	past = make([]bool, given.NumRows())
	for i, ms := range times {
		past[i] = ms != feature.NoTime && (ms <= newest || h.events.IsInHistory(ms))
		if past[i] && (oldest < 0 || ms < times[oldest]) {
			oldest = i
		}
	}
	if oldest < 0 {
		return nil, past, nil
	}
	joined, err := join(rowset.OfBatch("the rows", converted))
	if err != nil {
		return nil, nil, err
	}
	search := pastSearch{History: h, given: converted.Schema(), times: times, past: past, oldest: oldest}
	err = joined.Scan(ctx, func(batch arrow.RecordBatch) error {
		search.rows = rows.Retained(batch)
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	defer func() { search.rows.Release() }()
	if err := search.run(ctx); err != nil {
		return nil, nil, err
	}
	return rows.Retained(search.rows), past, nil
}

// run scans the topics from which replicas compute the job's windows. Only the job's own topic has the joined columns as of each event's
// arrival, so it has the last word on windows that read them.
func (s *pastSearch) run(ctx context.Context) error {
	spec, schema := s.replay.Spec, s.replay.jobSchema(s.own)
	whole, err := windowed.Compile(spec, schema, nil)
	if err != nil {
		return err
	}
	if s.events == s.own {
		return s.scan(ctx, s.own, whole)
	}
	own, others, err := whole.Split()
	if err == nil && others != nil {
		err = s.scan(ctx, s.events, others)
	}
	switch {
	case err != nil:
	case len(spec.Stream.Pipes) > 0 && len(spec.Stream.Pipes[0].Lookups) > 0:
		own = whole
	case own == nil:
		own, err = windowed.Compile(&tidemill.Spec{Former: spec.Former}, schema, nil)
	}
	if err != nil {
		return err
	}
	return s.scan(ctx, s.own, own)
}

// checkRetained returns an error if a topic has dropped rows that the oldest event needs. gaps is as WindowFollower.Gaps. Windows without
// a limit are left to checkUnbounded.
func (s *pastSearch) checkRetained(ctx context.Context, l *OpenedTopic, plan *windowed.Plan, gaps map[int]int64) error {
	for p, first := range l.Info.First {
		if first == 0 {
			continue
		}
		end := l.Info.First.Clone()
		end[p] = min(first+1, l.Info.Next[p])
		since, err := s.newestTime(ctx, l, l.Info.First, end)
		if err != nil {
			return err
		}
		if _, missed := gaps[p]; missed && since != feature.NoTime {
			since += follow.BackfillSpan(plan.LongestBounded()+l.UpstreamPipeLookback(), 0).Milliseconds()
		}
		if at := s.times[s.oldest]; at < since {
			return tidemill.Invalid("the event of %s cannot get the values that it had: topic %s no longer holds the rows for events before %s",
				adviceForDroppedRows, formatTime(at), l.Info.Name, formatTime(since))
		}
	}
	return nil
}

// checkUnbounded returns an error if a LAG without a limit has found no value for a past event, although the topic has dropped rows.
func (p *topicPass) checkUnbounded(l *OpenedTopic) error {
	for _, m := range p.replay.Spec.Columns {
		if m.Within != windowed.Unbounded || !slices.Contains(p.columns, m.Name) {
			continue
		}
		values := p.rows.Column(p.rows.Schema().FieldIndices(m.Name)[0])
		for i, past := range p.past {
			if past && values.IsNull(i) {
				return tidemill.Invalid("the event of %s cannot get the value that %q had: topic %s no longer holds the rows that may precede it",
					adviceForDroppedRows, formatTime(p.times[i]), m.Name, l.Info.Name)
			}
		}
	}
	return nil
}

const adviceForDroppedRows = "leave such events out, or give the values as columns; tidemill features computes them from a file with the history"

func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
