package backtest

import (
	"cmp"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

const (
	// While a job trains on its backlog, the gate evaluates each version on the next backlogRows rows. A version is
	// compared with its predecessor on compareRows rows. A running node takes up to ten times as many
	// for that comparison if one label is rare.
	backlogRows, compareRows = 1000, 500
	// aheadRows is the number of rows that a version scores at a time.
	aheadRows = 256
)

// A judge holds the model versions of one job or model file, and passes their losses to the quality gate. It does for a
// backtest what package trainer/judge/internal/line does in a node.
type judge struct {
	line     *gate.Line     // the gate; nil if gate.mode is off
	delay    tidemill.Delay // the job's label.delay
	unmarked bool           // true once the old versions that the gate retains to measure the loss at the label delay may be discarded
	q        *rowQueue
	constant *predict.ConstantBaseline // constant baseline, trained on the labels that the gate has seen
	versions map[int64]*frozenVersion
	made     int64 // number of the last version that was made
	cut      int64 // number of rows that the last version was trained on
	// decided is called for each change of the serving version, except for routine ones in which a version succeeds its
	// predecessor.
	decided func(*tidemill.Champion)
}

// A frozenVersion is a frozen model. It caches its losses on the rows that the gate will evaluate next.
type frozenVersion struct {
	*predict.Scorer
	finite   error                     // error that names a non-finite value of the model, or nil
	constant *predict.ConstantBaseline // constant baseline of the version's training rows; nil if the job has no label delay
	first    int64                     // number of the first row whose loss is cached
	ahead    modelOutputs
}

// losses returns the version's losses on the rows from first up to next. They are valid until the next call.
func (v *frozenVersion) losses(q *rowQueue, first, next int64) ([]float32, error) {
	if first < v.first || next > v.first+int64(len(v.ahead.losses)) {
		v.first = first
		if err := q.scoreRowRange(&v.ahead, v, first, max(next, min(first+aheadRows, q.end))); err != nil {
			return nil, err
		}
	}
	return v.ahead.losses[first-v.first : next-v.first], nil
}

// newestAccepted returns the number of the newest version that the gate has accepted, or 0 if there is none.
func (j *judge) newestAccepted() int64 {
	if j.line == nil {
		return j.made
	}
	return j.line.Newest().Version
}

// champion returns the number of the version that serves, or 0 for the constant baseline. The result head reports
// whether the job's newest accepted version serves.
func (j *judge) champion() (number int64, head bool) {
	if j.line == nil {
		return j.made, j.made > 0
	}
	return j.line.Champion().Version, !j.line.Frozen()
}

func (j *judge) step(e gate.Event) error {
	outs, err := j.line.Step(e)
	for _, o := range outs {
		if o.Champion != nil && !o.Routine {
			j.decided(o.Champion)
		}
	}
	return err
}

// newVersion returns the version of a model that was trained on cut rows.
func (j *judge) newVersion(m *predict.Model, cut int64) *frozenVersion {
	v := &frozenVersion{Scorer: m.NewScorer(), finite: m.CheckFinite()}
	if gate.Lag(j.delay) > 0 {
		v.constant = cmp.Or(j.constant.Fitted(), predict.NewBaselineFromValues(m.Spec(), j.constant.Values(), float64(cut)))
	}
	return v
}

// offerVersionToGate passes a version to the gate. The argument cut is the number of rows that the version was trained on, and last
// is true if it has learned the whole backlog. If compare is true, the gate also gets the losses of the version and of
// its predecessor on the newest rows.
func (j *judge) offerVersionToGate(v *frozenVersion, cut int64, last, compare bool) error {
	j.made, j.cut = j.made+1, cut
	if j.line == nil {
		j.versions[j.made] = v
		return nil
	}
	e := gate.Offer{Version: j.made, Cut: tidemill.Cut{cut}, Last: last, Examples: cut, Time: j.q.times[cut-1-j.q.first]}
	fine := gate.FindingOf(nil)
	e.Mechanics = gate.Mechanics{Integrity: fine, Finite: gate.FindingOf(v.finite), Loads: fine, ParityRows: 1}
	if before := j.versions[j.newestAccepted()]; before != nil && compare {
		if err := j.scoreVersionAndPredecessor(&e, v, before, max(j.q.first, cut-compareRows), cut); err != nil {
			return err
		}
	}
	j.versions[j.made] = v
	err := j.step(e)
	needed := j.line.Answering()
	for _, mark := range j.line.Marks() {
		if !j.unmarked {
			needed = append(needed, mark.Version)
		}
	}
	for n := range j.versions {
		if !slices.Contains(needed, n) {
			delete(j.versions, n)
		}
	}
	return err
}

// scoreVersionAndPredecessor fills in the losses of a version and of its predecessor on the rows from first up to next.
func (j *judge) scoreVersionAndPredecessor(e *gate.Offer, v, predecessor *frozenVersion, first, next int64) error {
	var now, was modelOutputs
	if err := j.q.scoreRowRange(&now, v, first, next); err != nil {
		return err
	}
	if err := j.q.scoreRowRange(&was, predecessor, first, next); err != nil {
		return err
	}
	labels, total := j.q.sliceRows(j.q.labels, first, next), 0.0
	constant, typical, err := j.q.baselineLosses(v, first, next, j.constant.Losses(labels, nil, len(labels)))
	if err != nil {
		return err
	}
	for i, weight := range j.q.sliceRows(j.q.weights, first, next) {
		if w := float64(weight); w > 0 {
			e.Worse, total = append(e.Worse, j.line.Unit(w)*gate.RelativeLoss(typical, i)*float64(now.losses[i]-was.losses[i])), total+w
			e.Loss += w / total * (float64(now.losses[i]) - e.Loss)
			e.Before += w / total * (float64(was.losses[i]) - e.Before)
			e.Baseline += w / total * (float64(constant[i]) - e.Baseline)
		}
	}
	return nil
}

// feedGateLosses passes the labels and losses of the rows [first, next) to the gate. The argument live is false for rows of the
// backlog. The argument losses holds the losses of the newest accepted model, and updated is true if that model
// includes live updates. If losses is nil, feedGateLosses computes them with the newest accepted version.
func (j *judge) feedGateLosses(first, next int64, live bool, losses []float32, updated bool) error {
	q := j.q
	prior := j.constant.Losses(q.sliceRows(q.labels, first, next), q.sliceRows(q.weights, first, next), 0)
	if j.line == nil {
		return nil
	}
	end := next
	if !live {
		next = max(first, min(next, j.cut+backlogRows))
	}
	if j.newestAccepted() == 0 {
		return nil
	}
	if next > first {
		if err := j.feedGateScoredRowLosses(first, next, live, prior, losses, updated); err != nil {
			return err
		}
	}
	if next == end {
		return nil
	}
	return j.step(gate.Answered{By: j.newestAccepted(), Unscored: [][]float32{q.sliceRows(q.labels, next, end)}})
}

// feedGateScoredRowLosses does the work of count for the rows that the gate scores. prior begins with the baseline's losses on them.
func (j *judge) feedGateScoredRowLosses(first, next int64, live bool, prior, losses []float32, updated bool) (err error) {
	q := j.q
	e := gate.Answered{
		Range: tidemill.Range{First: first, Next: next}, By: j.newestAccepted(), Live: live, Updated: updated, Newest: losses,
		Labels: q.sliceRows(q.labels, first, next), Weights: q.sliceRows(q.weights, first, next),
	}
	if e.Prior, e.Typical, err = q.baselineLosses(j.versions[e.By], first, next, prior[:next-first]); err != nil {
		return err
	}
	if e.Newest == nil {
		if e.Newest, err = j.versions[e.By].losses(q, first, next); err != nil {
			return err
		}
	}
	if anchor := j.versions[j.line.Anchor().Version]; anchor != nil {
		if anchor.Model() == j.versions[e.By].Model() && !updated {
			e.Kept = e.Newest
		} else if e.Kept, err = anchor.losses(q, first, next); err != nil {
			return err
		}
	}
	if before := j.versions[j.line.BeforeRun()]; before != nil {
		if e.Before, err = before.losses(q, first, next); err != nil {
			return err
		}
	}
	return j.step(e)
}

// feedGateLabelDelayLosses measures the loss under the label delay. It scores each row with the older version that the gate has
// marked for it, one that was trained about that delay earlier, and passes the losses to the gate. The rows must
// already have been passed to j.count.
func (j *judge) feedGateLabelDelayLosses(first, next int64, live bool) error {
	q := j.q
	marked := func(row int64) int64 {
		if j.delay.Time > 0 {
			return j.line.Marked(0, row, q.times[row-q.first])
		}
		return j.line.Marked(0, row, row)
	}
	for end := first; first < next; first = end {
		by := marked(first)
		for end++; end < next && marked(end) == by; {
			end++
		}
		v := j.versions[by]
		if v == nil {
			continue
		}
		losses, err := v.losses(q, first, end)
		if err != nil {
			return err
		}
		labels := q.sliceRows(q.labels, first, end)
		e := gate.Delayed{By: by, Live: live, Loss: losses, Weights: q.sliceRows(q.weights, first, end)}
		if e.Prior, e.Typical, err = q.baselineLosses(v, first, end, v.constant.Losses(labels, nil, len(labels))); err != nil {
			return err
		}
		if err := j.step(e); err != nil {
			return err
		}
	}
	return nil
}

// feedGatePredictionTimeLosses passes the gate the losses that were recorded when the given rows were predicted. It applies if the
// replay uses the job's own label delay. Scoring the rows again with an older version, as feedGateLabelDelayLosses does, would only
// approximate the model that predicted them.
func (j *judge) feedGatePredictionTimeLosses(first, next int64) (err error) {
	q, constant := j.q, j.q.sliceRows(j.q.prior, first, next)
	j.unmarked = true
	e := gate.Delayed{By: j.newestAccepted(), Live: true, Loss: q.sliceRows(q.answered, first, next), Weights: q.sliceRows(q.weights, first, next)}
	if e.Prior, e.Typical, err = q.baselineLosses(j.versions[e.By], first, next, constant); err != nil {
		return err
	}
	for i, loss := range constant {
		if math.IsNaN(float64(loss)) { // the gate must not use the row
			e.Prior[i] = loss
		}
	}
	return j.step(e)
}
