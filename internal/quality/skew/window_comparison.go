package skew

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

// # Comparing windows
//
// The leading trainer computes the windows of the topic's newest 1,000 rows as training does. It then reads the topics that replicas read,
// with their code, and requests each row just before its event.
//
// Both sides read the same span of event time, of at most 50,000 rows of the job's topic and 200,000 events. Numbers count as equal within
// 10 %.
//
// The threshold is 5 % of the rows. In a test (window_comparison_test.go), events that were up to 10 minutes late made at most 1.9 % of the
// rows differ, and a tenth of missing or extra events 44 %.
//
// Limits. The check reads the log, so it does not see a replica that lags, or a client that appends its event before the request. Windows
// in rows are not compared, nor jobs whose pipes look back further than the span.

// Thresholds of the comparison of windows.
const (
	// MaxDiffering is the share of rows with other aggregates from which a notice is raised. The alert rule
	// TidemillWindowsDiffer has the same value.
	MaxDiffering = 0.05
	minCompared  = 100 // number of rows that a result needs
	tolerance    = 0.1 // relative difference up to which two numbers count as equal
)

// CompareWindowedAggregates computes the windowed aggregates of the newest rows in a job's topic as training does. It then
// computes them as a replica does, for a request that is made just before each row's event is appended. pipes are those
// of the cluster, and cache is as for follow.OpenEventTopic. The result is nil if the job has no windows in event time, or too few rows.
func CompareWindowedAggregates(ctx context.Context, stream source.Stream, cache *tables.Cache, s *tidemill.Spec, pipes []wire.PipeStatus) (*jobs.WindowParityCheck, error) {
	own, err := follow.Open(ctx, stream, s)
	if err != nil {
		return nil, err
	}
	defer own.Topic.Close()
	s = route.Apply(s, own.Info.Schema, pipes)
	plan, err := windowed.Compile(s, own.Info.Schema, nil)
	if err != nil || !plan.Aggregates() || !plan.Timed() {
		return nil, err
	}
	c := &windowComparison{spec: s, plan: plan, own: own, differing: map[string]int{}}
	defer c.close()
	if err := c.openPartitions(ctx, stream, cache, pipes); err != nil {
		return nil, err
	}
	if found, err := c.chooseTimeSpan(ctx); !found || err != nil {
		return nil, err
	}
	if err := c.computeAsTraining(ctx); err != nil || len(c.sample) < minCompared {
		return nil, err
	}
	for i := range c.parts {
		if err := c.compareAsReplica(ctx, &c.parts[i]); err != nil {
			return nil, err
		}
	}
	out := &jobs.WindowParityCheck{Rows: int64(len(c.sample))}
	// The mark for stale rows is not an input of the model. It also differs for the first rows of the span, which have
	// no label before their origin: training marks them, while a request is measured against the newest label.
	if plan.HasForecasts() {
		delete(c.differing, windowed.StaleStepsColumnName(s))
	}
	for _, name := range series.SimpleForecastsOf(s).NearColumnNames() { // only a request has them
		delete(c.differing, name)
	}
	for _, name := range plan.Made() {
		if share := float64(c.differing[name]) / float64(len(c.sample)); share > out.Share {
			out.Column, out.Share = name, share
		}
	}
	return out, nil
}

// windowComparison is the state of CompareWindowedAggregates.
type windowComparison struct {
	spec      *tidemill.Spec
	plan      *windowed.Plan
	own       *follow.JobTopic
	parts     []replicaWindowState
	span      timeRange
	sample    []sampledRow   // in the order of their times
	lag       time.Duration  // how long after their event time rows are appended to the job's topic, if that is steady
	differing map[string]int // number of sampled rows with another value, by column
}

// replicaWindowState is one of the window states of a replica.
type replicaWindowState struct {
	plan  *windowed.Plan
	log   *follow.JobTopic
	delay time.Duration // how long label joins hold back the rows of the log
}

// sampledRow is a row with the aggregates that training computes.
type sampledRow struct {
	id    rowIdentity
	time  int64
	rows  arrow.RecordBatch
	index int
}

func (c *windowComparison) close() {
	for _, p := range c.parts {
		if !p.log.IsTrainingTopic() {
			p.log.Topic.Close()
		}
	}
	for _, s := range c.sample {
		s.rows.Release()
	}
}

func (c *windowComparison) maxOutOfOrderMillis() int64 {
	return c.spec.Time.MaxOutOfOrder.Milliseconds()
}

func (c *windowComparison) openPartitions(ctx context.Context, stream source.Stream, cache *tables.Cache, pipes []wire.PipeStatus) error {
	parts, err := follow.SplitWindowPlanByTopic(c.spec, c.plan)
	if err != nil {
		return err
	}
	for _, p := range parts {
		l, err := p.Open(ctx, stream, cache)
		if err != nil {
			return err
		}
		if l.IsTrainingTopic() {
			l.Topic.Close()
			l = c.own
		}
		opened := replicaWindowState{plan: p.Plan, log: l}
		if !l.InKafka() {
			opened.delay = route.LabelJoinDelay(l.Info.Name, pipes)
		}
		c.parts = append(c.parts, opened)
	}
	return nil
}

// chooseTimeSpan sets the span, and reports whether there is one.
func (c *windowComparison) chooseTimeSpan(ctx context.Context) (found bool, err error) {
	if c.span.to, found, err = eventTimeWatermark(ctx, c.own, c.plan); !found || err != nil {
		return false, err
	}
	c.span.from = feature.NoTime
	for _, p := range append([]replicaWindowState{{plan: c.plan, log: c.own}}, c.parts...) {
		l, most := p.log, int64(mostEventRows)
		if l.IsTrainingTopic() {
			most = mostOwnRows
		}
		end, err := cutAfterEventTime(ctx, l, p.plan, c.span.to)
		if err != nil {
			return false, err
		}
		start := follow.MoveOffsetsBack(l.Info.First, end, most)
		if !l.IsTrainingTopic() && start.Rows() == 0 {
			continue
		}
		from, err := eventTimeAtCut(ctx, l, p.plan, start, end)
		if err != nil || from == feature.NoTime {
			return false, err
		}
		if !l.IsTrainingTopic() { // the pipes need earlier rows for their own windows
			from += l.UpstreamPipeLookback().Milliseconds()
		}
		c.span.from = max(c.span.from, from)
	}
	return c.span.from < c.span.to, nil
}

// scanRowsInTimeSpan calls f with the rows of a log that lie in the span, and with the state that they must be added to.
func (c *windowComparison) scanRowsInTimeSpan(ctx context.Context, p *replicaWindowState, merge bool, f func(*windowed.Pages, arrow.RecordBatch, time.Time) error) (*follow.WindowFollower, error) {
	start, err := p.log.Seek(ctx, p.plan, c.span.from-c.maxOutOfOrderMillis()-p.log.UpstreamPipeLookback().Milliseconds())
	if err != nil {
		return nil, err
	}
	end, err := cutAfterEventTime(ctx, p.log, p.plan, c.span.to+c.maxOutOfOrderMillis())
	if err != nil {
		return nil, err
	}
	follower := p.log.NewEmptyFollower(p.plan, start, merge)
	for piece, err := range follower.Read(ctx, end, batchRows) {
		if err != nil {
			return nil, err
		}
		rows := c.span.selectRows(p.plan, piece.Rows)
		err = f(follower.Pages[min(piece.Partition, len(follower.Pages)-1)], rows, piece.Appended)
		rows.Release()
		if err != nil {
			return nil, err
		}
	}
	return follower, nil
}

// computeAsTraining computes the aggregates of the job's topic, and keeps the newest rows as the sample.
func (c *windowComparison) computeAsTraining(ctx context.Context) error {
	ids := newRowIdentityAssigner(c.spec, c.plan)
	var arrivals []eventAndAppendTime
	_, err := c.scanRowsInTimeSpan(ctx, &replicaWindowState{plan: c.plan, log: c.own}, false, func(pages *windowed.Pages, rows arrow.RecordBatch, appended time.Time) error {
		with, err := c.plan.Batch(pages, rows)
		if err != nil {
			return err
		}
		defer with.Release()
		times := c.plan.Times(nil, rows)
		skipped := make([]bool, len(times))
		for _, bad := range feature.DuplicateRows(with) {
			skipped[bad.Row] = true
		}
		for i, id := range ids.identifyNextRows(rows, times) {
			if !skipped[i] && (id.earlier == 0 || !windowed.CountsFirstRecordOnly(c.spec)) {
				with.Retain()
				c.sample = append(c.sample, sampledRow{id, times[i], with, i})
			}
		}
		if len(times) > 0 && !appended.IsZero() {
			arrivals = append(arrivals, eventAndAppendTime{times[len(times)-1], appended.UnixMilli()})
		}
		if len(c.sample) > 8*sampleRows {
			c.keepNewestSampledRows()
		}
		return nil
	})
	c.keepNewestSampledRows()
	c.lag = constantAppendLag(arrivals)
	return err
}

func (c *windowComparison) keepNewestSampledRows() {
	slices.SortStableFunc(c.sample, func(a, b sampledRow) int { return cmp.Compare(a.time, b.time) })
	old := max(0, len(c.sample)-sampleRows)
	for _, s := range c.sample[:old] {
		s.rows.Release()
	}
	c.sample = slices.Delete(c.sample, 0, old)
}

// eventAndAppendTime holds the event time and the append time of a row, in Unix milliseconds.
type eventAndAppendTime struct{ event, appended int64 }

// constantAppendLag returns the time by which rows are appended after their event, if it is about the same for all of them. It
// returns 0 for rows that were loaded from a file or replayed at another speed.
func constantAppendLag(all []eventAndAppendTime) time.Duration {
	if len(all) < 3 {
		return 0
	}
	first, last := all[0], all[len(all)-1]
	events, appends := last.event-first.event, last.appended-first.appended
	if appends <= 0 || 2*appends < events || 2*events < appends {
		return 0
	}
	return time.Duration(max(0, min(first.appended-first.event, last.appended-last.event))) * time.Millisecond
}

// compareAsReplica reads the log of one part as a replica does, and compares the aggregates that it gives the sampled rows.
//
// A row is requested when the log reaches its time. If the log holds the row's own event, and events reach it at once,
// the request is repeated just before that event.
func (c *windowComparison) compareAsReplica(ctx context.Context, p *replicaWindowState) error {
	delay := p.delay
	if p.log.IsTrainingTopic() && p.plan.HasNonLabelAggregates() { // a job with a label delay may get each row only with its label
		delay = max(delay, min(c.lag, c.spec.Label.Delay.Time))
	}
	byID := map[rowIdentity]int{}
	for k, s := range c.sample {
		if delay == 0 {
			byID[s.id] = k
		}
	}
	var (
		ids     = newRowIdentityAssigner(c.spec, c.plan)
		looker  = windowed.Looker{Request: true}
		differs = make([][]string, len(c.sample)) // the differing columns of each row; nil until it is requested
		due     = 0                               // the first sampled row whose time the log has not reached
	)
	look := func(pages *windowed.Pages, k int) (err error) {
		differs[k], err = c.sample[k].differingColumns(p.plan, &looker, pages)
		return err
	}
	lookDue := func(pages *windowed.Pages, ms int64) (err error) {
		for ; due < len(c.sample) && c.sample[due].time-delay.Milliseconds() < ms && err == nil; due++ {
			if differs[due] == nil {
				err = look(pages, due)
			}
		}
		return err
	}
	f, err := c.scanRowsInTimeSpan(ctx, p, true, func(pages *windowed.Pages, rows arrow.RecordBatch, _ time.Time) error {
		times, added := p.plan.Times(nil, rows), 0
		addUpTo := func(i int) error {
			slice := rows.NewSlice(int64(added), int64(i))
			defer slice.Release()
			added = i
			return p.plan.Note(pages, slice)
		}
		for i, id := range ids.identifyNextRows(rows, times) {
			k, isSampled := byID[id]
			if !isSampled && (due == len(c.sample) || c.sample[due].time-delay.Milliseconds() >= times[i]) {
				continue
			}
			err := addUpTo(i)
			if err == nil && isSampled {
				err = look(pages, k)
			}
			if err = cmp.Or(err, lookDue(pages, times[i])); err != nil {
				return err
			}
		}
		return addUpTo(len(times))
	})
	if err == nil {
		err = lookDue(f.Pages[0], math.MaxInt64)
	}
	for _, name := range slices.Concat(differs...) {
		c.differing[name]++
	}
	return err
}

// differingColumns requests the row from a replica's state, and returns the columns that differ from training's. The result is
// not nil.
func (s *sampledRow) differingColumns(plan *windowed.Plan, looker *windowed.Looker, pages *windowed.Pages) ([]string, error) {
	row := s.rows.NewSlice(int64(s.index), int64(s.index)+1)
	defer row.Release()
	column := func(of arrow.RecordBatch, name string) arrow.Array {
		return of.Column(of.Schema().FieldIndices(name)[0])
	}
	var (
		fields  []arrow.Field
		columns []arrow.Array
	)
	for _, f := range append(plan.Needs(), plan.TimeFields()...) {
		if !slices.ContainsFunc(fields, func(other arrow.Field) bool { return other.Name == f.Name }) {
			f.Type = column(row, f.Name).DataType()
			fields, columns = append(fields, f), append(columns, column(row, f.Name))
		}
	}
	request := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, 1)
	defer request.Release()
	served, err := plan.Look(looker, []*windowed.Pages{pages}, request, s.time)
	if err != nil {
		return nil, err
	}
	defer served.Release()
	names := []string{}
	for _, name := range plan.Made() {
		if name != feature.CopiesColumn && !approxEqual(column(row, name), column(served, name)) {
			names = append(names, name)
		}
	}
	return names, nil
}

// approxEqual reports whether two columns of one row have about the same value.
func approxEqual(a, b arrow.Array) bool {
	number := func(col arrow.Array) (float64, bool) {
		switch col := col.(type) {
		case *array.Int64:
			return float64(col.Value(0)), col.IsValid(0)
		case *array.Float64:
			return col.Value(0), col.IsValid(0)
		}
		return 0, false
	}
	x, hasX := number(a)
	y, hasY := number(b)
	if hasX && hasY {
		return math.Abs(x-y) <= tolerance*max(math.Abs(x), math.Abs(y))
	}
	return a.ValueStr(0) == b.ValueStr(0)
}
