package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/rules/task"
)

// awkwardOrders returns functions that rearrange rows which are in time order. Every command must sort their results.
func awkwardOrders() map[string]func([]shopRow) {
	return map[string]func([]shopRow){
		"newest_first": slices.Reverse[[]shopRow],
		"by_shop":      func(rows []shopRow) { slices.SortStableFunc(rows, func(a, b shopRow) int { return a.shop - b.shop }) },
		"oldest_last":  func(rows []shopRow) { copy(rows, slices.Concat(rows[24:], rows[:24])) },
		"shuffled": func(rows []shopRow) {
			rand.New(rand.NewPCG(1, 2)).Shuffle(len(rows), reflect.Swapper(rows))
		},
	}
}

func sortedByTime(rows []shopRow) []shopRow {
	return slices.SortedStableFunc(slices.Values(rows), func(a, b shopRow) int { return a.time.Compare(b.time) })
}

// folderOf writes rows to two files in a new folder. Each file becomes a batch, and the first has a multiple of 16 rows. TensorFlow
// computes the rows after a batch's last full vector with scalar code, which rounds differently.
func folderOf(t *testing.T, rows []shopRow, format func([]shopRow) string) string {
	const vectorLen = 16
	dir := t.TempDir()
	split := len(rows) / 3 / vectorLen * vectorLen
	for i, part := range [][]shopRow{rows[:split], rows[split:]} {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".csv")), []byte(format(part)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// writtenFeatures returns the text of the table that tidemill features writes.
func (c *taskCell) writtenFeatures(job, input string) string {
	path := filepath.Join(c.TempDir(), "features.csv")
	c.cluster.mustRun(c.T, append([]string{"features", job, input, "--output", path}, c.joinFlags()...)...)
	return c.readFile(path)
}

// Several files whose rows are out of order give the results of one sorted file.
func checkAwkwardFiles(c *taskCell) {
	job, export := tempTextFile(c.T, "job.yaml", c.completeJob("--yaml", c.name)), c.export()
	for name, arrange := range awkwardOrders() {
		rows := c.rows(0, historyRows)
		arrange(rows)
		sorted := sortedByTime(rows)
		awkward, plain := folderOf(c.T, rows, shopCSV), tempTextFile(c.T, "sorted.csv", shopCSV(sorted))
		wantAlike := func(what string, result func(input string) any) {
			if !reflect.DeepEqual(result(awkward), result(plain)) {
				c.Errorf("%s: %s differs from that of the sorted file", name, what)
			}
		}
		wantAlike("the table of features", func(input string) any {
			return slices.Sorted(strings.Lines(c.writtenFeatures(job, input)))
		})
		wantAlike("the evaluation", func(input string) any {
			r := c.cluster.results(c.T, c.withLabel("evaluate", c.name, input)...)[0]
			return fmt.Sprintf("%v %.5g %.5g %.5g", r["rows"], r["auc"], r["log_loss"], r["rmse"])
		})
		if c.task.Has(task.Backtests) {
			wantAlike("the backtest", func(input string) any {
				return c.cluster.results(c.T, append([]string{"backtest", job, input, "--time", "ts"}, c.joinFlags()...)...)[0]["all"]
			})
		}
		for _, model := range []string{c.name, export} {
			flags := append(c.joinFlags(), "--replay")
			got, want := make([]rowAnswer, len(rows)), make([]rowAnswer, len(rows))
			for i, answer := range c.predict(model, awkward, flags...) {
				got[rows[i].id] = answer
			}
			for i, answer := range c.predict(model, plain, flags...) {
				want[sorted[i].id] = answer
			}
			c.wantSame(got, want)
		}
	}
}

const countingJob = `
model: counts
stream: {topic: counts}
label: {column: y}
time: {column: ts}
columns: [{name: seen, count: "*", by: [shop], within: 1h}]
features: [{column: seen, log1p: true}]
architecture: {kind: logistic}
gate: {mode: off}
`

// All commands put a folder with Unix times and ties into one order, and say so. The reference is a topic with the rows in that order.
func TestCommandsOrderFilesAlike(t *testing.T) {
	cluster := startTaskCluster(t, t.TempDir())
	c := &taskCell{T: t, taskModel: &taskModel{cluster: cluster}}
	inOrder := taskFixtures()[task.Classify].rows(0, 300)
	for i := range inOrder {
		inOrder[i].time = inOrder[i-i%6].time
	}
	format := func(rows []shopRow) string {
		text := "id,ts,shop,y\n"
		for _, r := range rows {
			text += fmt.Sprintf("%d,%d,s%d,%v\n", r.id, r.time.Unix(), r.shop, r.label)
		}
		return text
	}
	job, export := tempTextFile(t, "job.yaml", countingJob), filepath.Join(t.TempDir(), "counts.tidemill")
	cluster.mustRun(t, "produce", "counts", folderOf(t, inOrder, format))
	cluster.submit(t, "job.yaml", countingJob)
	cluster.awaitJob(t, "counts")
	cluster.mustRun(t, "export", "counts", export)

	orders := awkwardOrders()
	orders["few_late"] = func(rows []shopRow) { copy(rows[3:], slices.Concat(rows[9:60], rows[3:9])) }
	for name, arrange := range orders {
		rows := slices.Clone(inOrder)
		arrange(rows)
		read, note := sortedByTime(rows), "were sorted by"
		if name == "few_late" {
			read, note = rows, "were not sorted"
		}
		noted := func(args ...string) rowAnswer {
			result := cluster.results(t, args...)[0]
			if !strings.Contains(fmt.Sprint(result["notes"]), note) {
				t.Errorf("%s: %s has the notes %v", name, args[0], result["notes"])
			}
			return result
		}
		folder, table := folderOf(t, rows, format), filepath.Join(t.TempDir(), "table.csv")
		cluster.mustRun(t, "produce", name+"_read", tempTextFile(t, "read.csv", format(read)), "--partitions", "1")
		want := c.writtenFeatures(job, name+"_read")
		noted("features", job, folder, "--output", table)
		noted("learn", folder, "--label", "y", "--time", "ts", "--model", name, "--exit", "--no-job-file")
		lines := slices.Collect(strings.Lines(want))
		inFileOrder := lines[0]
		for _, r := range rows {
			inFileOrder += lines[1+slices.Index(read, r)]
		}
		if c.readFile(table) != inFileOrder || c.writtenFeatures(job, name) != want {
			t.Errorf("%s: features or learn reads the rows in another order", name)
		}
		if s := c.parseJob(cluster.mustRun(t, "job", name, "--yaml")); s.Time.Column != "ts" {
			t.Errorf("%s: the job of learn has the time column %q", name, s.Time.Column)
		}

		// The table has the counts, so requests with its rows need no order.
		answers, byID := cluster.results(t, "predict", export, "--file", tempTextFile(t, "want.csv", want)), map[int]float64{}
		for i, answer := range answers {
			byID[read[i].id] = answer.prediction()
		}
		for i, answer := range cluster.results(t, "predict", export, "--file", folder, "--replay") {
			if answer.prediction() != byID[rows[i].id] {
				t.Fatalf("%s: row %d is replayed as %v, want %v", name, i, answer, byID[rows[i].id])
			}
		}
		loss := meanRowLoss(taskFixtures()[task.Classify].loss, read, answers)
		c.wantNumber(name+": the loss of evaluate", noted("evaluate", export, folder)["log_loss"], loss)
		loss = meanRowLoss(taskFixtures()[task.Classify].loss, read[30:], answers[30:])
		c.wantNumber(name+": the loss of backtest", jsonMember(noted("backtest", export, folder), "all.contenders.0.ungated"), loss)
	}
}
