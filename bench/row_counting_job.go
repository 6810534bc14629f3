package bench

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/net/oipclient"
)

// The counting job learns how often each id occurred. It is an ordinary linear model with a constant gradient. It uses
// Huber loss with delta 1 and a label above all predictions, so each row's gradient is −1/batch for each of its ids and
// for the bias. With a learning rate equal to the batch size, plain SGD then adds exactly 1 to each. float32 holds such
// counts exactly up to 2²⁴. The weight of a row's own id is therefore the number of times that the row was applied.
const (
	countsJob     = "counts"
	countsTopic   = "counts"
	countsKeys    = 500     // number of distinct values of the second feature
	countsLabel   = 1 << 26 // label of most rows; it exceeds every prediction, which is at most 3 × countsMaxRows
	countsFar     = 1 << 40 // much larger label, given to one row in sixteen
	countsMaxRows = 1 << 23 // maximum number of rows that can be counted exactly
)

// From edition 1 of the learning rules on, labels are scaled by their standard deviation, so the gradient of the linear
// counting job varies from batch to batch. It is constant only if all labels are equal, and then the prediction error
// must come from the model. With edition 3, the counting job is therefore a factorisation machine whose label and two
// numeric features are the constant countsBig. The product of these features puts every prediction far to one side of
// the label, and a learning rate of countsStep is too small to change that. Each row then adds exactly ±countsStep to
// the weights of its ids and to the bias, with the same sign for all rows.
//
// No gate would publish the counting job's model, so clients query a second job on the same topic, servedJob.
const (
	countsBig  = 64
	countsStep = 0x1p-39 // the smallest power of two that is a valid learning rate
	servedJob  = "served"
)

// countingJobSettings holds the training settings of the counting job.
type countingJobSettings struct {
	staleness int
	batch     int    // rows per batch; every partition gets a multiple of this number
	every     string // interval between snapshots
	keep      int    // number of snapshots to keep; 0 keeps all
	lanes     int    // batches per training round (train.lanes); 0 if train.order is off or the job has the rules of edition 0
	unordered bool   // true if train.order is off
}

// randomizeLanesAndOrder randomly chooses train.lanes and train.order for a job with the learning rules of edition 3. With most
// choices, a training round combines several gradient pushes.
func (c *countingJobSettings) randomizeLanesAndOrder(r *rand.Rand) {
	c.lanes = []int{0, 1, 2, 3, countsPartitions, 6}[r.IntN(6)]
	c.unordered = c.lanes == 0
}

// usesEdition0 reports whether the job uses the oldest learning rules, edition 0. Otherwise it uses edition 3.
func (c countingJobSettings) usesEdition0() bool { return c.lanes == 0 && !c.unordered }

// fullSizeRoundsYAML returns the YAML settings that give training rounds their full size from the first row on. They belong in the
// train section of a job with the learning rules of edition 3.
func (c countingJobSettings) fullSizeRoundsYAML() string {
	if c.unordered {
		return fmt.Sprintf("order: 'off', batch: %d, first_batch: %[1]d", c.batch)
	}
	return fmt.Sprintf("lanes: %d, batch: %d, round: %d, first_batch: %[3]d", c.lanes, c.batch, c.lanes*c.batch)
}

// yaml returns the counting job.
func (c countingJobSettings) yaml() string {
	if c.usesEdition0() {
		return c.edition0YAML(countsJob)
	}
	return fmt.Sprintf(`model: %s
rules: 3
stream: {topic: %s, from: earliest}
label: {column: big, type: regression}
features:
  - {name: row, column: id, hash: {}}
  - {name: key, column: key, hash: {}}
  - {name: a, column: big2, raw: true}
  - {name: b, column: big2, raw: true}
architecture: {kind: fm, dim: 1, init: uniform, init_scale: 1, loss: huber, huber_delta: 1}
optimizer: {sparse: {sgd: {lr: %g}}, dense: {sgd: {lr: %[3]g}}}
train: {%s, reduction: sum, staleness: %d, snapshot: {every: %s, keep: %d}}
gate: {mode: off}
`, countsJob, countsTopic, countsStep, c.fullSizeRoundsYAML(), c.staleness, c.every, cmp.Or(c.keep, 100_000))
}

// likePredictionJobYAML returns a job that predicts the column "liked" from a row's key. The job has the default gate and the
// learning rules of edition 3.
func (c countingJobSettings) likePredictionJobYAML() string {
	return fmt.Sprintf(`model: %s
rules: 3
stream: {topic: %s, from: earliest}
label: {column: liked, type: binary, positive: 1}
features:
  - {name: row, column: id, hash: {buckets: 4}}
  - {name: key, column: key, bucketize: {uniform: [0, %d, 11]}}
architecture: {kind: logistic}
train: {%s, staleness: %d, snapshot: {every: %s}}
gate: {margin: 0.01, alpha: 0.01, min_examples: 100}
`, servedJob, countsTopic, countsKeys, c.fullSizeRoundsYAML(), c.staleness, c.every)
}

// edition0YAML returns the YAML of the counting job with the oldest learning rules (edition 0), under the given name.
func (c countingJobSettings) edition0YAML(job string) string {
	return fmt.Sprintf(`model: %s
rules: 0
stream: {topic: %s, from: earliest}
label: {column: y, type: regression}
features:
  - {name: row, column: id, hash: {}}
  - {name: key, column: key, hash: {}}
architecture: {kind: linear, loss: huber, huber_delta: 1}
optimizer: {sparse: {sgd: {lr: %d}}, dense: {sgd: {lr: %d}}}
train: {batch: %d, linger: 1h, staleness: %d, snapshot: {every: %s, keep: %d}}
gate: {margin: 0.01, alpha: 0.01, min_examples: 100}
`, job, countsTopic, c.batch, c.batch, c.batch, c.staleness, c.every, cmp.Or(c.keep, 100_000))
}

// writeCountingJobCSV writes rows for the counting job to a CSV file. They have the ids 0 to rows−1, timestamps one second
// apart, and random keys. The column liked is 1 in 90 % of the rows with a key in the lower half, and in 10 % of the
// others.
func writeCountingJobCSV(name string, rows int, r *rand.Rand) (err error) {
	out, err := os.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	w := bufio.NewWriter(out)
	fmt.Fprintln(w, "id,key,y,big,big2,liked,ts")
	for i := range rows {
		label := int64(countsLabel)
		if r.IntN(16) == 0 {
			label = countsFar
		}
		key, liked := r.IntN(countsKeys), 0
		if (key < countsKeys/2) != (r.IntN(10) == 0) {
			liked = 1
		}
		ts := time.Date(2026, 1, 1, 0, 0, i, 0, time.UTC).Format(time.RFC3339)
		fmt.Fprintf(w, "%d,%d,%d,%d,%[4]d,%d,%s\n", i, key, label, countsBig, liked, ts)
	}
	return w.Flush()
}

// countingJobPredictRequests returns requests for rows whose ids are below the given limit. Every version of the counting job of
// edition 0 must predict whole numbers, no larger than three times the maximum number of rows.
func countingJobPredictRequests(most int64) predictRequestSpec {
	columns := []string{"id", "key"}
	limits := []int64{most, countsKeys}
	return predictRequestSpec{
		model: countsJob, columns: columns,
		rows: func(r *rand.Rand) arrow.RecordBatch {
			return int64Batch(columns, 1+r.IntN(4), func(c int) int64 { return r.Int64N(limits[c]) })
		},
		check: func(a oipclient.PredictionResponse, rows int) string {
			bad := len(a.Predictions) != rows
			for _, p := range a.Predictions {
				x := float64(p)
				bad = bad || x < 0 || x > 3*countsMaxRows || x != math.Trunc(x)
			}
			if bad {
				return fmt.Sprintf("version %d predicts %v for %d rows; counts are whole numbers", a.Version, a.Predictions, rows)
			}
			return ""
		},
	}
}

// likePredictionJobRequests returns prediction requests for the job that likePredictionJobYAML defines, with row ids below the given limit. The
// predictions must be probabilities.
func likePredictionJobRequests(most int64) predictRequestSpec {
	q := countingJobPredictRequests(most)
	q.model = servedJob
	q.check = func(a oipclient.PredictionResponse, rows int) string {
		if len(a.Predictions) != rows || slices.ContainsFunc(a.Predictions, func(p float32) bool { return !(p > 0 && p < 1) }) {
			return fmt.Sprintf("version %d predicts %v for %d rows; probabilities lie between 0 and 1", a.Version, a.Predictions, rows)
		}
		return ""
	}
	return q
}
