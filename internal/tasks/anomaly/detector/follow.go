package detector

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// This file lets a published version of a model find bursts among the rows that it scores, although it does not learn them.

// followedSubstreams bounds the memory of a ratesOverlay. When the map newerTableRows holds this many table rows, the map olderTableRows is
// dropped. The newer map then becomes the older map, and an empty newer map is started.
const followedSubstreams = 1 << 16

// ratesOverlay lets a read-only, published model detect bursts among the rows that it scores. It counts these rows in private copies of the
// model's table "rates". To bound memory, copies that have not been used for long are dropped.
type ratesOverlay struct {
	burstState  burstState // a copy of the published model's shared burst statistics, updated with the rows scored so far
	tableRowLen int
	// floatsCopiedFromModel is the number of floats at the start of each table row that are copied from the published model. The rest of
	// the table row starts at 0, so that bursts and incidents that were open in training do not continue among the scored rows.
	floatsCopiedFromModel int
	// These maps hold the updated table rows by id. Rows are written to newerTableRows, which replaces olderTableRows when it is full.
	newerTableRows, olderTableRows map[uint64][]float32
	batchTableRows                 []float32 // the table rows of the current batch, one after another
}

// Follow implements predict.SequenceStepper. After the call, Evaluate counts the rows that it scores and finds bursts among them. If
// earlier is a compatible Stepper that already counts its rows, s continues with those counts.
func (s *Stepper) Follow(earlier engine.Stepper) {
	if !s.model.findsBursts() {
		return
	}
	e, _ := earlier.(*Stepper)
	if e != nil && e.ratesOfScoredRows != nil &&
		e.ratesOfScoredRows.tableRowLen == s.model.tableRowLen(s.model.rateTableIndex) &&
		len(e.model.scoreIndexBySubstream) == len(s.model.scoreIndexBySubstream) {
		s.ratesOfScoredRows = e.ratesOfScoredRows
		return
	}
	s.ratesOfScoredRows = &ratesOverlay{
		burstState: s.state.bursts.clone(), tableRowLen: s.model.tableRowLen(s.model.rateTableIndex),
		newerTableRows: map[uint64][]float32{},
	}
	s.ratesOfScoredRows.floatsCopiedFromModel = rateRowLen
	if s.model.usesPeakRateRules {
		s.ratesOfScoredRows.floatsCopiedFromModel = s.ratesOfScoredRows.tableRowLen - busyPeriodLen
	}
}

// read returns the rows of the table "rates" for the given ids. version holds the published model's rows for the same ids. read takes each
// row from the overlay if it is there, and otherwise copies it from version. The caller updates the result in place, and then calls write.
func (f *ratesOverlay) read(ids []uint64, version []float32) []float32 {
	f.batchTableRows = append(f.batchTableRows[:0], version...)
	for k, id := range ids {
		clear(f.batchTableRows[k*f.tableRowLen:][f.floatsCopiedFromModel:f.tableRowLen])
		copy(f.batchTableRows[k*f.tableRowLen:], f.olderTableRows[id])
		copy(f.batchTableRows[k*f.tableRowLen:], f.newerTableRows[id])
	}
	return f.batchTableRows
}

// write saves the table rows that the last read returned, with the caller's updates, for later batches. ids must be the same as for read.
func (f *ratesOverlay) write(ids []uint64) {
	if len(f.newerTableRows) >= followedSubstreams {
		f.newerTableRows, f.olderTableRows = map[uint64][]float32{}, f.newerTableRows
	}
	for k, id := range ids {
		f.newerTableRows[id] = append(f.newerTableRows[id][:0], f.batchTableRows[k*f.tableRowLen:][:f.tableRowLen]...)
	}
}
