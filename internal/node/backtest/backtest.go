package backtest

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/tasks/forecast"
)

// # Intervals and steps
//
// Each interval is for the mean difference of two losses on the same rows. It is computed from blocks of rows, so bursts and runs do not
// make it too narrow. In simulations of 20,000 rows it covered the truth in 96 to 98 % of the cases with bursts or short runs, and in 92 %
// with runs of 500 rows. It needs 256 rows, and says nothing about changes after --until.

// Config holds the inputs and options of Run.
type Config struct {
	Contenders []*Contender // jobs and model files to compare; there is at least one, and all predict the same label
	Rows       rowset.Set
	Labels     rowset.Set      // label topic; needed only if a contender has a label join
	Tables     zerofill.Tables // the tables to join
	// Appended is set if Rows is a topic.
	Appended AppendCounter
	// InferredTime, unless nil, defines the time column for the case that neither Time nor a job names one.
	InferredTime *tidemill.Spec
	// Time names the column with the event time. "" means the jobs' time column, or else a timestamp column whose values rise.
	Time string
	// From and Until bound the rows that are scored. By default the first tenth of the rows before Until is left out.
	From, Until RowOrTimePosition
	// Delay is how late labels arrive in the replay; it does not change the jobs. nil means the delay that the jobs state or imply.
	Delay *tidemill.Delay
	// Period is the length of the periods for which losses are reported, as a duration or in rows. The zero value gives
	// at most 24 periods.
	Period tidemill.Delay
	// Step is the number of labels from one update of the served model to the next. With 0 it adapts to the stream, as
	// the type pace describes.
	Step int64
	// Shares lists the shares of the rows to flag, for which the precision and recall of a binary label are reported. The default is 1 %.
	Shares []float64
	// Output, unless nil, gets the scored rows with the answers of each contender.
	Output Output
	// Progress, unless nil, is called with the number of rows done so far and the total. The total is 0 while the
	// source is being read.
	Progress func(done, all int64)
}

// backtestRun holds the state of one backtest.
type backtestRun struct {
	cfg     Config
	history *pastRows
	join    *Join // label join of the contenders; nil if none has one
	schema  *arrow.Schema
	delay   tidemill.Delay
	// A row is scored if its rank, its position in time order, is in [from, until). When the first such row is
	// predicted, the labels of all rows with a rank below backlog have arrived.
	backlog, from, until int64
	report               rowset.Report
}

// Run replays the history. Errors caused by the input wrap tidemill.ErrInvalid.
func Run(ctx context.Context, cfg Config) (*Result, error) {
	if cfg.Progress == nil {
		cfg.Progress = func(int64, int64) {}
	}
	r := &backtestRun{cfg: cfg}
	defer r.close()
	for _, step := range []func(context.Context) error{r.findLabelJoin, r.findLabelDelay, r.loadSortedRows, r.findScoredRange} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	store, err := snapshot.OpenBucket(ctx, "mem://")
	if err != nil {
		return nil, err
	}
	defer store.Close()
	entries, err := r.prepareContenders(ctx, store)
	if err != nil {
		return nil, err
	}
	added, err := r.addZeroRows(ctx, entries)
	if added {
		err = r.findScoredRange(ctx)
	}
	if added && err == nil { // infer the settings again, as a submit does from the rows with their zeros
		entries, err = r.prepareContenders(ctx, store)
	}
	if err != nil {
		return nil, err
	}
	period, err := r.reportingPeriodLength()
	if err != nil {
		return nil, err
	}
	var players []*contenderRun
	for i := range entries {
		p, err := newContenderRun(ctx, r, &entries[i], store)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", entries[i].name, err)
		}
		defer p.close()
		players = append(players, p)
		first := players[0]
		p.measured = &tidemill.Spec{Label: p.spec.Label, Architecture: first.spec.Architecture}
		if p.spec.Label.Type == first.spec.Label.Type && !engine.SameLoss(p.spec, first.spec) {
			r.report.AddNote("%s has another loss than %s, whose %s is reported for both", p.name, first.name, engine.LossUnit(first.spec).Metric())
		}
	}
	board := newScoreboard(r, players, period)
	if len(cfg.Shares) > 0 && !board.binary {
		return nil, tidemill.Invalid("--share needs a binary label, and %s does not predict one", "leave it out", players[0].name)
	}
	if cfg.Output != nil {
		if board.output, err = newPredictionWriter(cfg.Output, r.schema, players); err != nil {
			return nil, err
		}
	}
	var specs []*tidemill.Spec
	for _, p := range players {
		specs = append(specs, p.spec)
	}
	if board.baselines.series, err = forecast.NewBaselines(specs, r.schema); err != nil {
		return nil, err
	}
	if err := r.runContenders(ctx, players, board); err != nil {
		return nil, err
	}
	return r.result(players, board)
}

func (r *backtestRun) close() {
	if r.history != nil {
		r.history.Close()
	}
}

// findLabelJoin sets r.join if a compared job gets its labels by a join with another topic. All compared jobs and model
// files then get the joined label column.
func (r *backtestRun) findLabelJoin(context.Context) error {
	var owner string
	for _, c := range r.cfg.Contenders {
		switch {
		case c.Join == nil:
		case r.join == nil:
			r.join, owner = c.Join, c.Name
		case !r.join.joinsLike(*c.Join):
			return tidemill.Invalid("%s and %s join rows and labels differently", "give both the same FROM and EXISTS, or backtest them separately", owner, c.Name)
		}
	}
	return nil
}

// findLabelDelay determines how late labels arrive. All contenders get the same delay, because it is a property of the
// stream.
func (r *backtestRun) findLabelDelay(context.Context) error {
	if r.cfg.Delay != nil {
		r.delay = *r.cfg.Delay
		return nil
	}
	var owner string
	for _, c := range r.cfg.Contenders {
		switch {
		case c.Join != nil: // with a label join, a row waits for the whole join interval regardless of label.delay
			r.delay = tidemill.Delay{Time: c.Join.within + c.draft.Time.MaxOutOfOrder}
			return nil
		case r.join != nil || c.draft == nil || c.draft.Label.Delay.IsZero():
		case owner == "":
			r.delay, owner = c.draft.Label.Delay, c.Name
		case r.delay != c.draft.Label.Delay:
			return tidemill.Invalid("%s has a label.delay of %s, but %s has %s", "set --delay to how late the labels arrive", owner, r.delay, c.Name, c.draft.Label.Delay)
		}
	}
	return nil
}

// eventTimeSpec returns a partial spec that defines the event-time column.
func (r *backtestRun) eventTimeSpec() (s tidemill.Spec) {
	for _, c := range slices.Backward(r.cfg.Contenders) {
		if d := c.draft; d != nil && (d.Time.Column != "" || s.Time.Column == "") {
			s = tidemill.Spec{Stream: d.Stream, Time: d.Time, Columns: d.Columns}
		}
	}
	if r.join != nil {
		s.Time.Column = r.join.RowTime
	}
	s.Time.Column = cmp.Or(r.cfg.Time, s.Time.Column)
	if inferred := r.cfg.InferredTime; inferred != nil && s.Time.Column == "" {
		s.Time, s.Columns = inferred.Time, inferred.Columns
	}
	if slices.ContainsFunc(r.cfg.Contenders, func(c *Contender) bool { return c.draft != nil && zerofill.Wanted(c.draft) }) {
		s.Series.Missing = tidemill.MissingIsZero
	}
	return s
}

// loadSortedRows joins the rows with their tables and labels, and stores them in the order of the replay.
func (r *backtestRun) loadSortedRows(ctx context.Context) (err error) {
	cfg, clock := &r.cfg, r.eventTimeSpec()
	o := rowset.Options{Use: rowset.Listing, Tables: cfg.Tables, OnlyPipe: true, Report: &r.report}
	if r.join != nil {
		o.Labels = &rowset.Labels{Rows: cfg.Labels, Join: r.join.LabelJoin}
		o.Labels.Join.RowTime = clock.Time.Column
	}
	joined, err := rowset.Prepare(ctx, &clock, cfg.Rows, o)
	if err != nil {
		return err
	}
	use := timeOptional
	if r.delay.Time > 0 || cfg.Period.Time > 0 || cfg.From.isTime() || cfg.Until.isTime() {
		use = timeNeeded
	}
	progress := func(rows int64) { cfg.Progress(rows, 0) }
	if r.history, err = readPastRows(ctx, withoutUntimed(joined), clock, use, progress); err != nil {
		return err
	}
	if err := r.keepLateRowsInPlace(ctx, progress); err != nil {
		return err
	}
	h := r.history
	if err := h.setAsideUnknown(ctx, joined.Verdicts); err != nil {
		return err
	}
	h.appended = cfg.Appended
	switch r.schema = h.Schema(); {
	case h.Rows() == 0 && r.report.LeftOut != nil:
		return tidemill.Invalid("no row of %s has a known label; %s", "use a longer history", cfg.Rows.Name, strings.Join(r.report.Describe(), "; "))
	case h.Rows() == 0:
		return tidemill.Invalid("%s has no rows", "name a file or topic with labelled rows", cfg.Rows.Name)
	case h.timeColumn() == "" && r.delay.Time > 0:
		return h.noTimeColumnError(fmt.Sprintf("labels arrive %s late", r.delay), "give --delay in rows, such as 50 rows")
	case h.undated > 0:
		r.report.AddNote("%d rows have no readable time in column %q; each is replayed after the row that was written before it", h.undated, h.timeColumn())
	}
	return nil
}

// keepLateRowsInPlace restores the order of rows that rowset.Lateness does not sort, and notes how they are ordered. A topic stays sorted
// unless a job has windows, whose values depend on the order in which it reads the rows.
func (r *backtestRun) keepLateRowsInPlace(ctx context.Context, progress func(rows int64)) (err error) {
	sorted, isTopic := r.history, r.cfg.Appended != nil
	if !sorted.moved || (isTopic && !slices.ContainsFunc(r.cfg.Contenders, (*Contender).keepsWindows)) {
		return nil
	}
	sorted.lateness.InTopic = isTopic
	if note := sorted.lateness.Note(filepath.Base(r.cfg.Rows.Name)); note != "" {
		r.report.AddNote("%s", note)
	}
	if !sorted.lateness.NeedsSort() {
		sorted.Close()
		r.history, err = readPastRows(ctx, sorted.source, sorted.clock, timeOfArrival, progress)
	}
	return err
}

// findScoredRange determines which rows are scored, and how many rows have a known label when scoring begins (the backlog).
func (r *backtestRun) findScoredRange(ctx context.Context) (err error) {
	h := r.history
	r.until = h.Rows()
	if r.cfg.Until != (RowOrTimePosition{}) {
		if r.until, err = h.countRowsBefore(ctx, r.cfg.Until); err != nil {
			return err
		}
	}
	switch {
	case r.cfg.From != RowOrTimePosition{}:
		if r.from, err = h.countRowsBefore(ctx, r.cfg.From); err != nil {
			return err
		}
	case r.delay.Forever:
		return tidemill.Invalid("with a delay of forever, training ends at --from, which is missing", "give it, such as --from 70%, or set --delay to how late the labels arrive")
	default:
		r.from = r.until / 10
	}
	if r.from >= r.until {
		return &tidemill.InputError{What: "no rows lie between --from and --until: " + h.describe(), Remedy: "choose positions within that range"}
	}
	r.backlog = max(0, r.from-r.delay.Rows)
	if r.delay.Time > 0 {
		t, err := h.TimeAtRank(r.from)
		if err != nil {
			return err
		}
		r.backlog, err = h.CountOlderThan(t - r.delay.Time.Milliseconds() + 1)
		r.backlog = min(r.backlog, r.from)
		return err
	}
	return nil
}

// A pastRowChunk is consecutive rows of the history.
type pastRowChunk struct {
	rows  arrow.RecordBatch
	first int64 // position of the chunk's first row in time order
	times []int64
	// known holds, for each row, the number of rows whose labels have arrived when that row is predicted.
	known []int64
	// all also has the rows between these whose joined label is unknown, which count only in windows.
	all judgedRows
}

func (c *pastRowChunk) end() int64 { return c.first + int64(len(c.times)) }

// runContenders passes the history chunk by chunk to the players, one for each compared job or model file. The players run
// concurrently, and their losses are added to the given scores.
func (r *backtestRun) runContenders(ctx context.Context, players []*contenderRun, board *scoreboard) error {
	var (
		c       pastRowChunk
		waiting []int64 // the times of the rows whose labels have not arrived
	)
	return r.history.scanWithUnknown(ctx, r.until, func(all judgedRows) error {
		rec, times := all.labelled()
		c = pastRowChunk{rows: rec, first: c.end(), times: times, known: c.known[:0], all: all}
		for i, t := range times {
			rank := c.first + int64(i)
			known := max(0, rank-r.delay.Rows)
			if r.delay.Forever {
				known = min(rank, r.backlog)
			} else if r.delay.Time > 0 {
				for len(waiting) > 0 && waiting[0] <= t-r.delay.Time.Milliseconds() {
					waiting = waiting[1:]
				}
				known, waiting = rank-int64(len(waiting)), append(waiting, t)
			}
			c.known = append(c.known, known)
		}
		var g errgroup.Group
		for _, p := range players {
			g.Go(func() error {
				if err := p.runChunk(ctx, &c); err != nil {
					return fmt.Errorf("%s: %w", p.name, err)
				}
				return nil
			})
		}
		if err := g.Wait(); err != nil || len(times) == 0 {
			return err
		}
		r.cfg.Progress(c.end(), r.until)
		return board.addChunk(&c)
	})
}

// periods are the candidates for the default period length, shortest first.
var periods = []time.Duration{
	time.Second, 10 * time.Second, time.Minute, 10 * time.Minute, time.Hour, 6 * time.Hour, day, 7 * day, 28 * day, 91 * day, 364 * day, 3640 * day,
}

const (
	day = 24 * time.Hour
	// defaultMaxPeriods limits the number of periods if the user gives no period length. mostPeriods limits it in every
	// case.
	defaultMaxPeriods, mostPeriods = 24, 10_000
)

// reportingPeriodLength returns the length of the periods by which losses are reported.
func (r *backtestRun) reportingPeriodLength() (tidemill.Delay, error) {
	h, p, n := r.history, r.cfg.Period, r.until-r.from
	if h.timeColumn() == "" && p.Time > 0 {
		return p, h.noTimeColumnError(fmt.Sprintf("--period %s is a time", p), "give a count such as 5000 rows")
	}
	if !p.IsZero() {
		return p, nil
	}
	if h.timeColumn() == "" {
		return tidemill.Delay{Rows: (n + 9) / 10}, nil
	}
	first, err := h.TimeAtRank(r.from + n/100) // skip 1 % at each end, so that a few wrong times do not stretch the periods
	if err != nil {
		return p, err
	}
	last, err := h.TimeAtRank(r.until - 1 - n/100)
	for _, p.Time = range periods {
		if (last-first)/p.Time.Milliseconds() < defaultMaxPeriods-1 {
			break
		}
	}
	return p, err
}
