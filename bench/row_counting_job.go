package bench

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/cli/oipclient"
)

// The counting job learns how often each id occurred. Its gradient must be constant. Labels are scaled by their standard
// deviation, so all labels are equal, and the prediction error comes from the model: a factorisation machine with Huber loss,
// whose label and two numeric features are the constant countsBig. The product of these features puts every prediction far to
// one side of the label, and a learning rate of countsStep is too small to change that. Each row then adds exactly ±countsStep
// to the weights of its ids and to the bias, with the same sign for all rows. float32 holds such counts exactly up to 2²⁴.
//
// No gate would publish the counting job's model, so clients query a second job on the same topic, servedJob.
const (
	countsJob     = "counts"
	servedJob     = "served"
	countsTopic   = "counts"
	countsKeys    = 500 // number of distinct values of the second feature
	countsBig     = 64
	countsStep    = 0x1p-39 // the smallest power of two that is a valid learning rate
	countsMaxRows = 1 << 23 // maximum number of rows that can be counted exactly
)

// countingJobSettings holds the training settings of the counting job.
type countingJobSettings struct {
	staleness int
	batch     int    // rows per batch; at most 40, because the gradient of 41 rows is rounded. Every partition gets a multiple of it.
	every     string // interval between snapshots
	keep      int    // number of snapshots to keep; 0 keeps all
	lanes     int    // batches per training round (train.lanes); 0 for train.order: off
}

// randomizeLanesAndOrder randomly chooses train.lanes and train.order. With most choices, a training round
// combines several gradient pushes.
func (c *countingJobSettings) randomizeLanesAndOrder(r *rand.Rand) {
	c.lanes = []int{0, 1, 2, 3, countsPartitions, 6}[r.IntN(6)]
}

// fullSizeRoundsYAML returns the YAML settings that give training rounds their full size from the first row on. They belong in the
// train section.
func (c countingJobSettings) fullSizeRoundsYAML() string {
	if c.lanes == 0 {
		return fmt.Sprintf("order: 'off', batch: %d, first_batch: %[1]d", c.batch)
	}
	return fmt.Sprintf("lanes: %d, batch: %d, round: %d, first_batch: %[3]d", c.lanes, c.batch, c.lanes*c.batch)
}

// yaml returns the counting job.
func (c countingJobSettings) yaml() string {
	return fmt.Sprintf(`model: %s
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

// likePredictionJobYAML returns a job that predicts the column "liked" from a row's key. The job has the default gate.
func (c countingJobSettings) likePredictionJobYAML() string {
	return fmt.Sprintf(`model: %s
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

// writeCountingJobCSV writes rows for the counting job to a CSV file. They have the ids 0 to rows−1, timestamps one second
// apart, and random keys.
func writeCountingJobCSV(name string, rows int, r *rand.Rand) (err error) {
	out, err := os.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	w := bufio.NewWriter(out)
	fmt.Fprintln(w, "id,key,big,big2,liked,ts")
	for i := range rows {
		key := r.IntN(countsKeys)
		ts := time.Date(2026, 1, 1, 0, 0, i, 0, time.UTC).Format(time.RFC3339)
		fmt.Fprintf(w, "%d,%d,%d,%[3]d,%d,%s\n", i, key, countsBig, likedLabel(key, r.IntN(10) == 0), ts)
	}
	return w.Flush()
}

// likedLabel returns the column liked: 1 for a key in the lower half, and 0 for the others, unless the row is an exception.
func likedLabel(key int, isException bool) int64 {
	if (key < countsKeys/2) != isException {
		return 1
	}
	return 0
}

// likePredictionJobRequests returns prediction requests for the job that likePredictionJobYAML defines, with row ids below the given limit. The
// predictions must be probabilities.
func likePredictionJobRequests(most int64) predictRequestSpec {
	columns := []string{"id", "key"}
	limits := []int64{most, countsKeys}
	return predictRequestSpec{
		model: servedJob, columns: columns,
		rows: func(r *rand.Rand) arrow.RecordBatch {
			return int64Batch(columns, 1+r.IntN(4), func(c int) int64 { return r.Int64N(limits[c]) })
		},
		check: func(a oipclient.PredictionResponse, rows int) string {
			if len(a.Predictions) != rows || slices.ContainsFunc(a.Predictions, func(p float32) bool { return !(p > 0 && p < 1) }) {
				return fmt.Sprintf("version %d predicts %v for %d rows; probabilities lie between 0 and 1", a.Version, a.Predictions, rows)
			}
			return ""
		},
	}
}
