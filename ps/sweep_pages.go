package ps

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/ps/core"
)

// This file removes the pages of windows soon after a log's event time has passed them.
//
// A log is divided into blocks of rows. The earliest event time of a block is its watermark: late rows lower it, and
// wrong times in the future do not raise it. During the next block, a sweep removes the pages that expired before the
// watermark. A table is swept only if the watermark has advanced by a part of its pages' lifetime, so a page is
// visited only a few times. The expiry scans of expire_pages.go remove the pages that sweeps leave.

const (
	sweepBlock = 1 << 12 // number of rows in a block
	// A batch counts as at most mostSweptAtOnce rows, because a gap in the offsets can give one row a long range.
	mostSweptAtOnce   = sweepBlock / 4
	sweepsPerLifetime = 4
	// longestSweep is the age in hours beyond which sweeps leave an expired page, because the watermark may be wrong.
	longestSweep = 366 * 24
	hourMillis   = 3600_000
)

// sweepClock tracks the watermarks of one log. Every shard holds the same value, and stores it in snapshots. Times are
// in hours since 1970.
type sweepClock struct {
	Rows      int64 `json:"rows"`      // number of rows counted so far
	Earliest  int64 `json:"earliest"`  // earliest time in the current block
	Watermark int64 `json:"watermark"` // earliest time in the previous block; 0 during the first block
	Swept     int64 `json:"swept"`     // highest watermark of the blocks before that one
}

// pageSweep is the part of a sweep that one batch makes due.
type pageSweep struct {
	clock    sweepClock
	from, to int64 // range of slices, modulo slicesOfRows
}

// advance counts the rows of a batch whose earliest time is given in hours, and appends the due parts of sweeps to dst.
func (c *sweepClock) advance(dst []pageSweep, rows, earliest int64) []pageSweep {
	for end := c.Rows + min(rows, mostSweptAtOnce); c.Rows < end; {
		if c.Rows%sweepBlock == 0 {
			c.Swept = max(c.Swept, c.Watermark)
			if c.Rows%forgetEvery == 0 { // a watermark far in the future must not end the sweeps for ever
				c.Swept = 0
			}
			c.Watermark, c.Earliest = c.Earliest, earliest
		}
		c.Earliest = min(c.Earliest, earliest)
		next := min(end, c.Rows-c.Rows%sweepBlock+sweepBlock)
		dst = append(dst, pageSweep{*c, expiryScanStepsAfter(sweepBlock, c.Rows), expiryScanStepsAfter(sweepBlock, next)})
		c.Rows = next
	}
	return dst
}

// covers reports whether the sweep visits any row of a table.
func (s *pageSweep) covers(t *snapshot.TableLayout) bool {
	step := max(1, t.Lasts/sweepsPerLifetime)
	return t.Lasts > 0 && s.from < s.to && s.clock.Watermark/step > s.clock.Swept/step && windowed.HoldsWindows(t.Name)
}

// sweepInput summarizes the rows that a round adds to one log.
type sweepInput struct {
	owner    int // the partition that the log's pages belong to
	rows     int64
	earliest int64 // in hours
}

// sweepInputs summarizes a round for each log that it advances. The lanes of a job share the log of owner 0. The caller holds mu.
func (j *job) sweepInputs(round []core.Effect) (inputs []sweepInput) {
	for i := range round {
		p := round[i].Payload.(*Pushed)
		if p.Clock == 0 {
			continue
		}
		in := sweepInput{p.Partition, p.Range.Next - p.Range.First, p.Earliest / hourMillis}
		if p.Partition < len(j.assigned.Lanes) {
			in.owner = 0
		}
		at := slices.IndexFunc(inputs, func(other sweepInput) bool { return other.owner == in.owner })
		if at < 0 {
			inputs = append(inputs, in)
			continue
		}
		inputs[at].rows += in.rows
		inputs[at].earliest = min(inputs[at].earliest, in.earliest)
	}
	return inputs
}

// runPageSweeps advances the sweep clocks of all shards, and carries out the sweeps that are due. The caller holds mu.
func (j *job) runPageSweeps(inputs []sweepInput) {
	for _, in := range inputs {
		due := false
		for _, s := range j.owned {
			s.sweeps = s.sweepClockOf(in.owner).advance(s.sweeps[:0], in.rows, in.earliest)
			due = due || slices.ContainsFunc(s.tables, s.isSweepDue)
		}
		if !due {
			continue
		}
		parallelFor(&j.sharing, len(j.owned), func(i int) {
			for _, t := range j.owned[i].tables {
				for _, sweep := range j.owned[i].sweeps {
					t.sweepPages(in.owner, sweep)
				}
			}
		})
	}
}

// sweepClockOf returns the clock of a partition's log.
func (s *shard) sweepClockOf(owner int) *sweepClock {
	for len(s.sweepClocks) <= owner {
		s.sweepClocks = append(s.sweepClocks, sweepClock{})
	}
	return &s.sweepClocks[owner]
}

// isSweepDue reports whether the current round sweeps a part of table t.
func (s *shard) isSweepDue(t *table) bool {
	return slices.ContainsFunc(s.sweeps, func(sweep pageSweep) bool { return sweep.covers(&t.layout) })
}

// sweepPages removes a partition's expired pages from the slices of a sweep.
func (t *table) sweepPages(partition int, s pageSweep) {
	if !s.covers(&t.layout) {
		return
	}
	now := min(s.clock.Watermark, s.clock.Earliest)
	for n := s.from; n < s.to; n++ {
		t.expireRowsInSlice(uint32(n%slicesOfRows), func(row int) bool {
			page := t.layout.Weight(t.row(row))
			until := windowed.Until(page)
			return windowed.OwnerPartition(page) == partition && until < now && until >= now-longestSweep
		})
	}
}

// auxEntries returns the shard's admission state and sweep clocks by their names in a snapshot, or nil if it has neither.
func (s *shard) auxEntries() map[string][]byte {
	aux := s.admissionSnapshotEntries()
	if len(s.sweepClocks) == 0 {
		return aux
	}
	if aux == nil {
		aux = map[string][]byte{}
	}
	aux[snapshot.AuxSweeps], _ = json.Marshal(s.sweepClocks) // integers always encode
	return aux
}

// loadSweepClocks restores the sweep clocks from their entry in a snapshot.
func (s *shard) loadSweepClocks(data []byte) error {
	s.sweepClocks = nil
	if err := json.Unmarshal(data, &s.sweepClocks); err != nil {
		return fmt.Errorf("ps: restore: %s of shard %d: %w: %w", snapshot.AuxSweeps, s.number, tidemill.ErrCorrupt, err)
	}
	if slices.ContainsFunc(s.sweepClocks, func(c sweepClock) bool { return c.Rows < 0 }) {
		return fmt.Errorf("ps: restore: %s of shard %d has a negative number of rows: %w", snapshot.AuxSweeps, s.number, tidemill.ErrCorrupt)
	}
	return nil
}
