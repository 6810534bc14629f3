package spec

import (
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/ps/optim"
)

// # Sum or mean of a batch
//
// Most sparse ids occur once in a batch. With the mean loss of 512 rows, their gradients are too small for an adaptive optimizer to notice:
// FTRL reached an AUC of 0.704 on a million clicks. With train.reduction: sum it reached 0.763, within 0.0003 of training row by row.
// Settings known from row-by-row training then apply at any batch size.
//
// The default is sum if all of the job's optimizers are adaptive, which means that they normalize their gradients, and clip_norm is not
// set. Otherwise it is mean, because the other optimizers' rates and a clipping norm are meant for the mean. The worker scales the
// gradients before clipping, so every engine supports both.
//
// Rejected:
//   - Dividing each id's gradient by its count in the batch. That is not the gradient of any loss.
//
// # Batches grow
//
// With batches of 512, the first thousand rows would be only two steps. Batches therefore start small, and their size depends only on the
// offset.

// DefaultBatch is the default of train.batch.
const DefaultBatch = 512

func trainDefaults(s *tidemill.Spec) {
	t := &s.Train
	setIfZero(&t.Batch, DefaultBatch)
	if s.Architecture.Kind != tidemill.Auto { // architecture auto has its own defaults
		if !s.Architecture.Trained { // a trained model needs no small first batches
			setIfZero(&t.FirstBatch, defaultFirstBatch(t))
		}
		if t.FirstBatch > 0 && t.MinBatch > 0 {
			t.FirstBatch = max(t.FirstBatch, min(t.MinBatch, t.Batch))
		}
		setTextIfEmpty(&t.Reduction, defaultGradientReduction(s))
	}
	setIfZero(&t.Linger, 200*time.Millisecond)
	if t.Snapshot.Rows == 0 && t.Snapshot.Time == 0 {
		t.Snapshot.Time = tidemill.DefaultSnapshotTime
	}
	setIfZero(&t.Snapshot.Keep, tidemill.DefaultKeep)
	if t.MaxBadRows.IsZero() {
		t.MaxBadRows.Fraction = 0.01
	}
}

func rejectTrainZeros(t *tidemill.TrainSpec, refuse rejectZeroFunc) {
	refuse("train.batch", t.Batch == 0, DefaultBatch, "give 1 or more rows")
	refuse("train.first_batch", t.FirstBatch == 0, 1, "give 1 or more rows")
	refuse("train.min_batch", t.MinBatch == 0, "chosen from the graph", "give 1 to accept a batch of any size")
	refuse("train.lanes", t.Lanes == 0, "chosen from the topic's partitions", "give 1 or more lanes")
	refuse("train.round", t.Round == 0, "train.batch times train.lanes", "give 1 or more rows")
	refuse("train.linger", t.Linger == 0, "200ms", "give a short time such as 1ms")
}

// defaultGradientReduction returns the default of train.reduction. It is sum if all optimizers normalize their gradients, because a
// row then has the same effect in a large batch as on its own. Other optimizers and clip_norm assume the mean.
func defaultGradientReduction(s *tidemill.Spec) string {
	o := &s.Optimizer
	if o.ClipNorm == 0 && optim.Scales(o.Dense.Kind) && tablesScale(o) {
		return tidemill.ReduceSum
	}
	return tidemill.ReduceMean
}

func (c *checker) checkTrainSection() {
	t := &c.s.Train
	c.requireInRange("train.batch", t.Batch, 1, 1<<20)
	// The default round depends on the topic's partitions, so submit checks first_batch against it.
	laterRound := t.Round == 0 && t.Lanes != 1 && t.Order != tidemill.OrderOff
	if t.FirstBatch < 0 || t.FirstBatch > max(1, t.Batch, t.Round) && !laterRound {
		key := "train.batch"
		if t.Round > t.Batch {
			key = "train.round"
		}
		c.addProblem("train.first_batch", "", "train.first_batch must be 1 to %s, which is %d, not %d", key, max(t.Batch, t.Round), t.FirstBatch)
	}
	c.checkMinBatch()
	c.checkOrderAndLanes()
	if t.Linger < 0 {
		c.addProblem("train.linger", "", "train.linger is negative: %v", t.Linger)
	}
	if all := []string{tidemill.ReduceMean, tidemill.ReduceSum, tidemill.ReduceSumTables}; t.Reduction != "" && !slices.Contains(all, t.Reduction) {
		c.addProblem("train.reduction", suggestValidName(t.Reduction, all), "unknown reduction %q", t.Reduction)
	}
	c.requireAtLeast("train.staleness", int64(t.Staleness), -1)
	c.checkHotRows()
	if t.Snapshot.Rows < 0 || t.Snapshot.Time < 0 || t.Snapshot.Rows > 0 && t.Snapshot.Time > 0 {
		c.addProblem("train.snapshot", "give either a number of rows or a duration, above 0", "train.snapshot has an invalid interval")
	}
	c.requireInRange("train.snapshot.keep", t.Snapshot.Keep, 0, 100_000) // 0 selects the default
	c.requireAtLeast("train.max_rows", t.MaxRows, 0)
	c.requireAtLeast("train.parallelism", int64(t.Parallelism), 0)
	c.requireAtLeast("train.ps", int64(t.PS), 0)
}

// checkMinBatch validates train.min_batch.
func (c *checker) checkMinBatch() {
	const path = "train.min_batch"
	switch t := &c.s.Train; {
	case t.MinBatch == 0:
	case c.s.Architecture.Kind != tidemill.Graph:
		c.addProblem(path, "leave it out", "min_batch has no meaning for kind %s, which learns from a batch of any size", c.s.Architecture.Kind)
	case t.MinBatch > t.Batch:
		c.addProblem(path, "raise train.batch", "the graph needs %d rows in a batch (train.min_batch), and train.batch is %d", t.MinBatch, t.Batch)
	default:
		c.requireAtLeast(path, int64(t.MinBatch), 1)
	}
}

// maxLanes is the upper limit of train.lanes, the number of batches that workers can train in parallel.
const maxLanes = 256

// checkOrderAndLanes validates train.order, train.lanes and train.round, the keys of a job that merges its topic's partitions into
// one log.
func (c *checker) checkOrderAndLanes() {
	t := &c.s.Train
	c.requireInRange("train.lanes", t.Lanes, 0, maxLanes)
	c.requireInRange("train.round", t.Round, 0, 1<<20)
	if all := []string{tidemill.OrderTime, tidemill.OrderOff}; t.Order != "" && !slices.Contains(all, t.Order) {
		c.addProblem("train.order", suggestValidName(t.Order, all), "unknown order %q", t.Order)
	}
	const unordered = "%s has no meaning with train.order: off, where a round has a batch of each partition"
	if t.Order == tidemill.OrderOff && t.Lanes != 0 {
		c.addProblem("train.lanes", "leave it out", unordered, "train.lanes")
	}
	if t.Order == tidemill.OrderOff && t.Round != 0 {
		c.addProblem("train.round", "leave it out", unordered, "train.round")
	}
	if t.Lanes > 1 && windowed.NeedsOneLane(c.s) {
		c.addProblem("train.lanes", "leave it out, or leave train.staleness out", "a job with windowed columns or dedup has one lane unless train.staleness is 0")
	}
}

// checkHotRows validates the settings for hot rows, the parameter rows that workers cache.
func (c *checker) checkHotRows() {
	t := &c.s.Train
	c.requireInRange("train.hot_rows", t.HotRows, 0, 10_000_000)
	c.requireInRange("train.hot_batches", t.HotBatches, 0, 1_000_000)
	switch {
	case t.HotRows == 0 && t.HotBatches != 0:
		c.addProblem("train.hot_batches", "set train.hot_rows, or leave it out", "train.hot_batches has no meaning without train.hot_rows")
	case t.HotRows == 0:
	case t.Staleness == 0:
		c.addProblem("train.hot_rows", "set train.staleness, or leave it out", "train.hot_rows keeps rows from batch to batch, which train.staleness 0 does not allow")
	case t.Staleness < 0 && t.HotBatches == 0:
		c.addProblem("train.hot_rows", "set train.hot_batches to the number of batches for which a cached row may be used, e.g. 4", "train.hot_rows has no bound at train.staleness -1")
	case t.Staleness > 0 && t.HotBatches > t.Staleness:
		c.addProblem("train.hot_batches", "", "train.hot_batches must be at most train.staleness %d, not %d", t.Staleness, t.HotBatches)
	}
}
