package bench

import (
	"context"
	"encoding/csv"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	pastof "github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// sharedJob is the companion whose eight lanes share the pages of windows, of a history and of dedup. Its windows are
// longer than the run's rows span, so that they end with the totals of each key.
const (
	sharedJob  = "shared"
	sharedYAML = `model: ` + sharedJob + `
stream: {topic: ` + countsTopic + `, from: earliest}
label: {column: liked, type: binary, positive: 1}
time: {column: ts}
dedup: {column: id, within: 1h}
columns:
  - {name: often, count: "*", by: [key], within: 140d}
  - {name: total, sum: id, by: [key], within: 140d}
  - {name: before, recent: liked, n: 4, by: [key], within: 1d}
features: [{column: often}, {column: total}, {column: before, multi_hot: {}}]
architecture: {kind: logistic}
train: {lanes: 8, round: 128, first_batch: 128, snapshot: {every: 2s}}
gate: {mode: off}
`
)

// verifyWindowCountsAndSums compares the pages in the last snapshot of sharedJob with the count and the sum of each key's rows.
func (c *chaosRun) verifyWindowCountsAndSums(ctx context.Context, bucket *blob.Bucket) error {
	often, total, err := rowCountAndIDSumByKey(c.file)
	if err != nil {
		return err
	}
	chain, err := snapshot.ManifestChain(bucket, sharedJob)
	if err != nil {
		return err
	}
	_, m, err := snapshot.LatestRecordNumber(ctx, chain)
	if err != nil {
		return err
	}
	if m == nil || m.Examples != int64(c.rows) {
		return fmt.Errorf("no snapshot has all rows: %w", tidemill.ErrCorrupt)
	}
	if !slices.ContainsFunc(m.Lanes[1:], func(rows int64) bool { return rows > 0 }) {
		return fmt.Errorf("only one lane has trained rows: %w", tidemill.ErrCorrupt)
	}
	schema, err := model.DecodeSchema(m.Schema)
	if err != nil {
		return err
	}
	plan, err := windowed.Compile(&m.Spec, schema, nil)
	if err != nil {
		return err
	}
	past, err := pastof.ReadWindowsFromSnapshot(ctx, bucket, sharedJob, plan, true, nil)
	if past == nil || err != nil {
		return fmt.Errorf("the pages cannot be read: %w: %w", tidemill.ErrCorrupt, err)
	}
	key := int64(-1)
	requests := int64Batch([]string{"key", "id"}, countsKeys, func(column int) int64 {
		if column > 0 {
			return 0
		}
		key++
		return key
	})
	defer requests.Release()
	got, err := plan.Look(new(windowed.Looker), past.Pages, requests, time.Date(2026, 1, 1, 0, 0, c.rows, 0, time.UTC).UnixMilli())
	if err != nil {
		return err
	}
	defer got.Release()
	value := func(column string, key int) string {
		return got.Column(got.Schema().FieldIndices(column)[0]).ValueStr(key)
	}
	for key := range countsKeys {
		// a request counts itself
		if value("often", key) != fmt.Sprint(often[key]+1) || value("total", key) != fmt.Sprint(total[key]) {
			return fmt.Errorf("a request for key %d gets the count %s and the sum %s, but %d rows with the sum %d precede it: %w",
				key, value("often", key), value("total", key), often[key], total[key], tidemill.ErrCorrupt)
		}
	}
	return nil
}

// rowCountAndIDSumByKey returns the number of rows and the sum of the ids for each key, from a file that writeCountingJobCSV has written.
func rowCountAndIDSumByKey(file string) (often, total [countsKeys]int64, err error) {
	in, err := os.Open(file)
	if err != nil {
		return often, total, err
	}
	defer in.Close()
	records, err := csv.NewReader(in).ReadAll()
	if err != nil {
		return often, total, err
	}
	for id, record := range records[1:] {
		key, err := strconv.Atoi(record[1])
		if err != nil {
			return often, total, err
		}
		often[key]++
		total[key] += int64(id)
	}
	return often, total, nil
}
