package rows

import (
	"slices"
	"sync/atomic"

	"github.com/tidemill/tidemill"
	detector "github.com/tidemill/tidemill/internal/drift"
	"github.com/tidemill/tidemill/internal/wire"
)

// drift is the state of the drift detector.
type drift struct {
	watch   *detector.Watch
	columns []string
	seen    tidemill.Cut // the detector has had the rows before it
	notices atomic.Pointer[[]wire.Notice]
}

// maxDriftColumns bounds the watched columns. Each takes 30 kB while its distribution is learned.
const maxDriftColumns = 1000

// WatchDrift passes new usable rows to the drift detector, with the newest version's loss on each.
func (r *Reader) WatchDrift(b tidemill.Batch, losses []float32) {
	d := &r.drift
	var columns []string
	for _, c := range r.plan.Columns() {
		if c.Name != r.Spec.Label.Column && len(columns) < maxDriftColumns {
			columns = append(columns, c.Name)
		}
	}
	if d.watch == nil || !slices.Equal(columns, d.columns) { // the first rows, or a job with other columns
		d.watch, d.columns = detector.New(columns, r.Spec.Label.Column, r.Parts), columns
	}
	if d.seen = r.Pad(d.seen); b.Range.First < d.seen[b.Partition] { // judging has restarted
		return
	}
	d.seen[b.Partition] = b.Range.Next
	for _, a := range d.watch.Add(b.Rows, losses) {
		r.cfg.Logger.Warn("what comes is unlike the rows before", "column", a.Column, "kind", a.Kind, "what", a.What)
	}
	var notices []wire.Notice
	for _, a := range d.watch.Alarms() {
		notices = append(notices, wire.Notice{Kind: wire.NoticeDrift, Column: a.Column, What: a.What})
	}
	d.notices.Store(&notices)
}

// Notices returns the current drift alarms. Any goroutine may call it.
func (r *Reader) Notices() []wire.Notice {
	if n := r.drift.notices.Load(); n != nil {
		return *n
	}
	return nil
}
