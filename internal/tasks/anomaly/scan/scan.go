// Package scan gives rows the scores that a job with anomalies gives them in training: each row is scored just before it is
// counted. A Scanner does the job's arithmetic in the caller's goroutine, for tidemill learn, predict --replay and pipes.
package scan

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/tasks/anomaly/detector"
)

// sweepRows is the number of rows after which a Scanner removes the table rows that have faded away.
const sweepRows = 1 << 18

// Score holds the outputs for one row. It is zero for a row that the model cannot read.
type Score struct {
	Valid, Alert bool
	Score        float32
	Tail         float64
	Why          string
	Incident     incident.Status
}

// Column returns one of the task's outputs for some rows, or their scores if output is empty. The caller releases it.
func Column(scores []Score, output string) arrow.Array {
	var t arrow.DataType = arrow.PrimitiveTypes.Float32
	if f, err := task.Output(&tidemill.Spec{Anomalies: &tidemill.AnomalySpec{}}, output); err == nil {
		t = f.Type
	}
	b := array.NewBuilder(memory.DefaultAllocator, t)
	defer b.Release()
	for _, s := range scores {
		switch {
		case !s.Valid:
			b.AppendNull()
		case t.ID() == arrow.FLOAT32:
			b.(*array.Float32Builder).Append(s.Score)
		case output == task.TailOutput:
			b.(*array.Float64Builder).Append(s.Tail)
		case output == task.AlertOutput:
			b.(*array.BooleanBuilder).Append(s.Alert)
		case output == task.WhyOutput:
			b.(*array.StringBuilder).Append(s.Why)
		default:
			detector.AppendIncidentOutput(b, output, s.Incident)
		}
	}
	return b.NewArray()
}

// A Scanner scores and counts rows in their order. It is not safe for concurrent use.
type Scanner struct {
	// Summary, if it is not nil, is updated with the rows that the job counts.
	Summary *Summary
	// OmitWhy leaves Score.Why empty, which saves time.
	OmitWhy bool

	m       *model.Model
	pages   *windowed.Pages
	looker  windowed.Looker
	learned engine.Learned
	tables  []*table
	step    *detector.Stepper
	added   int64 // number of rows that were added
	unswept int
	// learnedUntil is set if the Scanner counts no values. Its version has counted the rows up to this event time.
	learnedUntil *int64

	work       *feature.Workspace
	in         engine.Inputs
	lookups    []engine.Lookup
	scratch    engine.Scratch
	params     engine.Params
	state, why []byte
}

// New returns a Scanner for rows of the given schema. It continues from a version of the job, or from the job's start if from
// is nil. The version must stay open while the Scanner is in use.
func New(s *tidemill.Spec, schema *arrow.Schema, from *predict.Model) (*Scanner, error) {
	m, err := model.CompileWithOptions(s, schema, engine.Options{Threads: 1, Gradients: true})
	if err != nil {
		return nil, err
	}
	c := &Scanner{m: m, learned: m.NewLearned(), step: m.Engine.NewStepper().(*detector.Stepper), work: m.Plan.NewWorkspace()}
	if m.Memory != nil {
		c.pages = m.Memory.Pages()
	}
	for k := range m.Engine.Tables() {
		rule := m.Sparse[k].Rule.(engine.DecayingCountRule)
		c.tables = append(c.tables, &table{TableSpec: m.Layout.Tables[k].TableSpec, number: k, rule: rule, base: from, places: map[uint64]int{}})
	}
	c.params.Rows = make([][]float32, len(c.tables))
	if from == nil {
		return c, nil
	}
	if c.learned, err = m.LoadLearned(from.LearnedState()); err != nil {
		return nil, err
	}
	return c, c.step.Use(from.LearnedState())
}

// Windows returns the plan of the job's windowed aggregates, or nil if it has none.
func (c *Scanner) Windows() *windowed.Plan { return c.m.Memory }

// AddToWindows adds rows to the windowed aggregates only. They are rows that the Scanner's version has counted.
func (c *Scanner) AddToWindows(rows arrow.RecordBatch) error {
	usable, _, err := c.usableRows(rows)
	if err == nil {
		usable.Release()
	}
	return err
}

// Add scores and counts the next rows, and returns the score of each.
func (c *Scanner) Add(rows arrow.RecordBatch) ([]Score, error) {
	usable, places, err := c.usableRows(rows)
	if err != nil {
		return nil, err
	}
	defer usable.Release()
	scores := make([]Score, rows.NumRows())
	for from := 0; from < len(places); from += c.m.Spec.Train.Batch {
		to := min(len(places), from+c.m.Spec.Train.Batch)
		part := usable.NewSlice(int64(from), int64(to))
		err := c.train(part)
		if err == nil {
			err = c.storeScores(scores, part, places[from:to], false)
		}
		part.Release()
		if err != nil {
			return nil, err
		}
	}
	c.added += rows.NumRows()
	return scores, nil
}

// AddAll is like Add, but also scores the rows that the job skips, unless a request with such a row would be refused. Such a
// row gets the score of a request at about that point.
func (c *Scanner) AddAll(rows arrow.RecordBatch) (scores []Score, err error) {
	// Short parts keep the score of a skipped row close to its score at its own place.
	const partRows = 64
	if !c.maySkip(rows) {
		return c.Add(rows)
	}
	for from := int64(0); from < rows.NumRows(); from += partRows {
		part := rows.NewSlice(from, min(from+partRows, rows.NumRows()))
		some, err := c.addPart(part)
		part.Release()
		if err != nil {
			return nil, err
		}
		scores = append(scores, some...)
	}
	return scores, nil
}

// maySkip reports whether the job may skip one of the rows.
func (c *Scanner) maySkip(rows arrow.RecordBatch) bool {
	if w := c.m.Memory; w != nil {
		return c.m.Spec.Dedup.Column != "" || len(w.RowsSkippedByWindows(rows)) > 0
	}
	return len(c.m.Plan.Check(rows, true)) > 0
}

func (c *Scanner) addPart(rows arrow.RecordBatch) ([]Score, error) {
	asked, err := c.scoreAsRequests(rows)
	if err != nil || c.learnedUntil != nil && c.m.Memory == nil { // a second pass would count the rows in bursts again
		return asked, err
	}
	scores, err := c.Add(rows)
	for i := range scores {
		if !scores[i].Valid {
			scores[i] = asked[i]
		}
	}
	return scores, err
}

// scoreAsRequests scores rows without counting them.
func (c *Scanner) scoreAsRequests(rows arrow.RecordBatch) (_ []Score, err error) {
	s := selectAll(rows)
	defer func() { s.rows.Release() }()
	if w := c.m.Memory; w != nil {
		with, err := w.Look(&c.looker, []*windowed.Pages{c.pages}, s.rows, 0)
		if err != nil {
			return nil, err
		}
		s.replace(with)
	}
	s.drop(c.m.Plan.Check(s.rows, false))
	scores := make([]Score, rows.NumRows())
	derived, err := c.pull(s.rows)
	if err != nil || derived.N == 0 {
		return scores, err
	}
	c.step.Evaluate(derived, c.lookups, &c.params)
	return scores, c.storeScores(scores, s.rows, s.places, true)
}

// selection holds some rows of a batch, with the index of each in that batch.
type selection struct {
	rows   arrow.RecordBatch
	places []int
}

func selectAll(rows arrow.RecordBatch) *selection {
	rows.Retain()
	s := &selection{rows: rows, places: make([]int, rows.NumRows())}
	for i := range s.places {
		s.places[i] = i
	}
	return s
}

func (s *selection) replace(with arrow.RecordBatch) {
	s.rows.Release()
	s.rows = with
}

func (s *selection) drop(bad []feature.BadRow) {
	for _, row := range bad {
		s.places[row.Row] = -1
	}
	s.places = slices.DeleteFunc(s.places, func(i int) bool { return i < 0 })
	s.replace(feature.DropRows(s.rows, bad))
}

// usableRows returns the rows that the job counts, with their windowed aggregates, and their indexes. The caller releases them.
func (c *Scanner) usableRows(rows arrow.RecordBatch) (usable arrow.RecordBatch, places []int, err error) {
	s := selectAll(rows)
	if w := c.m.Memory; w != nil {
		s.drop(w.RowsSkippedByWindows(s.rows))
		with, err := w.Batch(c.pages, s.rows)
		if err != nil {
			s.rows.Release()
			return nil, nil, err
		}
		s.replace(with)
		c.pages.ExpireBefore(w.Longest())
	}
	s.drop(c.m.Plan.Check(s.rows, true))
	return s.rows, s.places, nil
}

// pull computes the engine's inputs for rows, and reads the table rows that they need.
func (c *Scanner) pull(rows arrow.RecordBatch) (*engine.Inputs, error) {
	plan := c.m.Plan
	if err := plan.Sparse(c.work, &c.in, rows, nil); err != nil {
		return nil, err
	}
	if err := plan.Numeric(c.work, &c.in, rows, nil); err != nil {
		return nil, err
	}
	c.in.Times = plan.Times(c.in.Times, rows)
	c.in.Counted = c.in.Counted[:0]
	if c.learnedUntil != nil {
		for _, ms := range c.in.Times {
			c.in.Counted = append(c.in.Counted, ms != feature.NoTime && ms <= *c.learnedUntil)
		}
	}
	derived := c.step.Derive(&c.in)
	c.lookups = engine.Lookups(c.lookups, &c.scratch, derived, c.m.Engine)
	for k, t := range c.tables {
		c.params.Rows[k] = engine.Sized(c.params.Rows[k], len(c.lookups[k].Unique)*t.Dim)
		t.read(c.params.Rows[k], c.lookups[k].Unique)
	}
	return derived, nil
}

// train scores and counts one batch.
func (c *Scanner) train(rows arrow.RecordBatch) error {
	derived, err := c.pull(rows)
	if err != nil {
		return err
	}
	if c.learnedUntil != nil {
		c.step.Evaluate(derived, c.lookups, &c.params)
		return nil
	}
	result := c.step.Step(derived, c.lookups, &c.params)
	for k, t := range c.tables {
		t.apply(c.lookups[k].Unique, c.params.Rows[k], result.RowGrads[k])
	}
	c.unswept += derived.N
	if c.unswept >= sweepRows {
		c.unswept = 0
		for k, t := range c.tables {
			t.removeFaded(result.RowGrads[k])
		}
	}
	if err := c.learned.Merge(result.Delta); err != nil {
		return err
	}
	if c.state, err = c.learned.AppendPublic(c.state[:0]); err != nil {
		return err
	}
	return c.step.Use(c.state)
}

// storeScores stores the outputs for rows, which the stepper has just scored, at their places.
func (c *Scanner) storeScores(scores []Score, rows arrow.RecordBatch, places []int, skipped bool) error {
	e, err := c.step.Explain(c.m.Plan, rows)
	if err != nil {
		return err
	}
	defer e.Release()
	for i, place := range places {
		scores[place] = Score{Valid: true, Score: c.step.Scores()[i], Tail: c.step.Tail(i), Alert: c.step.IsAlert(i), Incident: c.step.Incident(i)}
		if !c.OmitWhy {
			c.why = e.AppendReasonsJSON(c.why[:0], i)
			scores[place].Why = string(c.why)
		}
	}
	if c.Summary != nil && !skipped {
		positions := make([]int64, len(places))
		for i, place := range places {
			positions[i] = c.added + int64(place)
		}
		c.Summary.add(c.step, e, positions)
	}
	return nil
}
