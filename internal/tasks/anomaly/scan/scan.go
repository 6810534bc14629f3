// Package scan scores a history with a job that finds anomalies. Each row is scored just before it is counted, as in the job.
package scan

import (
	"cmp"
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/inline"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/detector"
)

const (
	// The first earlyRows rows come before the job knows what is usual. They are scored after it has counted lateRows rows,
	// or all, without their own counts.
	earlyRows, lateRows = 512, 4096
	// topRows is the number of the most unusual rows that are reported.
	topRows = 10
)

// Score holds the outputs for one row. It is zero for a row that the job skips.
type Score struct {
	Valid, Alert bool
	Score        float32
	Tail         float64
	Why          string
}

// UnusualRow is one of the rows with the highest scores.
type UnusualRow struct {
	Row   int64   `json:"row"` // rows are numbered from 1
	Score float32 `json:"prediction"`
	Tail  float64 `json:"tail"`
	Why   string  `json:"why"` // the main reasons, as a sentence
}

// A Scanner scores the rows of a history in their order.
type Scanner struct {
	// Alerts and Top describe the rows so far. Top has the highest score first.
	Alerts progress.AnomalyAlertStats
	Top    []UnusualRow

	learner *inline.Learner
	windows *windowed.Plan
	pages   *windowed.Pages
	each    func(rows arrow.RecordBatch, scores []Score) error
	reasons map[detector.AlertCause]int64
	added   int64           // number of rows that were added
	waiting []*scannedBatch // the first batches, until their early rows are scored

	why []byte
}

// scannedBatch is one batch of a history.
type scannedBatch struct {
	rows, usable arrow.RecordBatch // usable has the rows that the job counts, with their windowed aggregates
	first        int64             // number of rows before the batch
	places       []int             // the index in rows of each usable row
	early        int               // number of leading usable rows that are scored later
	scores       []Score
}

// New returns a Scanner for rows of the given schema. If each is not nil, it receives every batch with its scores, in
// order. The caller calls Finish after the last rows, and Close in any case.
func New(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema, each func(arrow.RecordBatch, []Score) error) (_ *Scanner, err error) {
	c := &Scanner{Alerts: progress.AnomalyAlertStats{Budget: s.Anomalies.Alerts}, each: each, reasons: map[detector.AlertCause]int64{}}
	if _, c.windows, err = model.CompileFeaturesAndWindows(s, schema); err != nil {
		return nil, err
	}
	if c.windows != nil {
		schema, c.pages = c.windows.Schema(), c.windows.Pages()
	}
	c.learner, err = inline.New(ctx, s, schema, nil)
	return c, err
}

// Close frees the Scanner.
func (c *Scanner) Close() {
	for _, b := range c.waiting {
		b.rows.Release()
		b.usable.Release()
	}
	c.waiting = nil
}

// Add scores and counts the next rows. The caller still owns them.
func (c *Scanner) Add(ctx context.Context, rows arrow.RecordBatch) error {
	b, err := c.computeWindowsAndFilter(rows)
	if err != nil {
		return err
	}
	c.waiting = append(c.waiting, b)
	w, n := c.learner.Worker, len(b.places)
	b.early = int(min(max(earlyRows-w.Added(), 0), int64(n)))
	if n > 0 {
		w.Add(b.usable)
	}
	for from := 0; from < n; from += c.learner.Job.Train.Batch {
		to := min(n, from+c.learner.Job.Train.Batch)
		if _, err := w.Train(ctx, int64(to-from), false); err != nil {
			return err
		}
		if err := c.storeScores(b, w.Stepper().(*detector.Stepper), from, to, b.early); err != nil {
			return err
		}
	}
	if w.Added() < lateRows {
		return nil
	}
	return c.flush()
}

// computeWindowsAndFilter computes the windowed aggregates of rows, and finds the rows that the job counts.
func (c *Scanner) computeWindowsAndFilter(rows arrow.RecordBatch) (*scannedBatch, error) {
	n := int(rows.NumRows())
	b := &scannedBatch{rows: rows, usable: rows, first: c.added, places: make([]int, n), scores: make([]Score, n)}
	c.added += int64(n)
	for i := range b.places {
		b.places[i] = i
	}
	replace := func(with arrow.RecordBatch) {
		b.usable.Release()
		b.usable = with
	}
	drop := func(bad []feature.BadRow) {
		for _, row := range bad {
			b.places[row.Row] = -1
		}
		b.places = slices.DeleteFunc(b.places, func(i int) bool { return i < 0 })
		replace(feature.DropRows(b.usable, bad))
	}
	rows.Retain()
	if c.windows != nil {
		drop(c.windows.RowsFailingCondition(b.usable))
		drop(c.windows.Check(b.usable))
		with, err := c.windows.Batch(c.pages, b.usable)
		if err != nil {
			b.usable.Release()
			return nil, err
		}
		replace(with)
		c.pages.ExpireBefore(c.windows.Longest())
	}
	drop(c.learner.Model.Plan.Check(b.usable, true))
	rows.Retain()
	return b, nil
}

// storeScores stores the outputs for the usable rows [from, to) of b, which step has just scored. It skips the rows before skip.
func (c *Scanner) storeScores(b *scannedBatch, step *detector.Stepper, from, to, skip int) error {
	part := b.usable.NewSlice(int64(from), int64(to))
	defer part.Release()
	e, err := step.Explain(c.learner.Model.Plan, part)
	if err != nil {
		return err
	}
	defer e.Release()
	for i := max(skip-from, 0); i < to-from; i++ {
		place, score := b.places[from+i], step.Scores()[i]
		s := Score{Valid: true, Score: score, Tail: step.Tail(score)}
		s.Alert = detector.IsAlert(&c.learner.Job, s.Tail)
		c.Alerts.Rows++
		if s.Alert {
			c.Alerts.Alerts++
			c.reasons[step.LargestCause(i)]++
		}
		top := len(c.Top) < topRows || score > c.Top[topRows-1].Score
		if top || c.each != nil {
			c.why = e.AppendReasonsJSON(c.why[:0], i)
			s.Why = string(c.why)
		}
		if top {
			c.Top = append(c.Top, UnusualRow{b.first + int64(place) + 1, score, s.Tail, detector.DescribeReasons(c.why, e.Key(i))})
			slices.SortStableFunc(c.Top, func(a, b UnusualRow) int { return cmp.Compare(b.Score, a.Score) })
			c.Top = c.Top[:min(len(c.Top), topRows)]
		}
		b.scores[place] = s
	}
	return nil
}

// flush scores the early rows, and passes the waiting batches on.
func (c *Scanner) flush() error {
	defer c.Close()
	for _, b := range c.waiting {
		if b.early > 0 {
			if err := c.scoreDeferredFirstRows(b); err != nil {
				return err
			}
		}
		if c.each == nil {
			continue
		}
		if err := c.each(b.rows, b.scores); err != nil {
			return err
		}
	}
	return nil
}

func (c *Scanner) scoreDeferredFirstRows(b *scannedBatch) error {
	early := b.usable.NewSlice(0, int64(b.early))
	defer early.Release()
	marked := predict.WithAlreadyLearnedColumn(early, slices.Repeat([]bool{true}, b.early))
	defer marked.Release()
	live := c.learner.Live
	if err := live.Refresh(); err != nil {
		return err
	}
	if _, err := live.Predict(nil, marked); err != nil {
		return err
	}
	step, err := live.StepperForRows(marked)
	if err != nil {
		return err
	}
	return c.storeScores(b, step.(*detector.Stepper), 0, b.early, 0)
}

// Finish passes the last batches on, and completes c.Alerts.
func (c *Scanner) Finish() error {
	err := c.flush()
	c.Alerts.Reasons = progress.MostFrequentAlertReasons(c.reasons)
	return err
}
