package auto

import (
	"cmp"
	"math"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
)

// # Stored form: embargo
//
// The mix for the next row is stored but not learned, and the score of the fast weights is 0. Times are Unix milliseconds.
//
//   - epoch (public, before the trees' number; u64): the current epoch, counted from 0
//   - began (end of the whole state; u64): number of rows learned when the epoch began
//   - clocks (after began; u64 n): number of clocks; 0 unless the delay is a duration
//   - n times, by ascending partition; u64, i64, u64, u64: partition; time of its first batch in the epoch; its number of rows in the
//     epoch; 1 if its last batch was at least one delay away from the first
//   - time (delta, after final; i64): median event time of the rows; −2⁶³ if they have none, or if the delay is not a duration
//   - partition (delta, after time; u64): partition of the batch; 0 for rows of a merged log
//
// A row of a table has 2·d + 1 values: its d current sums, the d sums as they were when its last epoch began, and that epoch's stamp. d is
// 2·K for values and pairs, and 1 + K for words. The stamp is 1 + (epoch mod 2²³), or 0 for a row that no batch has updated. A reader uses
// the second set of sums if the stamp belongs to the current epoch or to one of the next 1,023, and the first set otherwise.
//
// A row of a classifier whose delay is a duration has 3·d + 1 values, unless its spec has former.no_lagged_averages. The d sums as they
// were when the epoch before its last one began precede the stamp. Training, and a version's reads of pairs, exclude the current epoch and
// the one before. They use the third set for the stamps above, the second set for the stamp of the previous epoch, and otherwise the first.
// A version reads the first set of the other tables.

// The home shard of a job with a label delay divides the stream into epochs. An epoch ends when it is as long as the
// delay, or when the job's age has grown by an eighth, whichever comes first. The second rule lets a job learn from a
// backlog that is shorter than its delay. A job with lagged averages follows it only while it is younger than the delay, which shows
// in an epoch that has lasted less than an eighth of the delay.
const (
	epochGrowth = 8
	// foreverRows is the maximum length of an epoch, in rows, if the label delay is forever. It ensures that an endless
	// job with that delay still uses new labels.
	foreverRows = 1 << 20
	// mostClocks bounds both the number of partitions tracked in one epoch and the partition numbers.
	mostClocks = 1 << 20
)

// labelDelayEpochProgress is the progress of the current epoch.
type labelDelayEpochProgress struct {
	began  int64                    // number of rows that the job had learned when the epoch began
	clocks []partitionEpochProgress // progress of each partition, in ascending order; used only if the delay is a duration
}

// partitionEpochProgress is the progress of one partition in the current epoch. A job that reads its topic as one log has a single partition.
type partitionEpochProgress struct {
	partition int
	from      int64 // event time of the partition's first batch in the epoch, in Unix milliseconds
	rows      int64 // number of the partition's rows in the epoch, counting only batches with an event time
	passed    bool  // true if the partition's last batch was at least one delay away from its first
}

func (e *labelDelayEpochProgress) encodeOrDecode(c *codec) {
	c.int64(&e.began)
	n := len(e.clocks)
	c.boundedCount(&n, mostClocks)
	for i := 0; i < n && c.err == nil; i++ {
		if i == len(e.clocks) {
			e.clocks = append(e.clocks, partitionEpochProgress{})
		}
		k := &e.clocks[i]
		c.boundedCount(&k.partition, mostClocks)
		c.int64(&k.from)
		c.int64(&k.rows)
		c.flag(&k.passed)
	}
}

// recordBatchTime records a batch's time, and reports whether the epoch has lasted for the delay.
//
// Partitions that are read independently can be at different times, so each is measured from its own first batch. The epoch has lasted
// once the partitions with more than half of its rows have passed the delay: an idle partition cannot hold it open, and a sparse one cannot
// cut it short. A step back in time counts like a step forward, so one wrong time in the future does not stop the epochs.
func (e *labelDelayEpochProgress) recordBatchTime(d *stateUpdate, delay int64) bool {
	at, found := slices.BinarySearchFunc(e.clocks, d.partition, func(k partitionEpochProgress, p int) int { return cmp.Compare(k.partition, p) })
	if !found {
		e.clocks = slices.Insert(e.clocks, at, partitionEpochProgress{partition: d.partition, from: d.time})
	}
	k := &e.clocks[at]
	k.rows += int64(d.rows)
	if k.passed = math.Abs(float64(d.time)-float64(k.from)) >= float64(delay); !k.passed {
		return false
	}
	var lead int64
	for _, k := range e.clocks {
		if k.passed {
			lead += k.rows
		} else {
			lead -= k.rows
		}
	}
	return lead > 0
}

// millisSinceStart returns the event time from the epoch's first batch of a partition to a recorded batch of it.
func (e *labelDelayEpochProgress) millisSinceStart(d *stateUpdate) int64 {
	at := slices.IndexFunc(e.clocks, func(k partitionEpochProgress) bool { return k.partition == d.partition })
	return d.time - e.clocks[at].from
}

// advanceEpoch begins the next epoch if the batch that was just merged ends the current one.
func (l *learnedState) advanceEpoch(d *stateUpdate) {
	delay, e := l.plan.delay, &l.epochs
	longest := (e.began - l.born + epochGrowth - 1) / epochGrowth
	switch {
	case delay.Rows > 0:
		longest = min(longest, delay.Rows)
	case delay.Forever:
		longest = min(longest, foreverRows)
	}
	timed := delay.Time > 0 && d.time != engine.NoTime
	lasted := timed && e.recordBatchTime(d, delay.Time.Milliseconds())
	grown := l.rows-e.began >= longest
	if l.plan.lagged && timed && grown {
		grown = e.millisSinceStart(d)*epochGrowth < delay.Time.Milliseconds()
	}
	if lasted || grown {
		l.advanceLabelDelayEpoch()
		if timed {
			e.clocks = append(e.clocks, partitionEpochProgress{partition: d.partition, from: d.time})
		}
	}
}

// advanceLabelDelayEpoch makes the labels of all rows so far visible.
func (l *learnedState) advanceLabelDelayEpoch() {
	if l.plan.forecasts > 0 {
		l.past = append(append(l.past[:0], l.heads[0].slow...), l.heads[0].pairs...)
	}
	l.epoch++
	l.epochs = labelDelayEpochProgress{began: l.rows, clocks: l.epochs.clocks[:0]}
}

// medianEventTime returns the median of the batch's event times, or engine.NoTime if it has none. The median is robust
// against a few wrong times.
func (s *stepper) medianEventTime(times []int64) int64 {
	s.times = slices.DeleteFunc(append(s.times[:0], times...), func(t int64) bool { return t == engine.NoTime })
	if len(s.times) == 0 {
		return engine.NoTime
	}
	slices.Sort(s.times)
	return s.times[(len(s.times)-1)/2]
}
