package detector

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// This file lets a published version of a model find bursts among the rows that it scores, although it does not learn them.

// followedSubstreams bounds the memory of a ratesOverlay. Once its newer map holds the rates of this many keys or category values, the older
// map is dropped and a new one is started.
const followedSubstreams = 1 << 16

// ratesOverlay lets a read-only, published model detect bursts among the rows that it scores. It counts these rows in private copies of the
// model's table "rates". To bound memory, copies that have not been used for long are dropped.
type ratesOverlay struct {
	burstState  burstState // a copy of the published model's shared burst statistics, updated with the rows scored so far
	tableRowLen int
	// tableRowPrefixLenFromModel is the number of leading values of a table row that are taken from the published model. The others start at
	// 0, so that the scored rows do not continue the bursts and incidents that were open in training.
	tableRowPrefixLenFromModel int
	// The updated table rows are kept in two generations. When the newer one is full, it replaces the older one.
	currentGenerationOfTableRows, previousGenerationOfTableRows map[uint64][]float32
	batchTableRows                                              []float32 // the table rows of the current batch, one after another
}

// Follow implements predict.SequenceStepper.
func (s *Stepper) Follow(earlier engine.Stepper) {
	if !s.model.findsBursts() {
		return
	}
	e, _ := earlier.(*Stepper)
	if e != nil && e.ratesOverlay != nil &&
		e.model.hasUsualPeaksEdition == s.model.hasUsualPeaksEdition && len(e.model.burstScoreIndexByColumn) == len(s.model.burstScoreIndexByColumn) {
		s.ratesOverlay = e.ratesOverlay
		return
	}
	s.ratesOverlay = &ratesOverlay{
		burstState: s.state.bursts.clone(), tableRowLen: s.model.tableRowLen(s.model.rateTableIndex),
		currentGenerationOfTableRows: map[uint64][]float32{},
	}
	s.ratesOverlay.tableRowPrefixLenFromModel = rateRowLen
	if s.model.hasUsualPeaksEdition {
		s.ratesOverlay.tableRowPrefixLenFromModel = runPosition
	}
}

// read returns the rows of the table "rates" for the given ids: the overlay's copy if it has one, and otherwise a copy from version, the
// published model's rows. The caller updates them in place, and then calls write.
func (f *ratesOverlay) read(ids []uint64, version []float32) []float32 {
	f.batchTableRows = append(f.batchTableRows[:0], version...)
	for k, id := range ids {
		clear(f.batchTableRows[k*f.tableRowLen:][f.tableRowPrefixLenFromModel:f.tableRowLen])
		copy(f.batchTableRows[k*f.tableRowLen:], f.previousGenerationOfTableRows[id])
		copy(f.batchTableRows[k*f.tableRowLen:], f.currentGenerationOfTableRows[id])
	}
	return f.batchTableRows
}

// write saves the table rows that the last read returned, with the caller's updates, for later batches. ids must be the same as for read.
func (f *ratesOverlay) write(ids []uint64) {
	if len(f.currentGenerationOfTableRows) >= followedSubstreams {
		f.currentGenerationOfTableRows, f.previousGenerationOfTableRows = map[uint64][]float32{}, f.currentGenerationOfTableRows
	}
	for k, id := range ids {
		f.currentGenerationOfTableRows[id] = append(f.currentGenerationOfTableRows[id][:0], f.batchTableRows[k*f.tableRowLen:][:f.tableRowLen]...)
	}
}
