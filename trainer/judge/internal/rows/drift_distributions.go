package rows

import "github.com/tidemill/tidemill/internal/store/wire"

// maxDistributions bounds the size of the model's lease, which carries the distributions.
const maxDistributions = 24

// DriftDistributions returns the distributions behind the current drift alarms, in the order of Notices. Any goroutine may call it.
func (r *Reader) DriftDistributions() (out []wire.DriftBeforeAndAfter) {
	for _, m := range r.drift.all() {
		_, alarms := m.state()
		for _, a := range alarms[:min(len(alarms), maxDistributions-len(out))] {
			out = append(out, wire.DriftBeforeAndAfter(*a.Distribution))
		}
	}
	return out
}
