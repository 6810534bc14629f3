package mixture

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// # The loss and the baseline
//
// A row's loss is −ln P(item). It is exact, and reads only rows whose ids follow from the history. The uniform member covers known items
// too; otherwise an old version would gain by knowing fewer items.
//
// The baseline is popularity over all items, from the same state. Its half-lives have the weights 0.05, 0.15, 0.3, 0.25 and 0.25, and 2 %
// of it is uniform. These weights are not tuned.

// A Stepper runs the model on batches of rows: it computes their losses, finds the items to recommend, and in training counts their events.
// It holds one batch at a time, so it is not safe for concurrent use, and the next batch overwrites its results.
//
// For each batch, the caller first calls Derive, which returns the ids of the table rows to fetch. The caller then passes the fetched rows
// to Step, Evaluate or Predict. A Stepper from NewBaseline reads the tables itself, so it needs no call of Derive.
//
// Stepper implements engine.StatefulStepper, engine.SearchStepper and engine.BaselineStepper. The baseline also serves as an
// engine.Baseline.
type Stepper struct {
	model      *Model
	state      *state
	tables     engine.TableReader // reads any row of the model's tables; nil in training
	isBaseline bool               // whether items are predicted by their popularity alone

	batch                 batch
	batchInputs           *engine.Inputs       // the batch as the caller passed it
	itemIDsToFetch        engine.Inputs        // the result of Derive: the ids of the table rows that the batch needs
	idRangesByExample     [][tableCount][2]int // for each example and table, the range [from, to) of its ids in itemIDsToFetch.IDs
	tableLookups          []engine.Lookup      // for each table, the positions in params of the table rows that the batch needs
	params                *engine.Params
	totalPopularityCounts popularityCounts   // the sum of the popularity counts of all items
	batchItemCounts       []popularityCounts // popularity counts of each distinct item of the batch; in the baseline, of each row's item
	currentExampleMixture mixture
	result                engine.Result
	err                   error

	trainingBuffers      trainingBuffers
	ranker               ranker
	recommendationsByRow [][]recommendation // the items recommended for each row; nil for a row that has not been ranked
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
	return &Stepper{model: s.model, state: s.state, tables: s.tables, isBaseline: true}
}

// AppendTypicalLosses implements engine.Baseline. It appends nothing, because the losses of all rows have the same scale.
func (s *Stepper) AppendTypicalLosses(dst []float32) []float32 { return dst }

// Derive implements engine.StatefulStepper. It tells the caller which table rows to fetch for a batch. The result has one sparse field for
// each table, which lists these item ids for each row:
//
//	items  the distinct items of the user's history, then the item that came next
//	lists  the newest listsRead distinct items of the history, then in training the item that came next
//	names  in training, the item that came next
//
// If training makes a second example from a row, the ids for that example follow in the same fields.
func (s *Stepper) Derive(in *engine.Inputs) *engine.Inputs {
	s.batchInputs, s.err = in, s.batch.read(s.model, in, true, s.tables == nil)
	out := &s.itemIDsToFetch
	out.Reset(tableCount, 0)
	out.N = in.N
	s.idRangesByExample = engine.Sized(s.idRangesByExample, len(s.batch.examples))
	for i := range in.N {
		for table := range tableCount {
			s.appendIDs(i, table)
			if whole := s.batch.examples[i].indexOfCopyWithBasket; whole != i {
				s.appendIDs(whole, table)
			}
			out.Offsets = append(out.Offsets, int32(len(out.IDs)))
		}
	}
	return out
}

// appendIDs appends to s.itemIDsToFetch the ids of the items whose rows example i needs from a table.
func (s *Stepper) appendIDs(i, table int) {
	e, out := &s.batch.examples[i], &s.itemIDsToFetch
	first := len(out.IDs)
	for k := range [tableCount]int{len(e.seenItems), min(len(e.seenItems), listsRead), 0}[table] {
		out.IDs = append(out.IDs, e.seenItems[k].id)
	}
	if e.targetItemID != 0 && (table == itemTable || s.tables == nil) {
		out.IDs = append(out.IDs, e.targetItemID)
	}
	s.idRangesByExample[i][table] = [2]int{first, len(out.IDs)}
}

// rowIndexes returns the row numbers in s.params.Rows[table] of the rows that example i needs from that table.
func (s *Stepper) rowIndexes(i, table int) []int32 {
	at := s.idRangesByExample[i][table]
	return s.tableLookups[table].Index[at[0]:at[1]]
}

// beginBatch reads the popularity counts of the batch's items, and resizes the result buffers for its rows.
func (s *Stepper) beginBatch(in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.tableLookups, s.params, s.totalPopularityCounts = look, p, totalsAfter(s.state.trainedRows)
	if s.isBaseline {
		s.batchInputs, s.err = in, s.batch.read(s.model, in, in.Rows.Schema().HasField(task.RepeatsInput), false)
		ids := make([]uint64, in.N)
		for i := range ids {
			ids[i] = s.batch.examples[i].targetItemID
		}
		s.batchItemCounts = s.ranker.readCounts(s, s.batchItemCounts[:0], ids)
	} else {
		s.batchItemCounts = engine.Sized(s.batchItemCounts, len(look[itemTable].Unique))
		for k := range s.batchItemCounts {
			s.batchItemCounts[k] = readCounts(p.Rows[itemTable][k*itemRowLen:], s.state.trainedRows)
		}
	}
	r := &s.result
	r.Predictions, r.Losses, r.BaselineLosses = engine.Sized(r.Predictions, in.N), engine.Sized(r.Losses, in.N), engine.Sized(r.BaselineLosses, in.N)
	s.recommendationsByRow = engine.Sized(s.recommendationsByRow, in.N)
	clear(s.recommendationsByRow)
}

// buildMixture sets s.currentExampleMixture to the distribution of the next item for example i. For the baseline it records only the items
// of the history.
func (s *Stepper) buildMixture(i int) {
	if s.isBaseline {
		s.currentExampleMixture.markSeen(&s.batch.examples[i])
		return
	}
	rows := exampleTableRows{s.batchItemCounts, s.rowIndexes(i, itemTable), s.params.Rows[listTable], s.rowIndexes(i, listTable)}
	s.currentExampleMixture.build(s.state, &s.totalPopularityCounts, &s.batch.examples[i], &rows)
}

// score stores the prediction and the losses of example i in s.result, and returns the probability of its target item. An example without a
// target gets the probability of the best item to recommend, or 0 in training.
func (s *Stepper) score(i int) (p float64) {
	e, baseline := &s.batch.examples[i], baselinePopularity(&s.totalPopularityCounts)
	popular := baseline.uniformProbability
	switch {
	case e.targetItemID == 0 && s.tables == nil: // in training, a row without a target item is not scored
	case e.targetItemID == 0:
		if best := s.rank(i); len(best) > 0 {
			p = best[0].probability
		}
	case s.isBaseline:
		popular = baseline.of(&s.batchItemCounts[i])
		p = popular
	default:
		s.buildMixture(i)
		popular = baseline.of(&s.batchItemCounts[s.rowIndexes(i, itemTable)[len(e.seenItems)]])
		p = s.currentExampleMixture.probability()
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
