package sim

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
)

// broker models the stream of internal/stream/source, with one log per partition. Producers append with idempotency keys, and
// workers read by offset. An append is acknowledged once it is durable. An append with a known key adds no rows.
type broker struct {
	w    *World
	keys map[string]appendedRange
	lied bool
	// durable holds, for each partition, the offset below which rows survive a crash. Later rows were acknowledged
	// while fsync falsely reported success.
	durable []int64
}

type appendedRange struct {
	partition int
	rng       tidemill.Range
}

func newBroker(w *World) *broker {
	b := &broker{w: w, keys: map[string]appendedRange{}}
	for p := range w.log {
		b.durable = append(b.durable, int64(len(w.log[p])))
	}
	return b
}

// simulatePowerCut simulates a power cut. It discards the rows that were acknowledged while fsync falsely reported success.
func (b *broker) simulatePowerCut() {
	for p, end := range b.durable {
		if int64(len(b.w.log[p])) > end {
			b.lied = true
			b.w.tracef("the stream has lost rows of partition %d from %d on", p, end)
			b.w.log[p] = b.w.log[p][:end]
		}
	}
	for _, key := range sortedKeys(b.keys) {
		if a := b.keys[key]; a.rng.Next > b.durable[a.partition] {
			delete(b.keys, key)
		}
	}
}

// append adds rows to partition p and returns their offsets. If the key is known, it only returns the earlier offsets.
func (b *broker) append(p int, key string, rows []uint64, lying bool) tidemill.Range {
	if a, ok := b.keys[key]; ok {
		return a.rng
	}
	first := int64(len(b.w.log[p]))
	b.w.log[p] = append(b.w.log[p], rows...)
	r := tidemill.Range{First: first, Next: int64(len(b.w.log[p]))}
	b.keys[key] = appendedRange{p, r}
	if !lying && b.durable[p] == first {
		b.durable[p] = r.Next
	}
	return r
}

// sendEndOffsets sends the end offsets of all logs to a worker. The message may be delayed or lost.
func (b *broker) sendEndOffsets(n *node) {
	log := b.w.nodes["log"]
	if !log.up || log.pausedUntil > b.w.now {
		return
	}
	ends := make([]int64, len(b.w.log))
	for p, rows := range b.w.log {
		ends[p] = int64(len(rows))
	}
	b.w.send(log, n.id(), "watch", func(n *node) {
		if n.worker != nil {
			n.worker.setEndOffsets(ends)
		}
	})
}

// read fetches the rows of r for a node, and retries until it succeeds or active returns false. The broker delivers the
// rows in pieces and sometimes repeats rows. The reader drops duplicates by offset.
func (b *broker) read(n *node, p int, r tidemill.Range, active func() bool, done func(rows []uint64, err error)) {
	var have []uint64
	pos := r.First
	var fetchNext func()
	fetchNext = func() {
		from := pos
		b.w.sendRequest(n, "log", "log", func(_ *node, answer func(any, error)) {
			end := int64(len(b.w.log[p]))
			if r.Next > end {
				answer(nil, fmt.Errorf("the log of partition %d ends at %d: %w", p, end, tidemill.ErrCorrupt))
				return
			}
			first, next := from, r.Next
			if !b.w.cfg.Steady {
				first -= b.w.rng.Int64N(min(from, 3) + 1) // redeliver up to three earlier rows
				next = from + 1 + b.w.rng.Int64N(r.Next-from)
			}
			answer(deliveredRows{first, slices.Clone(b.w.log[p][first:next])}, nil)
		}, func(v any, err error) {
			if !active() {
				return
			}
			if err != nil {
				if b.lied {
					done(nil, err)
					return
				}
				b.w.runOnNode(n, n.incarnation, 20*ms, func() {
					if active() {
						fetchNext()
					}
				})
				return
			}
			if x := v.(deliveredRows); x.first+int64(len(x.rows)) > pos {
				have = append(have, x.rows[pos-x.first:]...)
				pos = x.first + int64(len(x.rows))
			}
			if pos < r.Next {
				fetchNext()
				return
			}
			done(have, nil)
		})
	}
	fetchNext()
}

// deliveredRows is a run of consecutive rows that the broker delivers at once.
type deliveredRows struct {
	first int64
	rows  []uint64
}
