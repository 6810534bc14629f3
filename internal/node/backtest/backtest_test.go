package backtest

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// event is a row of the test streams, which have one row a minute.
type event struct {
	id, card int
	x, y     float64
}

var begin = time.Date(2026, 5, 4, 0, 0, 0, 0, time.UTC)

func minute(n int) string { return begin.Add(time.Duration(n) * time.Minute).Format(time.RFC3339) }

// events returns a stream whose binary label follows x.
func events(n int) []event {
	r, out := rand.New(rand.NewPCG(5, 6)), make([]event, n)
	for i := range out {
		if out[i] = (event{id: i, card: r.IntN(50), x: r.NormFloat64()}); r.Float64() < 1/(1+math.Exp(-3*out[i].x)) {
			out[i].y = 1
		}
	}
	return out
}

// bursts returns a stream in which each card has 10 consecutive rows with the same random label, and then never appears
// again.
func bursts(n int) []event {
	out := events(n)
	for i := range out {
		out[i].card, out[i].y = i/10, float64(tidemill.Mix(uint64(i/10))&1)
	}
	return out
}

func writeFile(t *testing.T, text string) string {
	name := filepath.Join(t.TempDir(), "rows.csv")
	check(t, os.WriteFile(name, []byte(text), 0o644))
	return name
}

func csvOf(t *testing.T, rows []event) string {
	var b strings.Builder
	b.WriteString("ts,id,card,x,y\n")
	for _, e := range rows {
		fmt.Fprintf(&b, "%s,%d,c%d,%.4f,%g\n", minute(e.id), e.id, e.card, e.x, e.y)
	}
	return writeFile(t, b.String())
}

func fileOf(t *testing.T, name string) rowset.Set {
	table, err := tableload.Read(t.Context(), tableload.Config{Files: []string{name}})
	check(t, err)
	t.Cleanup(table.Close)
	return table.Set()
}

const (
	head     = "model: m\nstream: {topic: t}\ntime: {column: ts}\n"
	features = "features: [{column: x}, {column: card}]\n"
	logistic = head + "label: {column: y}\n" + features + "architecture: {kind: logistic}\n"
	auto     = head + "label: {column: y}\n" + features + "architecture: {kind: auto}\n"
)

// config returns the Config for a backtest of jobs that starts at position from. delay may be "".
func config(t *testing.T, rows rowset.Set, from, delay string, jobs ...string) (cfg Config) {
	t.Helper()
	var err error
	cfg.Rows = rows
	if from != "" {
		cfg.From, err = ParseRowOrTimePosition(from)
		check(t, err)
	}
	if delay != "" {
		d, err := spec.ParseLabelDelay(delay)
		check(t, err)
		cfg.Delay = &d
	}
	for i, text := range jobs {
		c, err := ContenderFromJob(fmt.Sprint("job", i), "job", []byte(text))
		check(t, err)
		cfg.Contenders = append(cfg.Contenders, c)
	}
	return cfg
}

func run(t *testing.T, cfg Config) *Result {
	t.Helper()
	r, err := Run(t.Context(), cfg)
	check(t, err)
	return r
}

// A label affects no prediction before it arrives, and affects predictions soon after it arrives.
func TestLabelsCountOnceTheyArrive(t *testing.T) {
	rows := events(3000)
	changed := slices.Clone(rows)
	for i := 2000; i < 2100; i++ {
		changed[i].y = 1 - changed[i].y
	}
	held := strings.Replace(auto, "{column: y}", "{column: y, delay: 200 rows}", 1)
	for _, delay := range testrun.SlowSize(t, []string{"201m"}, []string{"200 rows", "201m"}) {
		var results []*Result
		for _, rows := range [][]event{rows, changed} {
			cfg := config(t, fileOf(t, csvOf(t, rows)), "1500 rows", delay, logistic, auto, held)
			cfg.Period.Rows = 1
			results = append(results, run(t, cfg))
		}
		differ := func(first, next int, of func(MeanLosses) float64) bool {
			return !slices.EqualFunc(results[0].Periods[first-1500:next-1500], results[1].Periods[first-1500:next-1500], func(a, b MeanLosses) bool { return of(a) == of(b) })
		}
		for k, of := range []func(MeanLosses) float64{
			func(s MeanLosses) float64 { return s.Constant }, func(s MeanLosses) float64 { return s.LastLabel },
			func(s MeanLosses) float64 { return s.Contenders[0].Loss }, func(s MeanLosses) float64 { return s.Contenders[1].Loss }, func(s MeanLosses) float64 { return s.Contenders[2].Loss },
		} {
			if differ(1500, 2000, of) || differ(2100, 2201, of) {
				t.Errorf("delay %s: predictor %d used a label before it arrived", delay, k)
			}
			if next := 2202 + min(1, k/2)*32; !differ(2201, next, of) {
				t.Errorf("delay %s: predictor %d has not used the first changed label by row %d", delay, k, next)
			}
		}
	}
}

// A label delay exposes a model that is only good because it has seen the newest labels. If the job sets label.delay,
// the gate detects this too.
func TestDelayExposesALeak(t *testing.T) {
	rows := fileOf(t, csvOf(t, bursts(6000)))
	sgd := logistic + "optimizer: {sparse: {sgd: {lr: 2}}, dense: {sgd: {lr: 1}}}\ntrain: {batch: 1}\n"
	at0 := run(t, config(t, rows, "30%", "0", sgd)).All
	if c := at0.Contenders[0]; c.Loss > 0.8*at0.Constant || c.Differences[constantAt].Verdict() != "better" || at0.LastLabel > 0.4*at0.Constant {
		t.Errorf("without a delay: %+v", at0)
	}
	late := run(t, config(t, rows, "30%", "1h", sgd, strings.Replace(sgd, "{column: y}", "{column: y, delay: 1h}", 1))).All
	if c := late.Contenders[0]; c.Differences[constantAt].Verdict() != "worse" || c.ConstantShare > 0.1 {
		t.Errorf("a job without label.delay should fool its gate: %+v", c)
	}
	if c := late.Contenders[1]; c.ConstantShare < 0.8 || c.Loss > 0.8*c.Ungated || c.Differences[len(c.Differences)-1].Verdict() != "better" {
		t.Errorf("a job with label.delay should be withdrawn: %+v beside %v", c, late.Constant)
	}
}

// When the stream changes, the gate limits the loss, and the result lists its decisions.
func TestGateWithdrawsAndReturns(t *testing.T) {
	rows := events(9000)
	for i := 4000; i < len(rows); i++ {
		rows[i].y = 1 - rows[i].y
	}
	job := logistic + "optimizer: {sparse: {sgd: {lr: 0.01}}, dense: {sgd: {lr: 0.05}}}\n"
	r := run(t, config(t, fileOf(t, csvOf(t, rows)), "3000 rows", "", job, job+"gate: {mode: \"off\"}\n"))
	gated, off, decisions := r.All.Contenders[0], r.All.Contenders[1], r.Replays[0].Takeovers
	if gated.Loss >= gated.Ungated || off.Loss != off.Ungated || off.ConstantShare != 0 || math.Abs(off.Loss/gated.Ungated-1) > 0.01 {
		t.Errorf("with the gate %+v, without %+v", gated, off)
	}
	if len(decisions) < 2 || decisions[0].Serves != ServesConstant || decisions[0].Row < 4000 || decisions[0].Row > 4200 || decisions[len(decisions)-1].Serves != ServesNewest {
		t.Errorf("decisions: %+v", decisions)
	}
}

// The rows are replayed in event time, wherever they come from and in whatever order they were written.
func TestOrderAndPartitionsDoNotMatter(t *testing.T) {
	rows := events(5000)
	job := head + "label: {column: y}\nwhere: x > -1.5\ncolumns: [{name: n, count: \"*\", by: [card], within: 2h}]\nfeatures: [{column: x}, {column: n}]\narchitecture: {kind: auto}\n"
	sorted := csvOf(t, rows)
	want := run(t, config(t, fileOf(t, sorted), minute(2000), "3h", job))
	if passed := int64(len(slices.DeleteFunc(slices.Clone(rows[2000:]), func(e event) bool { return e.x <= -1.5 }))); want.All.Rows != passed ||
		want.Replays[0].Skipped[tidemill.Excluded] != 3000-passed || want.Backlog != 2000-179 {
		t.Errorf("%d rows of %d after a backlog of %d, and %v skipped", want.All.Rows, passed, want.Backlog, want.Replays[0].Skipped)
	}
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
	stream := mem.New(mem.Config{})
	defer stream.Close()
	_, err := produce.Run(t.Context(), stream, produce.Config{Topic: "t", Files: []string{sorted}, Partitions: 16, KeyColumn: "card"})
	check(t, err)
	topic, err := stream.Open(t.Context(), "t")
	check(t, err)
	partitions, appended, err := TopicSource(t.Context(), topic, tidemill.Spec{})
	check(t, err)
	for at, want := range map[time.Duration]int{-time.Hour: 0, time.Hour: len(rows)} {
		if n, err := appended(t.Context(), time.Now().Add(at)); err != nil || n != int64(want) {
			t.Errorf("%d rows were appended before %v from now, want %d: %v", n, at, want, err)
		}
	}
	for name, source := range map[string]rowset.Set{"shuffled": fileOf(t, csvOf(t, rows)), "16 partitions": partitions} {
		if got := run(t, config(t, source, minute(2000), "3h", job)); !reflect.DeepEqual(got.Periods, want.Periods) {
			t.Errorf("%s: %+v, want %+v", name, got.All, want.All)
		}
	}
}

// A job reads the late rows of a topic where they are, so they get the same windows as those of a file.
func TestLateRowsOfATopicStayInPlace(t *testing.T) {
	rows := events(1500)
	job := head + "label: {column: y}\ncolumns: [{name: n, count: \"*\", by: [card], within: 2h}]\nfeatures: [{column: x}, {column: n}]\narchitecture: {kind: logistic}\ngate: {mode: off}\n"
	inOrder := run(t, config(t, fileOf(t, csvOf(t, rows)), "500 rows", "", job))
	for i := 100; i < len(rows); i += 50 {
		late := rows[i-40]
		copy(rows[i-40:], rows[i-39:i+1])
		rows[i] = late
	}
	path, stream := csvOf(t, rows), mem.New(mem.Config{})
	defer stream.Close()
	_, err := produce.Run(t.Context(), stream, produce.Config{Topic: "t", Files: []string{path}, Partitions: 1})
	check(t, err)
	topic, err := stream.Open(t.Context(), "t")
	check(t, err)
	cfg := config(t, fileOf(t, path), "500 rows", "", job)
	want := run(t, cfg).All.Contenders[0].Loss
	cfg.Rows, cfg.Appended, err = TopicSource(t.Context(), topic, cfg.Contenders[0].MergeOrder())
	check(t, err)
	if got := run(t, cfg).All.Contenders[0].Loss; got != want || got == inOrder.All.Contenders[0].Loss {
		t.Errorf("the topic gives the loss %v, its file %v, and the sorted file %v", got, want, inOrder.All.Contenders[0].Loss)
	}
}

// Labels that are joined from another topic give the same result as labels in a column that are delayed by the join
// interval.
func TestLabelJoin(t *testing.T) {
	rows, labels := events(4000), "at,event,kind\n"
	for _, e := range rows {
		if e.y == 1 && e.id < 3900 {
			labels += fmt.Sprintf("%s,%d,fraud\n", minute(e.id+e.id%100), e.id)
		} else if e.id%7 == 0 && e.id < 3800 { // this label arrives after the join interval
			labels += fmt.Sprintf("%s,%d,fraud\n", minute(e.id+121), e.id)
		} else if e.id%5 == 0 && e.id < 3800 { // this label fails the join's condition
			labels += fmt.Sprintf("%s,%d,reversed\n", minute(e.id+1), e.id)
		}
	}
	const statement = `CREATE MODEL m WITH (architecture.kind = 'auto') AS SELECT x, card,
		EXISTS (SELECT 1 FROM l WHERE l.event = t.id AND l.kind = 'fraud' AND l.at BETWEEN t.ts AND t.ts + INTERVAL '2' HOUR) AS label FROM t`
	source := fileOf(t, csvOf(t, rows))
	cfg := config(t, source, "1000 rows", "", statement)
	cfg.Labels = fileOf(t, writeFile(t, labels))
	got := run(t, cfg)
	cfg = config(t, source, "25%", "", strings.Replace(auto, "{column: y}", "{column: y, delay: 2h}", 1))
	cfg.Until, _ = ParseRowOrTimePosition("3880 rows") // labels may still arrive for the rows of the last two hours
	if want := run(t, cfg); got.Delay != "2h" || got.All.Rows != 2880 || got.All.Constant != want.All.Constant || got.All.Contenders[0].Loss != want.All.Contenders[0].Loss {
		t.Errorf("delay %s: %+v, want %+v", got.Delay, got.All, want.All)
	}

	// Rows and labels without a time are left out, as by a pipe.
	text, err := os.ReadFile(csvOf(t, rows))
	check(t, err)
	header, timed, _ := strings.Cut(string(text), "\n")
	untimed := strings.Repeat(",7,c1,0.5,1\n", chunkRows+10)
	cfg = config(t, fileOf(t, writeFile(t, header+"\n"+untimed+timed+untimed)), "1000 rows", "", statement)
	cfg.Labels = fileOf(t, writeFile(t, labels+",9998,fraud\n,9999,fraud\n"))
	with := run(t, cfg)
	notes := strings.Join(with.Notes, "\n")
	if with.All.Rows != got.All.Rows || with.All.Contenders[0].Loss != got.All.Contenders[0].Loss {
		t.Errorf("with rows that have no time: %+v, want %+v", with.All, got.All)
	}
	if !strings.Contains(notes, "left out: 4116 rows without a time") || !strings.Contains(notes, "odd labels: 2 have no time") {
		t.Errorf("the notes lack the counts: %s", notes)
	}
	cfg.Labels = fileOf(t, writeFile(t, labels+",3799,fraud\n,3798,fraud\n"))
	if with = run(t, cfg); with.All.Rows != got.All.Rows-2 || !strings.Contains(strings.Join(with.Notes, "\n"), "2 rows with a label that has no readable time") {
		t.Errorf("with labels that have no time: %d rows, and the notes %q", with.All.Rows, with.Notes)
	}
}

// For a weighted regression, the losses of the baselines match their definitions.
func TestBaselinesOfNumbers(t *testing.T) {
	rows := events(1000)
	for i := range rows {
		rows[i].y, rows[i].x = float64(i%17+i/100), float64(1+i%3)
	}
	var constant, last, total float64
	for i := 300; i < len(rows); i++ {
		var sum, weight float64
		for _, e := range rows[:i-5] {
			sum, weight = sum+e.x*e.y, weight+e.x
		}
		e := rows[i]
		fromMean, fromLast := e.y-sum/weight, e.y-rows[i-6].y
		constant, last, total = constant+e.x*fromMean*fromMean, last+e.x*fromLast*fromLast, total+e.x
	}
	job := head + "label: {column: y, type: regression}\nweight: x\nfeatures: [{column: card}]\narchitecture: {kind: linear}\n"
	r := run(t, config(t, fileOf(t, csvOf(t, rows)), "300 rows", "5 rows", job))
	if r.Metric != SquaredError || math.Abs(r.All.Constant*total/constant-1) > 1e-6 || math.Abs(r.All.LastLabel*total/last-1) > 1e-6 {
		t.Errorf("%s %v and %v, want %v and %v", r.Metric, r.All.Constant, r.All.LastLabel, constant/total, last/total)
	}
}

// A model with the Huber loss is measured by that loss. Its squared error would be that of the outliers, as would the constant's.
func TestModelIsMeasuredByItsOwnLoss(t *testing.T) {
	rows := events(4000)
	for i := range rows {
		rows[i].y = 4 * rows[i].x
		if i%100 == 0 {
			rows[i].y += 100.5
		}
	}
	job := head + "label: {column: y, type: regression}\nfeatures: [{column: x}]\narchitecture: {kind: linear, loss: huber, huber_delta: 1}\n"
	r := run(t, config(t, fileOf(t, csvOf(t, rows)), "3000 rows", "", job))
	const ofOutliers = 1 // one row in 100 has the loss 100.5 - 0.5
	if got := r.All.Contenders[0].Loss; r.Metric != "huber loss" || got < 0.95*ofOutliers || got > 0.5*r.All.Constant {
		t.Errorf("%s %v, constant %v", r.Metric, got, r.All.Constant)
	}
}

// The step, the number of labels per model update, stays small if the newest label improves predictions, and grows if
// it does not. In both cases the loss is close to that of updating after every label.
func TestStepAdapts(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it replays three histories row by row")
	for name, c := range map[string]struct {
		rows        []event
		delay       string
		least, most float64
	}{"bursts": {bursts(6000), "0", 1, 1.5}, "late bursts": {bursts(6000), "10h", 1, 1.5}, "independent rows": {events(12_000), "0", 3, 512}} {
		cfg := config(t, fileOf(t, csvOf(t, c.rows)), "2000 rows", c.delay, logistic)
		r := run(t, cfg)
		cfg.Step = 1
		exact := run(t, cfg).All.Contenders[0].Loss
		if step, loss := r.Replays[0].Step, r.All.Contenders[0].Loss; step < c.least || step > c.most || math.Abs(loss/exact-1) > 0.03 {
			t.Errorf("%s: a step of %.1f gives %.4f, and one of 1 gives %.4f", name, step, loss, exact)
		}
	}
}

// For every kind of model, the parameters in training give the same predictions as a version made from them.
func TestLiveStateEqualsItsVersion(t *testing.T) {
	rows := events(1500)
	classes := slices.Clone(rows)
	for i := range classes {
		classes[i].y += float64(classes[i].card % 2)
	}
	binary := head + "label: {column: y}\n" + features
	for name, job := range map[string]string{
		"auto": auto, "logistic": logistic, "open": head + "label: {column: y}\nignore: [id]\n",
		"deepfm":     binary + "architecture: {kind: deepfm, dropout: 0.2}\n",
		"averages":   binary + "architecture: {kind: fm}\noptimizer: {average: {decay: 0.99}}\ntrain: {max_rows: 20, staleness: 2, lanes: 4}\n",
		"proven":     logistic + "gate: {prove: not_worse}\n",
		"vocabulary": head + "label: {column: y}\nfeatures: [{column: x, bucketize: {quantiles: 8, learn_rows: 100}}, {column: card, vocabulary: {learn_rows: 200}}]\narchitecture: {kind: mlp}\n",
		"regression": head + "label: {column: y, type: regression}\n" + features + "architecture: {kind: linear}\n",
		"classes":    head + "label: {column: y, type: multiclass, classes: [0, 1, 2]}\n" + features + "architecture: {kind: softmax}\n",
	} {
		t.Run(name, func(t *testing.T) {
			ctx, of := t.Context(), rows
			if name == "classes" {
				of = classes
			}
			r := &backtestRun{cfg: config(t, fileOf(t, csvOf(t, of)), "1000 rows", "20 rows", job)}
			r.cfg.Progress = func(int64, int64) {}
			defer r.close()
			check(t, errors.Join(r.findLabelDelay(ctx), r.loadSortedRows(ctx), r.findScoredRange(ctx)))
			store, err := snapshot.OpenBucket(ctx, "mem://")
			check(t, err)
			defer store.Close()
			entries, err := r.prepareContenders(ctx, store)
			check(t, err)
			p, err := newContenderRun(ctx, r, &entries[0], store)
			check(t, err)
			board := newScoreboard(r, []*contenderRun{p}, tidemill.Delay{Rows: 1000})
			check(t, r.runContenders(ctx, []*contenderRun{p}, board))
			if all := board.meanLosses(board.all); all.Contenders[0].Ungated > 0.9*all.Constant {
				t.Errorf("it has not learned: %+v", all)
			}
			version, err := p.learner.freezeModel()
			check(t, err)
			var live, frozen modelOutputs
			check(t, errors.Join(p.q.scoreRowRange(&live, p.learner, p.learned, p.q.end), p.q.scoreRowRange(&frozen, version.NewScorer(), p.learned, p.q.end)))
			if len(live.losses) < 20 || !slices.Equal(live.predictions, frozen.predictions) || !slices.Equal(live.losses, frozen.losses) {
				t.Errorf("live %v, version %v", live.predictions, frozen.predictions)
			}
			if trained, err := p.learner.trainRound(ctx, &p.q, p.learned, p.q.end, false); err != nil {
				t.Fatal(err)
			} else if p.learner.trainingLossEqualsServedLoss() && !slices.EqualFunc(trained, live.losses, func(a, b float32) bool { return math.Abs(float64(a-b)) < 1e-4 }) {
				t.Errorf("training has the losses %v, and serving %v", trained, live.losses)
			}
		})
	}
}

// Memory does not grow with the history, although its windows get new keys all the time.
func TestMemoryIsBounded(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it replays 150,000 rows")
	job := head + "label: {column: y, delay: 1d}\ncolumns: [{name: n, count: \"*\", by: [card], within: 1h}]\nfeatures: [{column: x}, {column: n}]\narchitecture: {kind: logistic}\n"
	cfg := config(t, fileOf(t, csvOf(t, bursts(150_000))), "5000 rows", "", job)
	cfg.Step = 64
	var heaps []int64
	cfg.Progress = func(done, all int64) {
		if all > 0 && done >= int64(30_000+110_000*len(heaps)) {
			var m runtime.MemStats
			runtime.GC()
			runtime.GC()
			runtime.ReadMemStats(&m)
			heaps = append(heaps, int64(m.HeapAlloc))
		}
	}
	run(t, cfg)
	if len(heaps) != 2 || heaps[1]-heaps[0] > 256<<10 {
		t.Errorf("the heap has %v bytes after 30,000 and 140,000 rows", heaps)
	}
}

func TestBadInput(t *testing.T) {
	rows := fileOf(t, csvOf(t, events(600)))
	undated := fileOf(t, writeFile(t, "x,y\n"+strings.Repeat("1,1\n2,0\n", 100)))
	const plain = "model: m\nstream: {topic: t}\nlabel: {column: y}\n"
	delayed := func(delay string) string {
		return strings.Replace(logistic, "{column: y}", "{column: y, delay: "+delay+"}", 1)
	}
	for want, cfg := range map[string]Config{
		"has 600 rows, from 2026-05-04T00:00:00Z":     config(t, rows, "2027-01-01", "", logistic),
		"training ends at --from":                     config(t, rows, "", "forever", logistic),
		"set --delay":                                 config(t, rows, "", "", delayed("1h"), delayed("2h")),
		"labels arrive 1d late, and the time column":  config(t, undated, "", "1d", plain),
		"2026-05-01 is a time":                        config(t, undated, "2026-05-01", "", plain),
		"has no column \"ts\"":                        config(t, undated, "", "", logistic),
		"job1 has a regression label":                 config(t, rows, "", "", logistic, head+"label: {column: y, type: regression}\n"+features+"architecture: {kind: linear}\n"),
		"predict different labels":                    config(t, rows, "", "", logistic, strings.Replace(logistic, "{column: y}", "{column: y, positive: [0]}", 1)),
		"no row between --from and --until can be sc": config(t, rows, "", "", logistic+"where: x > 99\n"),
		"job:5:": config(t, rows, "", "", strings.Replace(logistic, "card", "cart", 1)),
	} {
		if _, err := Run(t.Context(), cfg); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	for _, text := range []string{"", "soon", "101%", "5000", "-3 rows"} {
		if _, err := ParseRowOrTimePosition(text); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("position %q: %v", text, err)
		}
	}
}
