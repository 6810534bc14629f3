package mixture

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// Stepper scores, ranks and counts batches. It implements engine.StatefulStepper, engine.SearchStepper and
// engine.BaselineStepper, and as the baseline engine.Baseline.
type Stepper struct {
	m          *Model
	state      *state
	tables     engine.TableReader // nil in training
	isBaseline bool

	batch   batch
	source  *engine.Inputs // the inputs of the batch
	derived engine.Inputs
	spans   [][tableCount][2]int // for each example and table, the range of its ids in derived
	look    []engine.Lookup
	params  *engine.Params
	totals  counts
	counts  []counts // of each row of items in params
	mixture mixture
	result  engine.Result
	err     error

	counter counter
	ranker  ranker
	answers [][]recommendation // of each example; nil until it has been ranked
}

// Use implements engine.StatefulStepper.
func (s *Stepper) Use(data []byte) error { return s.state.decode(data, s.tables != nil) }

// Frozen implements engine.StatefulStepper.
func (s *Stepper) Frozen() uint64 {
	if s.tables == nil {
		return forTraining
	}
	return 0
}

// Final implements engine.StatefulStepper.
func (s *Stepper) Final(bool) {}

// Err implements engine.Stepper.
func (s *Stepper) Err() error { return s.err }

// UseTables implements engine.SearchStepper.
func (s *Stepper) UseTables(tables engine.TableReader) { s.tables = tables }

// NewBaseline implements engine.BaselineStepper.
func (s *Stepper) NewBaseline() engine.Baseline {
	return &Stepper{m: s.m, state: s.state, tables: s.tables, isBaseline: true}
}

// AppendTypicalLosses implements engine.Baseline. All rows count equally.
func (s *Stepper) AppendTypicalLosses(dst []float32) []float32 { return dst }

// Derive implements engine.StatefulStepper. The fields of an example hold the ids of its seen items, followed by that of its own.
// The ids of a second example follow in the same fields.
func (s *Stepper) Derive(in *engine.Inputs) *engine.Inputs {
	s.source, s.err = in, s.batch.read(s.m, in, true, s.tables == nil)
	out := &s.derived
	out.Reset(tableCount, 0)
	out.N = in.N
	s.spans = engine.Sized(s.spans, len(s.batch.examples))
	for i := range in.N {
		for table := range tableCount {
			s.appendIDs(i, table)
			if whole := s.batch.examples[i].whole; whole != i {
				s.appendIDs(whole, table)
			}
			out.Offsets = append(out.Offsets, int32(len(out.IDs)))
		}
	}
	return out
}

// appendIDs appends the ids that example i reads in a table to the derived inputs.
func (s *Stepper) appendIDs(i, table int) {
	e, out := &s.batch.examples[i], &s.derived
	first := len(out.IDs)
	for k := range [tableCount]int{len(e.seen), min(len(e.seen), listsRead), 0}[table] {
		out.IDs = append(out.IDs, e.seen[k].id)
	}
	if e.item != 0 && (table == itemTable || s.tables == nil) {
		out.IDs = append(out.IDs, e.item)
	}
	s.spans[i][table] = [2]int{first, len(out.IDs)}
}

// rowIndexes returns the positions, among the pulled rows of a table, of the rows of example i.
func (s *Stepper) rowIndexes(i, table int) []int32 {
	at := s.spans[i][table]
	return s.look[table].Index[at[0]:at[1]]
}

// beginBatch reads the counts of the batch's items, and sizes the results.
func (s *Stepper) beginBatch(in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.look, s.params, s.totals = look, p, totalsAfter(s.state.rows)
	if s.isBaseline {
		s.source, s.err = in, s.batch.read(s.m, in, in.Rows.Schema().HasField(task.RepeatsInput), false)
		ids := make([]uint64, in.N)
		for i := range ids {
			ids[i] = s.batch.examples[i].item
		}
		s.counts = s.ranker.readCounts(s, s.counts[:0], ids)
	} else {
		s.counts = engine.Sized(s.counts, len(look[itemTable].Unique))
		for k := range s.counts {
			s.counts[k] = readCounts(p.Rows[itemTable][k*itemRowLen:], s.state.rows)
		}
	}
	r := &s.result
	r.Predictions, r.Losses, r.BaselineLosses = engine.Sized(r.Predictions, in.N), engine.Sized(r.Losses, in.N), engine.Sized(r.BaselineLosses, in.N)
	s.answers = engine.Sized(s.answers, in.N)
	clear(s.answers)
}

// buildMixture computes the members of example i. The baseline has none.
func (s *Stepper) buildMixture(i int) {
	if s.isBaseline {
		s.mixture.markSeen(&s.batch.examples[i])
		return
	}
	rows := exampleRows{s.counts, s.rowIndexes(i, itemTable), s.params.Rows[listTable], s.rowIndexes(i, listTable)}
	s.mixture.build(s.state, &s.totals, &s.batch.examples[i], &rows)
}

// score fills in the results of example i, and returns the probability of its item. An example without an item gets the
// probability of its best one.
func (s *Stepper) score(i int) (p float64) {
	e, baseline := &s.batch.examples[i], baselinePopularity(&s.totals)
	popular := baseline.floor
	switch {
	case e.item == 0 && s.tables == nil: // a job does not train on such a row
	case e.item == 0:
		if best := s.rank(i); len(best) > 0 {
			p = best[0].probability
		}
	case s.isBaseline:
		popular = baseline.of(&s.counts[i])
		p = popular
	default:
		s.buildMixture(i)
		popular = baseline.of(&s.counts[s.rowIndexes(i, itemTable)[len(e.seen)]])
		p = s.mixture.probability()
	}
	s.result.Predictions[i] = float32(p)
	s.result.Losses[i], s.result.BaselineLosses[i] = float32(-kernel.Log(p)), float32(-kernel.Log(popular))
	return p
}

// Predict implements engine.Stepper.
func (s *Stepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	copy(dst, s.Evaluate(in, look, p).Predictions)
}

// Evaluate implements engine.Stepper.
func (s *Stepper) Evaluate(in *engine.Inputs, look []engine.Lookup, p *engine.Params) *engine.Result {
	s.beginBatch(in, look, p)
	for i := 0; i < in.N && s.err == nil; i++ {
		s.score(i)
	}
	return &s.result
}
