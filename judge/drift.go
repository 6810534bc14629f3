package judge

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/drift"
	"github.com/tidemill/tidemill/internal/wire"
)

// drifting watches the rows that come for columns that change, and for predictions that become worse.
type drifting struct {
	watch *drift.Watch
	cols  []string     // that it watches
	seen  tidemill.Cut // rows before it were watched
	told  []wire.Notice
}

// watched is how many columns are watched at most: each keeps 30 kB while it is learned.
const watched = 1000

// drifts has usable rows watched that have just come, with the loss of the newest version on each.
func (r *run) drifts(b tidemill.Batch, losses []float32) {
	d := &r.drift
	var cols []string
	for _, c := range r.plan.Columns() {
		if c.Name != r.spec.Label.Column && len(cols) < watched {
			cols = append(cols, c.Name)
		}
	}
	if d.watch == nil || !slices.Equal(cols, d.cols) { // the first rows, or a job with other columns
		d.watch, d.cols = drift.New(cols, r.spec.Label.Column, r.parts), cols
	}
	if d.seen = r.pad(d.seen); b.Range.First < d.seen[b.Partition] { // judging has begun again
		return
	}
	d.seen[b.Partition] = b.Range.Next
	for _, a := range d.watch.Add(b.Rows, losses) {
		r.log.Warn("what comes is unlike the rows before", "column", a.Column, "kind", a.Kind, "what", a.What)
	}
	var told []wire.Notice
	for _, a := range d.watch.Alarms() {
		told = append(told, wire.Notice{Kind: wire.NoticeDrift, Column: a.Column, What: a.What})
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	d.told = told
}

// Drifting returns, by model that is judged here, what its newest rows have that those before had not.
func (j *Judge) Drifting() map[string][]wire.Notice {
	out := map[string][]wire.Notice{}
	for _, r := range j.running() {
		r.mu.Lock()
		if len(r.drift.told) > 0 {
			out[r.model] = r.drift.told
		}
		r.mu.Unlock()
	}
	return out
}
