package detector

import (
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// This file lets a version find bursts among rows that it does not learn.

// followedSources is the number of the newest sources that a Stepper follows, at least. It keeps up to twice as many.
const followedSources = 1 << 16

// followedRates holds the rows of the table rates that differ from the version's, because they count the rows scored so far.
type followedRates struct {
	state  burstState
	rowLen int
	// inherited is the number of values of a row that come from the version. The sequence has runs and incidents of its own.
	inherited    int
	newer, older map[uint64][]float32
	rows         []float32 // the rates of the current batch
}

// Follow implements predict.SequenceStepper.
func (s *Stepper) Follow(earlier engine.Stepper) {
	if !s.m.findsBursts() {
		return
	}
	e, _ := earlier.(*Stepper)
	if e != nil && e.followed != nil && e.m.usualPeaks == s.m.usualPeaks && len(e.m.sourceTerms) == len(s.m.sourceTerms) {
		s.followed = e.followed
		return
	}
	s.followed = &followedRates{state: s.state.bursts.clone(), rowLen: s.m.tableRowLen(s.m.rateTable), newer: map[uint64][]float32{}}
	s.followed.inherited = rateRowLen
	if s.m.usualPeaks {
		s.followed.inherited = runPosition
	}
}

// read returns a copy of the version's rows for the given ids, in which the followed rows replace theirs.
func (f *followedRates) read(ids []uint64, version []float32) []float32 {
	f.rows = append(f.rows[:0], version...)
	for k, id := range ids {
		clear(f.rows[k*f.rowLen:][f.inherited:f.rowLen])
		copy(f.rows[k*f.rowLen:], f.older[id])
		copy(f.rows[k*f.rowLen:], f.newer[id])
	}
	return f.rows
}

// write keeps the rows that read has returned.
func (f *followedRates) write(ids []uint64) {
	if len(f.newer) >= followedSources {
		f.newer, f.older = map[uint64][]float32{}, f.newer
	}
	for k, id := range ids {
		f.newer[id] = append(f.newer[id][:0], f.rows[k*f.rowLen:][:f.rowLen]...)
	}
}
