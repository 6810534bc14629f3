package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// A pinnedJob is a job whose result is recorded in bitsFile.
type pinnedJob struct {
	name  string
	topic *pinnedTopic
	keys  string // the keys of the job file that are specific to the job
	train string // further keys of the section train
}

// file returns the job file. No snapshot is taken by the clock, so the result does not depend on the machine's speed.
func (j pinnedJob) file() string {
	const form = "model: %s\nstream: {topic: %s}\ngate: {mode: \"off\"}\nshards: 4\ntrain: {until_end: true, snapshot: {every: 1000000 rows}, %s}\n%s\n"
	return fmt.Sprintf(form, j.name, j.topic.name, j.train, j.keys)
}

func pinnedJobs() []pinnedJob {
	const (
		binary     = "label: {column: fraud, type: binary}\n"
		regression = "label: {column: minutes, type: regression}\n"
		multiclass = "label: {column: team, type: multiclass, classes: [t0, t1, t2]}\n"
		timed      = "time: {column: ts}\n"
		features   = `features:
  - {column: user, hash: {}}
  - {column: item, hash: {}}
  - {column: shop, vocabulary: {learn_rows: 64}}
  - {column: note, multi_hot: {}}
  - {column: amount, log1p: true, standardize: {}}
  - {column: age, bucketize: {quantiles: 6, learn_rows: 128}}
  - {cross: [shop, age]}
`
		auto = `features: [{column: user}, {column: shop}, {column: amount}, {column: age}, {column: ts, part: weekday}]
architecture: {kind: auto}
`
		windows = `columns:
  - {name: seen, count: "*", by: [user], within: 1d}
  - {name: spent, sum: amount, by: [user], within: 7d}
  - {name: usual, mean: amount, by: [shop], within: 12h}
features: [{column: shop}, {column: seen}, {column: spent}, {column: usual}]
architecture: {kind: logistic}
`
		moreWindows = `columns:
  - {name: least, min: amount, by: [shop], within: 1d}
  - {name: most, max: amount, by: [shop], within: 1d}
  - {name: shops, distinct: shop, by: [user], within: 7d}
  - {name: before, lag: amount, by: [user], within: 7d}
  - {name: pause, since: "*", by: [user], within: 7d}
features: [{column: least}, {column: most}, {column: shops}, {column: before}, {column: pause}]
architecture: {kind: logistic}
`
		history = `columns: [{name: history, recent: item, n: 5, by: [user], within: 30d}]
features: [{column: item, hash: {}}, {column: history, multi_hot: {attend: item}, ids: item}]
architecture: {kind: deepfm, hidden: [8]}
`
		earlierLabels = `label: {column: fraud, type: binary, delay: 6h}
columns: [{name: rate, mean: fraud, by: [shop], within: 3d}]
features: [{column: shop}, {column: amount}, {column: rate}]
architecture: {kind: auto}
`
		series       = "label: {column: sold, type: regression, delay: 7d}\ntime: {column: day}\nseries: {by: [shop], step: 1d}"
		smallBatches = "batch: 32"
		equalBatches = "batch: 32, first_batch: 32"
	)
	few := &pinnedTopic{name: "few", csv: func() string { return pinnedPayments(600) }}
	many := &pinnedTopic{name: "many", csv: func() string { return pinnedPayments(1500) }}
	keyed := &pinnedTopic{name: "keyed", csv: many.csv, flags: []string{"--partitions", "2", "--key", "user"}}
	sales := &pinnedTopic{name: "sales", csv: pinnedSales}
	return []pinnedJob{
		// The default optimizers.
		{"logistic", few, binary + features + "architecture: {kind: logistic}", smallBatches},
		{"deepfm", few, binary + features + "architecture: {kind: deepfm, dropout: 0.1}", smallBatches},
		{"linear", few, regression + features + "architecture: {kind: linear}", smallBatches},

		// The other optimizers, each with another architecture.
		{"softmax", few, multiclass + features + "architecture: {kind: softmax}\noptimizer: {sparse: {ftrl: {l1: 0.01, l2: 0.1}}, dense: sgd}", smallBatches},
		{"fm", keyed, binary + features + "architecture: {kind: fm}\noptimizer: {sparse: rmsprop, dense: momentum}", smallBatches},
		{"dcn", few, binary + features + "architecture: {kind: dcn, hidden: [8], rank: 4, layer_norm: true}\noptimizer: {sparse: adam, dense: adam, clip_norm: 1}", smallBatches},

		{"auto", many, binary + auto, ""},
		{"auto-regression", many, regression + auto, equalBatches},
		{"auto-classes", few, multiclass + auto, equalBatches},
		{"inferred", few, binary + "ignore: [minutes, team]", equalBatches},

		{"windows", few, binary + timed + windows, equalBatches},
		{"more-windows", few, binary + timed + moreWindows, equalBatches},
		{"earlier-labels", few, timed + earlierLabels, equalBatches},
		{"history", few, binary + timed + history, equalBatches},
		{"lanes", keyed, binary + timed + features + "architecture: {kind: dlrm, dim: 2, bottom: [4], hidden: [4]}", "batch: 1, lanes: 2"}, // both lanes train from row 1,024 on
		{"windows-in-lanes", keyed, binary + timed + windows, "batch: 16, first_batch: 32, lanes: 2"},

		{"forecast", sales, series, ""},
		{"anomalies", many, timed + "anomalies: {by: [user], alerts: 1 in 100}", equalBatches},
		{"recommend", many, timed + "recommend: {column: item, by: [user]}", equalBatches},
	}
}

func TestEachTaskHasAPinnedJob(t *testing.T) {
	pinned := map[*task.Task]bool{}
	for _, j := range pinnedJobs() {
		doc, err := spec.Parse([]byte(j.file()), j.name)
		if err != nil {
			t.Fatal(err)
		}
		pinned[task.Of(doc.Spec)] = true
	}
	for _, row := range task.BuiltIn() {
		if !pinned[row] {
			t.Errorf("pinnedJobs has no job with the task %s", row.Name)
		}
	}
}

// A pinnedTopic holds the rows of pinned jobs. They are computed with integers, so that every processor gets the same.
type pinnedTopic struct {
	name  string
	csv   func() string
	flags []string // further flags of produce
}

// pinnedPayments returns payments with three labels: fraud, minutes and team. The labels depend on combinations of
// columns, which only trees and networks can learn. Some rows are late, share a time, or lack a value, and one user has a
// burst.
func pinnedPayments(rows int) string {
	r := rand.New(rand.NewPCG(1, 2))
	words := []string{"gift", "card", "fuel", "café", "urgent", "rent", "refund"}
	var out strings.Builder
	out.WriteString("ts,user,item,shop,amount,age,note,fraud,minutes,team\n")
	now := time.Date(2025, 1, 20, 0, 0, 0, 0, time.UTC)
	for i := range rows {
		user := r.IntN(1 + r.IntN(60))
		pause := time.Duration(r.IntN(7)) * 11 * time.Minute
		if i >= 1200 && i < 1240 {
			user = 7
			pause = time.Second
		}
		now = now.Add(pause)
		at := now
		if i%53 == 52 {
			at = at.Add(-90 * time.Minute)
		}
		item := (3*user + r.IntN(1+r.IntN(30))) % 80
		shop := r.IntN(1 + r.IntN(14))
		quarters := 4 + r.IntN(1+r.IntN(1600))
		years := 18 + r.IntN(60)
		age := fmt.Sprint(years)
		if i%17 == 16 {
			age = ""
		}
		note := words[r.IntN(len(words))] + " " + words[r.IntN(len(words))] + " " + words[r.IntN(len(words))]
		risk := shop % 3
		if (quarters > 300) != (years > 45) {
			risk += 6
		}
		fraud := min(1, (risk+r.IntN(9))/8)
		minutes := 20 + 3*risk + quarters/100 + r.IntN(3+shop)
		team := (risk/3 + r.IntN(5)/4) % 3
		fmt.Fprintf(&out, "%s,u%d,i%d,s%d,%d.%02d,%s,%s,%d,%d,t%d\n",
			at.Format(time.RFC3339), user, item, shop, quarters/4, quarters%4*25, age, note, fraud, minutes, team)
	}
	return out.String()
}

// pinnedSales returns the daily sales of four shops of different sizes. One shop is closed for three weeks.
func pinnedSales() string {
	r := rand.New(rand.NewPCG(3, 4))
	var out strings.Builder
	out.WriteString("day,shop,promo,sold\n")
	for day := range 160 {
		date := time.Date(2025, 1, 1+day, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
		for shop := range 4 {
			if shop == 2 && day/21 == 4 {
				continue
			}
			promo := r.IntN(5) / 4
			sold := (1 + 3*shop) * (20 + day/16 + 2*(day%7) + 9*promo + r.IntN(6))
			fmt.Fprintf(&out, "%s,s%d,%d,%d\n", date, shop, promo, sold)
		}
	}
	return out.String()
}
