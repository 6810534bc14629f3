package order

import (
	"cmp"

	"github.com/tidemill/tidemill"
)

// # Lanes share a round by rank
//
// A round is the batch that a topic of one partition would have, and grows with the job. Every push has a fixed cost, so a round uses only
// as many lanes as it needs. With the defaults, the first 524,288 rows give the same bits as in one partition.
//
// Rejected:
//
//   - Giving each lane some of the partitions. A worker would read less. But a skewed key would overload one lane and exceed train.batch,
//     every lane would push in every small round, and the bits would depend on the number of partitions.

// # Lanes share a round by rank
//
// When train.linger ends a round early, the next round has only the rest of it. Later rounds therefore end where they would on a backlog.
// Otherwise one pause would shift all of them, which matters for periodic data: on Elec2, a shift by 14 rows raises the loss of a linear
// model by a third.
//
// A topic of one partition with one lane is read directly, without a sequencer. When it gains partitions, the job rewinds once and merges
// from there on.
//
// Rejected:
//   - A default that depends on the cluster. The bits would depend on it too.
//   - Eight lanes on any topic. The bits would not depend on the partitions. But a single node with one partition would run a sequencer,
//     and need 13 to 42 % more CPU time.

// turnRows applies to training rounds that are too small to use all of a job's lanes. After this many rows, such rounds
// move on to the next group of lanes.
const turnRows = 4096

// worthALaneRows is the number of rows from which a batch is worth the fixed cost of its push. Batches
// grow beyond it only when a round uses all lanes.
const worthALaneRows = 512

// MaxRoundRows returns the maximum number of rows of the log in a round of a job with lanes.
func MaxRoundRows(t *tidemill.TrainSpec) int64 { return MaxRoundSize(t) * int64(t.RowsPerNegative()) }

// MaxRoundSize is like MaxRoundRows, but counts as the keys of the job file do, without the negatives that the job skips.
func MaxRoundSize(t *tidemill.TrainSpec) int64 {
	if t.Round > 0 {
		return int64(t.Round)
	}
	return int64(t.Batch) * int64(max(1, t.Lanes))
}

// EqualSizeRounds describes consecutive training rounds of equal size: Count rounds, each with Rows positions of the merged log.
// The lanes starting at FirstLane share each round: the first lane gets the first Step(0) positions, the second lane
// the next Step(1), and so on.
type EqualSizeRounds struct {
	Rows, Count      int64
	FirstLane, Lanes int
}

// Step returns the number of positions in the merged log that the i-th participating lane trains in each round.
func (r EqualSizeRounds) Step(i int) int64 {
	n := int64(r.Lanes)
	return (r.Rows + n - 1 - int64(i)) / n
}

// RoundSizeAt returns the size of a job's rounds after it has trained on the given number of rows, and how many rounds have
// that size before it grows. After a short round, the next has the rest of the interrupted one, as in BatchesAt.
func RoundSizeAt(s *tidemill.Spec, rows int64) (size, count int64) {
	return alignToBatchBoundaries(&s.Train, rows, func(rows int64) (int64, int64) { return scheduledRoundSizeAt(s, rows) })
}

// scheduledRoundSizeAt is like RoundSizeAt, for a job without short rounds. The rounds equal the batches that a single-partition topic
// would have with a train.batch of MaxRoundRows. If the job's batches do not grow, the first round has the size of one
// batch. Rounds of several lanes grow by one lane at a time instead of doubling.
func scheduledRoundSizeAt(s *tidemill.Spec, rows int64) (size, count int64) {
	t, most, per := &s.Train, MaxRoundRows(&s.Train), s.Train.RowsPerNegative()
	whole := tidemill.TrainSpec{Batch: int(most), FirstBatch: per * cmp.Or(t.FirstBatch, t.Batch), Growth: t.Growth, Rest: per * t.Rest}
	size, count = whole.BatchesAt(rows)
	if t.Lanes < 2 || t.Growth > 0 || rows < 0 || size == most || size < maxLaneRowsPerRound(t) {
		return size, count
	}
	share := maxLaneRowsPerRound(t)
	size = min(most, max(size, rows/tidemill.BatchGrowth/share*share))
	next := min(most, (size/share+1)*share)
	return size, (tidemill.BatchGrowth*next - rows + size - 1) / size
}

// maxLaneRowsPerRound returns the maximum number of rows that one lane trains in a round.
func maxLaneRowsPerRound(t *tidemill.TrainSpec) int64 {
	return (MaxRoundRows(t) + int64(t.Lanes) - 1) / int64(t.Lanes)
}

// rowsBeforeNextLane returns the number of rows that a lane takes before a round uses a further lane.
func rowsBeforeNextLane(s *tidemill.Spec) int64 {
	return min(maxLaneRowsPerRound(&s.Train), int64(s.Train.RowsPerNegative()*max(worthALaneRows, s.Train.MinBatch)))
}

// laneCountForRoundSize returns the number of lanes that share a round of the given size.
func laneCountForRoundSize(s *tidemill.Spec, size int64) int {
	each := rowsBeforeNextLane(s)
	return min(s.Train.Lanes, int((size+each-1)/each))
}

// NextAlignedBatchSizes returns the size of the next batches after the given number of rows, and how many have that size.
// Unlike TrainSpec.BatchesAt, after a short batch it returns the rest of the
// batch that was interrupted. Later batches therefore have the same boundaries whether or not the stream paused.
func NextAlignedBatchSizes(t *tidemill.TrainSpec, rows int64) (size, count int64) {
	return alignToBatchBoundaries(t, rows, t.BatchesAt)
}

// alignToBatchBoundaries returns the next batches of a schedule after the given number of rows, which may end within a batch.
// A job with train.min_batch is not aligned, because the rest of a batch may have too few rows.
func alignToBatchBoundaries(t *tidemill.TrainSpec, rows int64, schedule func(rows int64) (size, count int64)) (size, count int64) {
	if rows < 0 || t.MinBatch > 0 {
		return schedule(rows)
	}
	for first := int64(0); ; first += size * count {
		size, count = schedule(first)
		switch whole, begun := (rows-first)/size, (rows-first)%size; {
		case whole >= count:
		case begun > 0:
			return size - begun, 1
		default:
			return size, count - whole
		}
	}
}

// Next returns a job's next training rounds. The argument rows is the number of rows that the job has trained on, and
// available is the number of further rows in the merged log. If too few rows are available for a full round, the
// result's Count is 0, unless short is set, which allows one smaller round.
//
// A round gets only as many lanes as it needs, because each push has a fixed cost. The lanes' shares of a round depend
// only on its size.
func Next(s *tidemill.Spec, rows, available int64, short bool) EqualSizeRounds {
	t := &s.Train
	size, count := RoundSizeAt(s, rows)
	if available < size && available > 0 && short {
		size = available
	}
	lanes := laneCountForRoundSize(s, size)
	if lanes > 1 && size < int64(lanes*t.MinBatch) { // one lane fewer gets full batches, and the other rows go to the next round
		lanes--
		size = int64(lanes) * rowsBeforeNextLane(s)
	}
	r := EqualSizeRounds{Rows: size, Count: min(count, available/size), Lanes: lanes}
	if groups := int64(t.Lanes / r.Lanes); groups > 1 && rows >= 0 {
		r.FirstLane = int(rows/turnRows%groups) * r.Lanes
		r.Count = min(r.Count, (turnRows-rows%turnRows+size-1)/size)
	}
	return r
}

// A Share describes which positions of the merged log one lane trains in a series of equal rounds. The field Every is
// the length of a round. In each round the lane gets Rows consecutive positions, which start Skip positions after the
// round's beginning.
type Share struct{ Skip, Rows, Every int64 }

// LaneShareOf returns the positions that a lane trains in each round of run. The argument lanes is the job's number of
// lanes; entries of run.Parts that are not lanes are ignored.
func LaneShareOf(run *tidemill.Run, lane, lanes int) Share {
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

// ShareOfEarlierLanes returns the positions of each round that precede the lane's.
func (s Share) ShareOfEarlierLanes() Share { return Share{Rows: s.Skip, Every: s.Every} }

// RowCountInSpan returns the number of positions that the share has in a span of whole rounds.
func (s Share) RowCountInSpan(span Span) int64 { return span.Rows / s.Every * s.Rows }

// Rank returns the position in the merged log of the lane's i-th row, counted from the beginning of the first round.
func (s Share) Rank(i int64) int64 { return i/s.Rows*s.Every + s.Skip + i%s.Rows }

// FullRoundRows returns the size of a full round after the given number of rows. For a job without lanes, it assumes
// that the rows are spread evenly over the given number of partitions. The result counts as that of MaxRoundSize does.
func FullRoundRows(s *tidemill.Spec, rows int64, partitions int) int64 {
	per := int64(s.Train.RowsPerNegative())
	if s.Train.Lanes > 0 {
		size, _ := scheduledRoundSizeAt(s, rows)
		return size / per
	}
	n := int64(max(1, partitions))
	size, _ := s.Train.BatchesAt(rows / n)
	return n * size / per
}

// LaneCountAt returns the number of lanes that share a full round after the given number of rows.
func LaneCountAt(s *tidemill.Spec, rows int64) int {
	size, _ := scheduledRoundSizeAt(s, rows)
	return laneCountForRoundSize(s, size)
}

// RowsUntilAllLanesUsed returns the number of rows after which a job's rounds are large enough to use all its lanes.
func RowsUntilAllLanesUsed(s *tidemill.Spec) (rows int64) {
	for t := &s.Train; ; {
		size, count := scheduledRoundSizeAt(s, rows)
		if laneCountForRoundSize(s, size) >= t.Lanes || size >= MaxRoundRows(t) {
			return rows
		}
		rows += size * count
	}
}
