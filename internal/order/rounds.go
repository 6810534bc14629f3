package order

import (
	"cmp"

	"github.com/tidemill/tidemill"
)

// turnRows is the number of ranks after which rounds move to the next group of lanes, if they are too small to use all
// lanes.
const turnRows = 4096

// RoundRows returns the maximum number of rows in a round of a job with lanes.
func RoundRows(t *tidemill.TrainSpec) int64 {
	if t.Round > 0 {
		return int64(t.Round)
	}
	return int64(t.Batch) * int64(max(1, t.Lanes))
}

// Rounds describes Count consecutive rounds of Rows ranks each. The lanes starting at FirstLane share each round: the
// first lane gets the first Step(0) ranks, the second lane the next Step(1), and so on.
type Rounds struct {
	Rows, Count      int64
	FirstLane, Lanes int
}

// Step returns the number of ranks that the i-th participating lane gets in each round.
func (r Rounds) Step(i int) int64 {
	n := int64(r.Lanes)
	return (r.Rows + n - 1 - int64(i)) / n
}

// SizeAt returns the size of a job's rounds after it has trained on the given number of rows, and how many rounds have
// that size before it grows. The rounds equal the batches that a single-partition topic would have with a train.batch
// of RoundRows. If the job's batches do not grow, the first round has the size of one batch.
func SizeAt(t *tidemill.TrainSpec, rows int64) (size, count int64) {
	whole := tidemill.TrainSpec{Batch: int(RoundRows(t)), FirstBatch: cmp.Or(t.FirstBatch, t.Batch), Growth: t.Growth, Rest: t.Rest}
	return BatchesAt(&whole, rows)
}

// BatchesAt is TrainSpec.BatchesAt for edition 3. After a short batch it returns the rest of the batch that was interrupted.
// A pause in the stream therefore does not move the boundaries of later batches, which stay those of a backlog.
func BatchesAt(t *tidemill.TrainSpec, rows int64) (size, count int64) {
	if rows < 0 {
		return t.BatchesAt(rows)
	}
	for first := int64(0); ; first += size * count {
		size, count = t.BatchesAt(first)
		switch whole, begun := (rows-first)/size, (rows-first)%size; {
		case whole >= count:
		case begun > 0:
			return size - begun, 1
		default:
			return size, count - whole
		}
	}
}

// Next returns a job's next rounds. The argument rows is the number of rows that the job has trained on, and available
// is the number of further rows that have a rank. If too few rows are available for a full round, the result's Count is
// 0, unless short is set, which allows one smaller round.
//
// A round gets only as many lanes as it needs, because each push has a fixed cost. The lanes' shares of a round depend
// only on its size.
func Next(t *tidemill.TrainSpec, rows, available int64, short bool) Rounds {
	size, count := SizeAt(t, rows)
	if available < size && available > 0 && short {
		size = available
	}
	lanes := int64(t.Lanes)
	share := (RoundRows(t) + lanes - 1) / lanes
	r := Rounds{Rows: size, Count: min(count, available/size), Lanes: int((size + share - 1) / share)}
	if groups := int64(t.Lanes / r.Lanes); groups > 1 && rows >= 0 {
		r.FirstLane = int(rows/turnRows%groups) * r.Lanes
		r.Count = min(r.Count, (turnRows-rows%turnRows+size-1)/size)
	}
	return r
}

// A Share describes one lane's ranks in a span. Every is the number of ranks in a round. In each round the lane gets
// Rows consecutive ranks, which start Skip ranks after the round's beginning.
type Share struct{ Skip, Rows, Every int64 }

// ShareOf returns a lane's share of a run. lanes is the job's number of lanes; parts with a higher index are ignored.
func ShareOf(run *tidemill.Run, lane, lanes int) Share {
	var s Share
	for _, p := range run.Parts {
		if p.Partition == lane {
			s.Skip, s.Rows = s.Every, p.Step
		}
		if p.Partition < lanes {
			s.Every += p.Step
		}
	}
	return s
}

// Rank returns the rank of the share's i-th offset, counted from the beginning of the span.
func (s Share) Rank(i int64) int64 { return i/s.Rows*s.Every + s.Skip + i%s.Rows }
