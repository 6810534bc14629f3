package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/rules/task"
)

const (
	shopCount   = 4
	historyRows = 160 * shopCount
)

// A shopRow is a row of a fixture. All tasks have the same columns.
type shopRow struct {
	id    int
	time  time.Time
	shop  int
	price float64
	label float64 // NaN if the row has none
}

// A taskFixture has the rows and the job with which one task is tested.
type taskFixture struct {
	keys       string   // the keys of the job file that state the task
	ignore     string   // the columns that the job leaves out
	learnFlags []string // the same job, as flags of learn
	// fill sets the label of a row, and changes its time and price if the task needs that. noise is standard normal.
	fill func(r *shopRow, noise float64)
	// makeOdd changes the last request, so that the task's outputs differ from those of the others. It may be nil.
	makeOdd func(r *shopRow)
	// isRight reports whether a trained model may give this answer for a request.
	isRight func(r shopRow, odd bool, a rowAnswer) bool
	// link maps a prediction to the scale on which its contributions add up.
	link func(prediction float64) float64
	// loss is the loss of one prediction. It is nil for a task without a gate.
	loss func(prediction, label float64) float64
	// metrics returns the members that the result of evaluate must have for these answers, by their paths.
	metrics func(rows []shopRow, served []rowAnswer) map[string]float64
	// objective is that of a LightGBM model of the label, and inverseLink maps its leaves to predictions.
	objective   string
	inverseLink func(leaf float64) float64
}

func taskFixtures() map[*task.Task]*taskFixture {
	identity := func(x float64) float64 { return x }
	return map[*task.Task]*taskFixture{
		task.Classify: {
			keys: "label: {column: y}", ignore: "id,ts", learnFlags: []string{"--label", "y", "--delay", "0"},
			fill: func(r *shopRow, noise float64) {
				r.label = 0
				if r.price+3*float64(r.shop)+noise > 9.5 {
					r.label = 1
				}
			},
			isRight: func(r shopRow, _ bool, a rowAnswer) bool { return math.Abs(a.prediction()-r.label) < 0.5 },
			link:    func(p float64) float64 { return math.Log(p / (1 - p)) },
			loss:    rowLogLoss,
			metrics: func(rows []shopRow, served []rowAnswer) map[string]float64 {
				return map[string]float64{"log_loss": meanRowLoss(rowLogLoss, rows, served)}
			},
			objective: "binary sigmoid:1", inverseLink: func(x float64) float64 { return 1 / (1 + math.Exp(-x)) },
		},
		task.Regress: {
			keys: "label: {column: y}", ignore: "id,ts", learnFlags: []string{"--label", "y", "--delay", "0"},
			fill:    func(r *shopRow, noise float64) { r.label = 3*r.price + 8*float64(r.shop) + noise },
			isRight: func(r shopRow, _ bool, a rowAnswer) bool { return a.isNear(r.label, 3) },
			link:    identity, loss: rowSquaredError, metrics: regressionMetrics, objective: "regression", inverseLink: identity,
		},
		task.Forecast: {
			keys: "label: {column: y, delay: 7d}", ignore: "id", learnFlags: []string{"--label", "y", "--delay", "7d"},
			fill: func(r *shopRow, noise float64) {
				day := r.id / shopCount
				r.time = firstRowTime().AddDate(0, 0, day)
				r.label = 50 + 20*float64(r.shop) + 5*float64(day%7) - 2*r.price + noise
			},
			makeOdd: func(r *shopRow) { r.time = r.time.AddDate(0, 0, 14) },
			isRight: func(r shopRow, odd bool, a rowAnswer) bool { return a["stale"] == odd && (odd || a.isNear(r.label, 8)) },
			link:    identity, loss: rowSquaredError, metrics: regressionMetrics, objective: "regression", inverseLink: identity,
		},
		task.Anomalies: {
			keys: "anomalies: {by: [shop], alerts: 1 in 100}", ignore: "id,y",
			learnFlags: []string{"--anomalies", "--by", "shop", "--alerts", "1 in 100"},
			fill:       func(r *shopRow, _ float64) { r.label = 0 },
			makeOdd: func(r *shopRow) {
				r.price = 9000
				r.label = 1
			},
			isRight: func(_ shopRow, odd bool, a rowAnswer) bool {
				return a[task.AlertOutput] == odd && (!odd || jsonMember(a[task.WhyOutput], "0.column") == "price")
			},
			link: identity,
			metrics: func([]shopRow, []rowAnswer) map[string]float64 {
				return map[string]float64{"budgets.0.budget": 100, "budgets.0.alerts": 1, "auc": 1} // isRight has found the one alert
			},
			objective: "regression", inverseLink: identity,
		},
		// The item is in the column y. Each shop mostly repeats its own.
		task.Recommend: {
			keys: "recommend: {column: y, by: [shop]}", ignore: "id,price", learnFlags: []string{"--recommend", "y", "--by", "shop"},
			fill: func(r *shopRow, noise float64) {
				r.label = float64(1 + r.shop)
				if noise > 1.8 {
					r.label = 100 + 4*r.price
				}
			},
			isRight: func(r shopRow, _ bool, a rowAnswer) bool {
				return jsonMember(a, "items.0") == r.label && jsonMember(a, "why.0") == "seen before" && a.prediction() > 0.5
			},
			loss: rowItemLoss,
			metrics: func(rows []shopRow, served []rowAnswer) map[string]float64 {
				// The metrics begin with the hit rate and the NDCG. isRight has found each item in the first place.
				return map[string]float64{"log_loss": meanRowLoss(rowItemLoss, rows, served), "metrics.values.0.value": 1, "metrics.values.1.value": 1}
			},
			objective: "regression", inverseLink: identity,
		},
	}
}

func firstRowTime() time.Time { return time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC) }

// rows returns the rows with ids from first up to, but not including, end. A row depends only on its id.
func (f *taskFixture) rows(first, end int) []shopRow {
	var rows []shopRow
	for id := first; id < end; id++ {
		random := rand.New(rand.NewPCG(95, uint64(id)))
		seconds := time.Duration(47*id+random.IntN(40)) * time.Second
		r := shopRow{id: id, time: firstRowTime().Add(seconds), shop: id % shopCount, price: float64(1+random.IntN(39)) / 4}
		f.fill(&r, random.NormFloat64())
		r.label = math.Round(r.label*100) / 100
		rows = append(rows, r)
	}
	return rows
}

// requests returns the rows that follow the history, one for each shop. The last one is odd.
func (f *taskFixture) requests() []shopRow {
	rows := f.rows(historyRows, historyRows+shopCount)
	for i, price := range []float64{2.5, 3.25, 7.5, 6} {
		rows[i].price = price
		f.fill(&rows[i], 0)
	}
	if f.makeOdd != nil {
		f.makeOdd(&rows[shopCount-1])
	}
	return rows
}

// job returns a job file that leaves the features to inference.
func (f *taskFixture) job(model, topic string) string {
	return fmt.Sprintf("model: %s\nstream: {topic: %s}\nignore: [%s]\n%s\n", model, topic, f.ignore, f.keys)
}

// inputs returns the values of a request for the row.
func (r shopRow) inputs() map[string]string {
	return map[string]string{"ts": r.time.Format(time.RFC3339), "shop": fmt.Sprint("s", r.shop), "price": fmt.Sprintf("%.2f", r.price)}
}

func shopCSV(rows []shopRow) string {
	var b strings.Builder
	b.WriteString("id,ts,shop,price,y\n")
	for _, r := range rows {
		label := ""
		if !math.IsNaN(r.label) {
			label = fmt.Sprint(r.label)
		}
		in := r.inputs()
		fmt.Fprintf(&b, "%d,%s,%s,%s,%s\n", r.id, in["ts"], in["shop"], in["price"], label)
	}
	return b.String()
}

func rowLogLoss(p, label float64) float64 { return -math.Log(1 - math.Abs(p-label)) }

// rowItemLoss is the loss of a prediction that is the probability of the row's item.
func rowItemLoss(p, _ float64) float64 { return -math.Log(p) }

func rowSquaredError(p, label float64) float64 { return (p - label) * (p - label) }

func meanRowLoss(loss func(prediction, label float64) float64, rows []shopRow, served []rowAnswer) float64 {
	sum := 0.0
	for i, r := range rows {
		sum += loss(served[i].prediction(), r.label)
	}
	return sum / float64(len(rows))
}

func regressionMetrics(rows []shopRow, served []rowAnswer) map[string]float64 {
	width := 0.0
	for _, a := range served {
		width += jsonNumber(a[highQuantile]) - jsonNumber(a[lowQuantile])
	}
	return map[string]float64{
		"rmse":                        math.Sqrt(meanRowLoss(rowSquaredError, rows, served)),
		"quantiles.intervals.0.width": width / float64(len(served)),
	}
}
