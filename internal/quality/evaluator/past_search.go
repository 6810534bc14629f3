package evaluator

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// A pastSearch finds some events in a job's topics, and adds the values that they had there.
type pastSearch struct {
	*History
	given  *arrow.Schema     // the columns that the events came with, whose values are kept
	rows   arrow.RecordBatch // the events, with the columns that have been added so far
	times  []int64
	past   []bool
	oldest int // index of the oldest past event
}

// A topicPass is the state of one pass of a pastSearch over a topic. An event is the same as a row of the topic if both have the same time
// and the same values in the columns that they share.
type topicPass struct {
	*pastSearch
	plan     *windowed.Plan
	pages    *windowed.Pages
	columns  []string // the columns that the pass computes
	identity *windowBackfill
	sought   map[int64]bool                 // the times of the events
	copies   map[uint64][]int               // the indexes of the events, by fingerprint
	found    map[uint64][]arrow.RecordBatch // the values of the topic's rows with these fingerprints, in the topic's order
	waiting  []int                          // the events whose time the pass has not passed yet, the oldest first
	asked    []arrow.RecordBatch            // for each other event, the values that a request got at its time
}

var errAllFound = errors.New("all events have been found")

// scan adds the aggregates of a plan to s.rows, and replaces their joined columns with those in the job's own topic.
func (s *pastSearch) scan(ctx context.Context, l *OpenedTopic, plan *windowed.Plan) error {
	p := s.newPass(l, plan)
	if len(p.columns) == 0 {
		return nil
	}
	defer p.release()
	add := func(batch arrow.RecordBatch) error {
		return visitExceptBadRows(batch, plan.RowsSkippedByWindows(batch), p.add)
	}
	follower, err := p.start(ctx, l, add)
	if err == nil {
		err = visitUpToCut(ctx, follower.Cursor, l.Info.Next, add)
	}
	if err != nil && !errors.Is(err, errAllFound) {
		return err
	}
	if err := p.askBefore(math.MaxInt64); err != nil {
		return err
	}
	s.replay.NoteWindowLimits(p.pages.Counts)
	if err := p.finish(l); err != nil || !follower.Incomplete {
		return err
	}
	return p.checkUnbounded(l)
}

// start sets p.pages, and returns a follower whose position precedes the oldest event. If that event lies in the job's history, start
// passes the rows of the history to add, and returns its error together with the follower.
func (p *topicPass) start(ctx context.Context, l *OpenedTopic, add rowset.Visitor) (*follow.WindowFollower, error) {
	lateness, at := p.replay.Spec.Time.MaxOutOfOrder, p.times[p.oldest]
	if l.IsInHistory(at) {
		follower := l.NewEmptyFollower(p.plan, l.Info.First, true)
		p.pages = follower.Pages[0]
		complete, err := l.ScanHistory(ctx, p.plan, at-follow.BackfillSpan(p.plan.Longest(), lateness).Milliseconds(), 0, add)
		if err == nil && !complete {
			err = errHistoryGone(at)
		}
		return follower, err
	}
	from, err := l.Seek(ctx, p.plan, at-lateness.Milliseconds())
	if err != nil {
		return nil, err
	}
	follower, err := p.replay.restoreWindows(ctx, l, p.plan, from, 0)
	if err != nil {
		return nil, err
	}
	if follower.LacksHistory {
		return nil, errHistoryGone(at)
	}
	p.pages = follower.Pages[0]
	return follower, p.checkRetained(ctx, l, p.plan, follower.Gaps)
}

func errHistoryGone(at int64) error {
	return tidemill.Invalid("the event of %s cannot get the values that it had: the topic of the job's history lacks rows or columns for its windows",
		adviceForDroppedRows, formatTime(at))
}

func (s *pastSearch) newPass(l *OpenedTopic, plan *windowed.Plan) *topicPass {
	p := &topicPass{pastSearch: s, plan: plan, sought: map[int64]bool{}, copies: map[uint64][]int{}, found: map[uint64][]arrow.RecordBatch{}}
	for _, name := range colname.ListFromSchema(s.rows.Schema()) {
		if l == s.own && lookup.Giving(s.replay.Spec.Stream.Lookups, name) != nil {
			p.columns = append(p.columns, name)
		}
	}
	p.columns = slices.DeleteFunc(append(p.columns, plan.Made()...), s.given.HasField)
	p.identity = newWindowBackfill(s.replay, l, plan, s.given)
	p.asked = make([]arrow.RecordBatch, len(s.times))
	for i, ms := range s.times {
		id := p.identity.rowFingerprint(s.rows, i, ms)
		p.sought[ms] = true
		p.copies[id] = append(p.copies[id], i)
		p.waiting = append(p.waiting, i)
	}
	slices.SortFunc(p.waiting, func(a, b int) int { return cmp.Compare(s.times[a], s.times[b]) })
	return p
}

// add adds the next rows of the topic to the windows, and keeps the values of those that are among the events.
func (p *topicPass) add(batch arrow.RecordBatch) error {
	times := p.eventTimes(batch)
	earliest := slices.Clone(times) // of each row and the later ones, so that a wrong time in the future does not pass all events
	for i := len(times) - 2; i >= 0; i-- {
		earliest[i] = min(earliest[i], earliest[i+1])
	}
	added := 0
	for i, ms := range times {
		var id uint64
		if p.sought[ms] {
			id = p.identity.rowFingerprint(batch, i, ms)
		}
		passes := len(p.waiting) > 0 && p.times[p.waiting[0]] < earliest[i]
		if p.copies[id] == nil && !passes {
			continue
		}
		if err := errors.Join(p.note(batch, added, i), p.askBefore(earliest[i])); err != nil {
			return err
		}
		added = i
		if p.copies[id] != nil {
			if err := p.keep(id, batch, i); err != nil {
				return err
			}
			added++
		}
	}
	if len(p.waiting) == 0 && len(p.found) == len(p.copies) {
		return errAllFound
	}
	return p.note(batch, added, len(times))
}

// note adds a range of rows to the windows.
func (p *topicPass) note(batch arrow.RecordBatch, from, to int) error {
	part := batch.NewSlice(int64(from), int64(to))
	defer part.Release()
	return p.plan.Note(p.pages, part)
}

// keep adds row i to the windows, and keeps its values, unless the job's dedup finds that it repeats a kept row.
func (p *topicPass) keep(id uint64, batch arrow.RecordBatch, i int) error {
	row := batch.NewSlice(int64(i), int64(i+1))
	defer row.Release()
	made, err := p.plan.Columns(p.pages, row)
	if err != nil {
		return err
	}
	defer rows.ReleaseAll(made)
	fields := p.plan.Schema().Fields()
	fields = append(fields[len(fields)-len(made):], row.Schema().Fields()...)
	with := array.NewRecordBatch(arrow.NewSchema(fields, nil), slices.Concat(made, row.Columns()), 1)
	defer with.Release()
	if p.found[id] != nil && len(feature.DuplicateRows(with)) > 0 {
		return nil
	}
	values, err := p.copyValues(with)
	if err == nil {
		p.found[id] = append(p.found[id], values)
	}
	return err
}

// askBefore computes the values that requests would get now, for the waiting events that are older than a time.
func (p *topicPass) askBefore(ms int64) error {
	for ; len(p.waiting) > 0 && p.times[p.waiting[0]] < ms; p.waiting = p.waiting[1:] {
		i := p.waiting[0]
		row := p.rows.NewSlice(int64(i), int64(i+1))
		with, err := p.plan.Look(&windowed.Looker{}, []*windowed.Pages{p.pages}, row, time.Now().UnixMilli())
		row.Release()
		if err != nil {
			return err
		}
		p.asked[i], err = p.copyValues(with)
		with.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// copyValues returns a copy of p.columns of a row.
func (p *topicPass) copyValues(row arrow.RecordBatch) (arrow.RecordBatch, error) {
	var (
		fields  []arrow.Field
		columns []arrow.Array
	)
	for _, name := range p.columns {
		column := row.Column(row.Schema().FieldIndices(name)[0])
		fields = append(fields, arrow.Field{Name: name, Type: column.DataType(), Nullable: true})
		columns = append(columns, column)
	}
	values := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, 1)
	defer values.Release()
	return rows.Copy(values, nil)
}

// finish puts the values into p.rows. Equal events get the values of the topic's last such rows, in order.
func (p *topicPass) finish(l *OpenedTopic) error {
	chosen := slices.Clone(p.asked)
	absent, ambiguous := 0, 0
	for id, events := range p.copies {
		found := p.found[id]
		for k, i := range events {
			if len(found) > 0 {
				chosen[i] = found[max(0, len(found)-len(events)+k)]
			} else if p.past[i] {
				absent++
			}
		}
		if len(found) > len(events) {
			ambiguous += len(events)
		}
	}
	if absent > 0 && l == p.events {
		p.replay.AddNote("%d of the past rows equal no event that the job reads from topic %s, so each counts as a further event at its time", absent, l.Info.Name)
	}
	isComputed := func(c tidemill.LookupColumn) bool { return slices.Contains(p.columns, c.Name) }
	for _, table := range p.replay.Spec.Stream.Lookups {
		if absent > 0 && l == p.own && table.Time == "" && slices.ContainsFunc(table.Columns, isComputed) {
			p.replay.AddNote("%d of the past rows are not in topic %s, so they get today's values of table %s, which has no history", absent, l.Info.Name, table.Topic)
		}
	}
	if ambiguous > 0 {
		p.replay.AddNote("%d of the rows equal several events, and get the values of the last; add a column that tells them apart", ambiguous)
	}
	values, err := rows.Concat(chosen, nil)
	if err != nil {
		return err
	}
	defer values.Release()
	others := rowset.SelectColumns(p.rows, func(name string) bool { return !slices.Contains(p.columns, name) })
	defer others.Release()
	p.rows.Release()
	schema := arrow.NewSchema(append(others.Schema().Fields(), values.Schema().Fields()...), nil)
	p.rows = array.NewRecordBatch(schema, slices.Concat(others.Columns(), values.Columns()), others.NumRows())
	return nil
}

func (p *topicPass) release() {
	rows.ReleaseAll(slices.DeleteFunc(p.asked, func(b arrow.RecordBatch) bool { return b == nil }))
	for _, found := range p.found {
		rows.ReleaseAll(found)
	}
}
