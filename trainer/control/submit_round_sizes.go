package control

import (
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// This file sets the size of the rounds of a job with many lanes and of a warm-started job's first rounds, and warns of sizes
// that cost loss.
//
// # Large rounds
//
// Adagrad divides a step by the noise of the gradients, which grows with the square root of a round's rows. The curvature of the summed
// loss grows with the rows themselves. Large rounds therefore overshoot, above all while the accumulator holds only smaller ones. Two rules
// prevent that:
//
//   - The rate. With a memory, as in the default optimizer, a factor (model/optimizer.go) lowers the rate of large rounds, most of all in a
//     job's first ones.
//   - A warm start at most doubles the rounds, or raises them to 512 rows.
//
// Without them, rounds of 16,384 rows raised the progressive loss of the default DeepFM on clicks by up to 36 % against one lane. With them
// it rose by at most 2.6 % (three cases, one run each).
//
// A default DeepFM with more than eight lanes has rounds of up to 65,536 rows. The next table compares each size with one lane, on the
// first 2²⁰ rows that the job trains with that size. In the drifting stream, half of each linear effect changes in a cycle of a million
// rows. Each column is from one run of go test ./internal/node/inline -run xxx -bench LossOfLargeRounds -timeout 1h, which needs 7 GB.
//
//	rows per round  age of the job, in rows  clicks  clicks with drift
//	8,192           4 million                −0.3 %  +0.1 %
//	16,384          8 million                −0.1 %  +1.5 %
//	32,768          17 million               +0.3 %  +3.6 %
//	65,536          34 million               +0.8 %  +4.6 %
//
// Over the next four million rows without drift, the cost was 0.8 to 0.95 %. Older jobs and other architectures were not measured.
//
// Rejected:
//   - Larger rounds for the default eight lanes. Most such jobs run on one node, which has no exchanges to save, and would only pay the
//     loss.
//   - Lowering only the dense rate. Frequent ids overshoot too: the first case stayed at +21 %.
//   - A warm-up of 512 rounds. With rounds of 4,096 rows, the last version on Adult was a third worse.
//   - Large rounds for auto on a backlog. Rounds of 1,024 rows cost the last version up to 37 % on ten tables. A guard against runs of
//     similar labels misses runs per key: on the fraud example without a label delay, the progressive loss rose 2.5 times. auto therefore
//     gets one lane by default.
//
// Limits. No row learns from another of its round. Where labels depend on recent rows, rounds of 256 rows already cost about 3.5 % against
// rounds of 64, on both Elec2 and MovieLens.

// A job with many lanes has default batches of up to wideBatch rows, in rounds of up to wideRoundRows.
// The note above gives their loss.
const (
	wideBatch     = 2048
	wideRoundRows = 65536
)

// largeRoundsCaveat follows any advice that makes rounds larger.
const largeRoundsCaveat = "Larger rounds cost loss where labels depend on recent rows"

// widenRoundsOfManyLanes raises the default batch of a job that asks for more than the default lanes, because each lane
// pays for an exchange with each server in every round. It applies only to the model whose loss in such rounds is known: a
// DeepFM with the default optimizers and synchronous rounds that grow with its age.
func (j *placedJob) widenRoundsOfManyLanes() {
	s, t := j.doc.Spec, &j.doc.Spec.Train
	measured := s.Architecture.Kind == tidemill.DeepFM && hasGrowingRounds(s) && t.Staleness == 0 && !j.doc.Says("optimizer")
	sized := j.doc.Says("train.batch") || t.Batch != spec.DefaultBatch || t.Round > 0
	if t.Lanes > defaultLanes && measured && !sized {
		t.Batch = max(t.Batch, min(wideBatch, wideRoundRows/t.Lanes))
	}
}

// continueGrowthOfRounds decides where in the growth of its rounds a warm-started job begins. Its first rounds
// are at most twice as large as those of its snapshot, unless train.first_batch asks for more.
func (j *placedJob) continueGrowthOfRounds(sameStream bool) {
	s, t := j.doc.Spec, &j.doc.Spec.Train
	gradual := hasGrowingRounds(s)
	begun, age := t.Begun, int64(0)
	switch {
	case sameStream && j.origin.Spec.Train.FirstBatch > 0:
		t.Begun, age = startOffsets(j.origin), ageOfSnapshot(j.origin)
		// The snapshot's job may have begun with rounds that are larger than its age gives.
		first := roundRowsOfSnapshotJob(j.origin, 0)
		if gradual && !j.doc.Says("train.first_batch") && first > order.FullRoundRows(s, age, j.info.Partitions) {
			j.setFirstRoundRows(first)
		}
	case !j.doc.Says("train.first_batch"):
		t.FirstBatch = 0 // a warm-started model needs no small first batches, because it has already had them
	}
	limit := j.safeFirstRoundRows()
	if !gradual || order.FullRoundRows(s, age, j.info.Partitions) <= limit {
		return
	}
	t.Begun = begun // the rounds grow with the rows of this job alone
	if !j.doc.Says("train.first_batch") || order.FullRoundRows(s, 0, j.info.Partitions) <= limit {
		j.setFirstRoundRows(limit)
		j.addUserNote(fmt.Sprintf("rounds begin with %d rows and grow to %d, because a sudden change of their size would harm the model",
			order.FullRoundRows(s, 0, j.info.Partitions), j.largestRoundRows()))
	}
}

// setFirstRoundRows sets train.first_batch so that the job's first rounds have at most the given number of rows.
func (j *placedJob) setFirstRoundRows(rows int64) {
	t := &j.doc.Spec.Train
	rows = min(rows, j.largestRoundRows())
	if t.Lanes == 0 {
		rows /= int64(j.info.Partitions)
	}
	t.FirstBatch = int(max(1, rows))
}

// safeFirstRoundRows returns the size of the largest rounds with which the job can begin without harm.
func (j *placedJob) safeFirstRoundRows() int64 {
	if j.origin == nil {
		return spec.DefaultBatch
	}
	return max(spec.DefaultBatch, 2*roundRowsOfSnapshotJob(j.origin, ageOfSnapshot(j.origin)))
}

// largestRoundRows returns the size to which the job's rounds grow.
func (j *placedJob) largestRoundRows() int64 {
	t := &j.doc.Spec.Train
	if t.Lanes == 0 {
		return int64(t.Batch) * int64(j.info.Partitions)
	}
	return order.MaxRoundSize(t)
}

// warnOfLargeRounds returns notes if the job's rounds are large enough to cost loss.
func (j *placedJob) warnOfLargeRounds() (notes []string) {
	s := j.doc.Spec
	if !task.Label.In(s) {
		return nil
	}
	first, safe := order.FullRoundRows(s, 0, j.info.Partitions), j.safeFirstRoundRows()
	if j.doc.Says("train.first_batch") && s.Train.FirstBatch > 1 && hasGrowingRounds(s) && first > safe {
		notes = append(notes, fmt.Sprintf("train.first_batch gives the first rounds %d rows. More than %d cost loss; "+
			"leave the key out, so that rounds grow gradually", first, safe))
	}
	usual, key := int64(model.FullRateRows), "train.round"
	if s.Architecture.Kind == tidemill.Auto {
		usual = spec.AutoBatch
	}
	if s.Train.Lanes == 0 {
		key = "train.batch"
	}
	if most := j.largestRoundRows(); most > usual {
		notes = append(notes, fmt.Sprintf("rounds have up to %d rows; the usual limit is %d. %s; %s limits their size", most, usual, largeRoundsCaveat, key))
	}
	return notes
}

// hasGrowingRounds reports whether a job trains by an optimizer whose rounds grow from one row by default.
func hasGrowingRounds(s *tidemill.Spec) bool {
	return task.Label.In(s) && s.Architecture.Kind != tidemill.Auto
}

// topicCutOfSnapshot returns a snapshot's offsets in its job's own topic.
func topicCutOfSnapshot(m *snapshot.Manifest) tidemill.Cut {
	return m.Cut.OfTopic(m.StreamTopic, m.StreamTopic, m.Origins)
}

// ageOfSnapshot returns the number of rows by which the rounds of a snapshot's job have grown.
func ageOfSnapshot(m *snapshot.Manifest) int64 {
	return max(0, topicCutOfSnapshot(m).Rows()-order.JobFirstRank(&tidemill.Assignment{Spec: m.Spec, Origins: m.Origins}))
}

// roundRowsOfSnapshotJob returns the size of the full rounds of a snapshot's job at the given age.
func roundRowsOfSnapshotJob(m *snapshot.Manifest, age int64) int64 {
	return order.FullRoundRows(&m.Spec, age, len(topicCutOfSnapshot(m)))
}
