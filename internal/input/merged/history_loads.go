package merged

import (
	"slices"
	"time"

	"github.com/tidemill/tidemill/internal/stream/order"
)

// loadRows is the number of past events that must arrive together to count as a load.
const loadRows = 32

// historyLoads holds, for each partition, the time until which more past events are expected there. The lanes of a pipe, or the
// producers of a Kafka topic, fill the partitions at different speeds. In the order of arrival their rows would be hours apart.
type historyLoads []time.Time

// isHistory reports whether a batch holds many past events. The rows of a source.Write do not count, because they arrive in order.
func (a *partitionReadResult) isHistory(now time.Time) bool {
	if len(a.rows) < loadRows || a.writes[len(a.writes)-1].Of > 0 {
		return false
	}
	last := a.rows[len(a.rows)-1].Time
	return last != order.NoTime && last < now.Add(-clockSlack).UnixMilli()
}

// extend records that partition p has got past events. At the start of a load they are expected in all partitions.
func (l historyLoads) extend(p int, now time.Time) {
	begins := !slices.ContainsFunc(l, now.Before)
	for q := range l {
		if begins || q == p {
			l[q] = now.Add(writeTimeout)
		}
	}
}

// await makes m wait for the partitions that are being loaded. It returns the time at which the first wait ends, or zero.
func (l historyLoads) await(m *order.Merge, now time.Time) (next time.Time) {
	for p, until := range l {
		m.Await(p, now.Before(until))
		if now.Before(until) {
			next = earlierDeadline(next, until)
		}
	}
	return next
}
