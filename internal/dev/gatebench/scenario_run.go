package gatebench

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// ScenarioResult is the result of one situation. Its losses are measured with the true labels, which in an outage are
// not those in the topic.
type ScenarioResult struct {
	Name string `json:"name"`
	// Served, Ungated and WorstNats are as in BacktestResult.
	Served    float64 `json:"served"`
	Ungated   float64 `json:"ungated"`
	WorstNats float64 `json:"worst_nats"`
	// Switches counts the withdrawals and rollbacks, and Stuck how often the labels were taken for stuck.
	Switches int `json:"switches"`
	Stuck    int `json:"stuck"`
}

// warmUp is the number of rows at the beginning of a stream whose answers are not measured.
const warmUp = 2000

// A scenario is a job in operation. Each of its rows is requested when it happens, and is trained when its label arrives.
type scenario struct {
	*sparseInputStream
	opt   optimizer
	every int  // number of rows between two versions
	live  bool // whether the job has live updates
	gaps  bool // whether the judge scores some rows without them, as when rows arrive in a burst

	backlog int  // number of rows that exist at submit; they are not requested
	ends    bool // whether the job ends after its backlog
	delay   tidemill.Delay
	batch   int // labels arrive this many at a time; 0 means 1

	truth   []float64      // the true labels; nil if the topic has them
	old     tidemill.Range // rows that are a backfill of old events; they are not requested
	damaged []int          // the weights are damaged after training on each of these numbers of rows
}

// RunScenarios runs the gate on jobs with live updates, label delays, backlogs, backfills, new classes, weekends and
// outages. If a name is given, it runs only that situation.
func RunScenarios(ctx context.Context, spec tidemill.GateSpec, name string) ([]ScenarioResult, error) {
	all, err := scenarios()
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(s scenario) bool { return name != "" && s.name != name })
	results := make([]ScenarioResult, len(all))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i := range all {
		g.Go(func() error {
			s := &all[i]
			r := &scenarioRun{scenario: s, t: newLinearTrainingPass(s.sparseInputStream, s.opt, s.every), d: newGateDriver(spec, s.delay, !s.regression)}
			results[i] = r.run(ctx)
			return errors.Join(r.d.err, ctx.Err())
		})
	}
	return results, g.Wait()
}

// scenarioRun is the state of a situation's run.
type scenarioRun struct {
	*scenario
	t       *linearTrainingPass
	d       *gateDriver
	learned int   // number of rows that were trained
	cuts    []int // number of rows that each version was trained on
	first   int   // first row on which versions may be compared
	stuck   int
}

func (o *scenarioRun) run(ctx context.Context) ScenarioResult {
	o.learnBacklog()
	var (
		served, ungated, baseline float64
		harm                      maxSubarraySum
	)
	for row := o.backlog; row < len(o.labels) && ctx.Err() == nil; row++ {
		arrived := row - int(o.delay.Rows)
		for !o.ends && o.learned < arrived-arrived%max(1, o.batch) {
			o.scoreAndLearnNextRow()
		}
		if o.isBackfillRow(row) || row < warmUp {
			continue
		}
		own, newest, constant := o.requestLosses(row)
		served, ungated, baseline = served+own, ungated+newest, baseline+constant
		harm.add(o.d.Unit(1) * (own - constant))
	}
	return ScenarioResult{
		Name: o.name, Served: served / baseline, Ungated: ungated / baseline, WorstNats: harm.most,
		Switches: o.d.withdrawals + o.d.rollbacks, Stuck: o.stuck,
	}
}

func (o *scenarioRun) isBackfillRow(row int) bool {
	return o.old.First <= int64(row) && int64(row) < o.old.Next
}

// baselinePrediction returns the prediction for a row of a baseline that has learned the given number of rows.
func (o *scenarioRun) baselinePrediction(learned, row int) float64 {
	if o.classes > 0 { // the prediction depends on the row's label, so use the first such row after the learned ones
		learned += slices.Index(o.labels[learned:], o.labels[row])
	}
	return o.t.baseline[learned]
}

// requestLosses returns the losses on a request: of the gate's choice, of the job's newest model, and of the baseline.
func (o *scenarioRun) requestLosses(row int) (served, newest, constant float64) {
	t, label := o.t, o.labels[row]
	if o.truth != nil {
		label = o.truth[row]
	}
	constant = t.predictionLoss(o.baselinePrediction(o.learned, row), label)
	stored := func(version int64) float64 {
		if version == 0 {
			return constant
		}
		return t.predictionLoss(t.predict(t.versions[version-1], row), label)
	}
	newest, served = stored(int64(len(t.versions))), stored(o.d.Champion().Version)
	if o.live && len(t.versions) > 0 {
		newest = t.predictionLoss(t.predict(t.weights, row), label)
		if !o.d.Frozen() && !o.d.frozen {
			served = newest
		}
	}
	return served, newest, constant
}

// trainOnNextRow trains on the next row.
func (o *scenarioRun) trainOnNextRow() {
	o.t.trainOnRow(o.learned)
	o.learned++
	if slices.Contains(o.damaged, o.learned) {
		for i := range o.t.weights {
			o.t.weights[i] *= -2
		}
	}
}

// makeAndOfferVersion makes a version and offers it to the gate.
func (o *scenarioRun) makeAndOfferVersion() {
	e := gate.Offer{Version: o.t.makeVersion(), Cut: tidemill.Cut{int64(o.learned)}, Last: o.learned >= o.backlog, Examples: int64(o.learned)}
	e.Ready = tidemill.Cut{int64(max(o.learned, o.backlog))}
	o.cuts = append(o.cuts, o.learned)
	if o.d.Newest().Version != 0 && !o.isBackfillRow(o.learned-1) {
		o.t.fillLossesVersusNewest(o.d, &e, o.first, o.learned)
	}
	o.d.offerVersion(e)
}

// learnBacklog trains on the rows that exist at submit, with a version after each tenth unless
// the job has its own interval. The gate scores the first
// 1,000 rows after each version.
func (o *scenarioRun) learnBacklog() {
	d := o.d
	for o.learned < o.backlog {
		if row, by := o.learned, d.Newest().Version; by != 0 {
			cut := o.cuts[len(o.cuts)-1]
			e := gate.Answered{By: by, Unscored: [][]float32{{float32(o.labels[row])}}}
			if row < cut+1000 {
				e = gate.Answered{
					By: by, Labels: []float32{float32(o.labels[row])},
					Prior: []float32{float32(o.t.versionLoss(0, row))}, Newest: []float32{float32(o.t.versionLoss(by, row))},
				}
			}
			d.step(e)
			o.scoreAtLabelDelay(row, false)
		}
		o.trainOnNextRow()
		if o.learned%cmp.Or(o.every, o.backlog/10) == 0 {
			o.makeAndOfferVersion()
		}
	}
	if o.ends {
		d.step(gate.End{})
	}
}

// scoreAndLearnNextRow passes the next row to the gate and to the learner.
func (o *scenarioRun) scoreAndLearnNextRow() {
	d, t, row := o.d, o.t, o.learned
	switch {
	case d.Newest().Version == 0:
	case o.isBackfillRow(row):
		if int64(row) == o.old.First {
			d.step(gate.History{Rows: o.old.Next - o.old.First, End: tidemill.Cut{o.old.Next}})
		}
		o.first = row + 1
	default:
		loss, stuck := t.versionLoss(d.Newest().Version, row), d.Stuck()
		d.rows.Updated = o.live && (d.Frozen() || !d.frozen) && (!o.gaps || row%200 >= 10)
		if d.rows.Updated {
			loss = t.predictionLoss(t.predict(t.weights, row), o.labels[row])
		}
		t.bufferRow(d, row, loss)
		d.flushRowsToGate()
		o.scoreAtLabelDelay(row, true)
		if d.Stuck() {
			o.first = row + 1
		}
		if d.Stuck() && !stuck {
			o.stuck++
		}
	}
	o.trainOnNextRow()
	if o.learned%o.every == 0 {
		o.makeAndOfferVersion()
	}
}

// scoreAtLabelDelay scores a row at the label delay, if the job has one.
func (o *scenarioRun) scoreAtLabelDelay(row int, live bool) {
	e := gate.Delayed{By: o.d.Marked(0, int64(row), int64(row)), Live: live}
	if e.By == 0 && !live && !o.delay.IsZero() {
		e.By, e.Early = o.d.Newest().Version, true
	}
	if e.By != 0 {
		e.Loss = []float32{float32(o.t.versionLoss(e.By, row))}
		e.Prior = []float32{float32(o.t.predictionLoss(o.baselinePrediction(o.cuts[e.By-1], row), o.labels[row]))}
		o.d.step(e)
	}
}
