package gatebench

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// gateDriver passes versions and their per-row losses to a gate.Line, as the judge does in a cluster. It simulates a topic
// with one partition.
type gateDriver struct {
	*gate.Line
	rows gate.Answered // buffered rows that the next flush passes to the gate
	// withdrawals counts how often the baseline replaced the champion. rollbacks counts how often the anchor, the older
	// version to which the gate rolls back, replaced it.
	withdrawals, rollbacks int
	frozen                 bool  // whether the newest champion record allows no live updates
	err                    error // first error that the gate returned
}

func newGateDriver(spec tidemill.GateSpec, delay tidemill.Delay, logLoss bool) *gateDriver {
	d := &gateDriver{}
	d.Line, d.err = gate.NewLine(gate.Config{Model: "bench", Partitions: 1, Gate: spec, Delay: delay}, logLoss, nil)
	return d
}

func (d *gateDriver) step(e gate.Event) {
	outs, err := d.Step(e)
	if d.err == nil {
		d.err = err
	}
	for _, o := range outs {
		if o.Champion != nil {
			d.frozen = o.Champion.Frozen
		}
		switch {
		case o.Champion == nil:
		case o.Champion.Kind == gate.KindWithdraw:
			d.withdrawals++
		case o.Champion.Kind == gate.KindRollback:
			d.rollbacks++
		}
	}
}

// offerVersion submits a version to the gate, with all integrity checks marked as passed. Its cut is 0 unless e has one.
func (d *gateDriver) offerVersion(e gate.Offer) {
	fine := gate.FindingOf(nil)
	e.Mechanics = gate.Mechanics{Integrity: fine, Finite: fine, Loads: fine, ParityRows: 1}
	if e.Cut == nil {
		e.Cut = tidemill.Cut{0}
	}
	d.step(e)
}

// bufferRow buffers a row's label and its losses. The loss of the anchor, the gate's rollback target, is ignored while there
// is no anchor.
func (d *gateDriver) bufferRow(label, baseline, newest, anchor float64) {
	r := &d.rows
	r.Labels, r.Prior = append(r.Labels, float32(label)), append(r.Prior, float32(baseline))
	r.Newest, r.Kept = append(r.Newest, float32(newest)), append(r.Kept, float32(anchor))
}

// flushRowsToGate passes the buffered rows to the gate.
func (d *gateDriver) flushRowsToGate() {
	e, at := d.rows, d.Counted()[0]
	e.Range, e.By, e.Live = tidemill.Range{First: at, Next: at + int64(len(e.Labels))}, d.Newest().Version, true
	if d.Anchor().Version == 0 {
		e.Kept = nil
	}
	d.step(e)
	r := &d.rows
	*r = gate.Answered{Labels: r.Labels[:0], Prior: r.Prior[:0], Newest: r.Newest[:0], Kept: r.Kept[:0]}
}

// maxSubarraySum tracks the largest sum of any consecutive run of values in a sequence.
type maxSubarraySum struct{ sum, most float64 }

func (e *maxSubarraySum) add(x float64) {
	e.sum = max(0, e.sum+x)
	e.most = max(e.most, e.sum)
}
