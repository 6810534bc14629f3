package rows

import (
	"context"
	"reflect"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	detector "github.com/tidemill/tidemill/internal/quality/drift"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// storedAlarms is a record of the chain models/MODEL/drift/, of which only the last is kept.
type storedAlarms struct {
	Lineage string `json:"lineage"` // the training run whose rows have raised the alarms
	// Alarms has a list for each detector: of events without labels, of inputs, and of the label and the loss.
	Alarms [3][]detector.AgedAlarm `json:"alarms"`
}

func (r *Reader) driftChain() *snapshot.Chain {
	return snapshot.NewChain(r.cfg.Bucket, "models/"+r.Spec.Model+"/drift/", ".json")
}

// ResumeDriftDetection continues where an earlier judge of the training run has stopped, at the cut from. It takes over that judge's
// alarms, and lets the detector of inputs learn the rows before the cut. It does nothing for a reader that has done so before.
func (r *Reader) ResumeDriftDetection(ctx context.Context, lineage string, from tidemill.Cut, wasJudged bool) {
	d := &r.drift
	if d.stored.Lineage == lineage {
		return
	}
	d.stored = storedAlarms{Lineage: lineage}
	if !wasJudged || r.plan == nil {
		return
	}
	var was storedAlarms
	if n, data, err := r.driftChain().Last(ctx); err == nil && n > 0 && snapshot.DecodeChecksummed(data, &was) == nil && was.Lineage == lineage {
		d.stored = was
	}
	for i, m := range d.all() {
		m.mu.Lock()
		m.restored = slices.DeleteFunc(slices.Clone(d.stored.Alarms[i]), func(a detector.AgedAlarm) bool { return a.Distribution == nil })
		m.mu.Unlock()
	}
	if r.labelJoinInputTopic() == "" && d.inputsSeen == nil {
		r.relearnInputs(ctx, from)
	}
}

// relearnInputs lets the detector of inputs learn from the rows before a cut, so that it notices a change right after it.
func (r *Reader) relearnInputs(ctx context.Context, cut tidemill.Cut) {
	ranges := make([]tidemill.Range, len(cut))
	for p, first := range follow.MoveOffsetsBack(make(tidemill.Cut, len(cut)), cut, detector.LearningRows(r.Parts)) {
		ranges[p] = tidemill.Range{First: first, Next: cut[p]}
	}
	batches, err := r.Read(ctx, ranges)
	defer Release(batches)
	if err != nil {
		r.cfg.Logger.Warn("the drift detector cannot read earlier rows, and learns from the next ones", "err", err)
		return
	}
	m := &r.drift.inputs
	_, alarms := m.state()
	for _, b := range batches {
		r.MonitorInputDrift(b)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.watch != nil { // these rows have aged the alarms before
		m.watch.Restore(alarms)
	}
}

// StoreDriftAlarms stores the alarms if they have changed. After a failure, the next change tries again.
func (r *Reader) StoreDriftAlarms(ctx context.Context) {
	now := storedAlarms{Lineage: r.drift.stored.Lineage}
	for i, m := range r.drift.all() {
		if _, alarms := m.state(); len(alarms) > 0 {
			now.Alarms[i] = alarms
		}
	}
	if reflect.DeepEqual(now, r.drift.stored) {
		return
	}
	r.drift.stored = now
	if err := r.appendDriftRecord(ctx, &now); err != nil && ctx.Err() == nil {
		r.cfg.Logger.Warn("the drift alarms cannot be stored, and would not survive a restart", "err", err)
	}
}

func (r *Reader) appendDriftRecord(ctx context.Context, alarms *storedAlarms) error {
	record, err := snapshot.EncodeChecksummed(alarms)
	if err != nil {
		return err
	}
	chain := r.driftChain()
	last, _, err := chain.Last(ctx)
	if err != nil {
		return err
	}
	if err := chain.Append(ctx, last+1, record); err != nil {
		return err
	}
	return chain.DeleteUpTo(ctx, last)
}
