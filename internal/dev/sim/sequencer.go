package sim

import (
	"cmp"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
	trainercore "github.com/tidemill/tidemill/trainer/core"
)

// rowTime returns the time of a row of the job's topic. Times ascend within a partition, at a rate that differs between partitions.
// No two rows have the same time.
func (w *World) rowTime(partition int, offset int64) int64 {
	key := tidemill.Mix(w.cfg.Seed<<8 + uint64(partition))
	stride := 1 + key%7
	return (offset*int64(stride)+int64(tidemill.Mix(key+uint64(offset))%stride))<<8 + int64(partition)
}

// sortedByTime returns all rows of the job's topic in the order of their times.
func (w *World) sortedByTime() []uint64 {
	type row struct {
		time int64
		id   uint64
	}
	var rows []row
	for p, log := range w.topic {
		for offset, id := range w.log[log] {
			rows = append(rows, row{w.rowTime(p, int64(offset)), id})
		}
	}
	slices.SortFunc(rows, func(a, b row) int { return cmp.Compare(a.time, b.time) })
	ids := make([]uint64, len(rows))
	for i, r := range rows {
		ids[i] = r.id
	}
	return ids
}

// sequencer merges the topic's partitions into one log with a real order.Merge, and models the code that package
// trainer has around it. It reads each partition in pieces of random size, and sends the trainer's state machine one
// result at a time.
type sequencer struct {
	t       *trainerNode
	core    *trainercore.Core
	number  int64
	cfg     order.MergeConfig
	merge   *order.Merge // merges the partitions; nil until the topic's end is known
	stopped bool

	read, end tidemill.Cut // For each partition, read is the offset below which rows were added to the merge, and end is the known end offset.
	reading   []bool       // true while a read is in flight, indexed by partition

	rank, due int64 // Positions in the merged log: rank is the next one to take, and all rows below due have waited for the linger time.
	sent      trainercore.Event
	sending   bool // true while the last event sent has not reached the trainer's state machine
}

// startSequencer starts a new sequencer, which merges the topic's partitions, for the effect trainercore.Sequence. The
// previous sequencer stops a little later, so the trainer may still get its results.
func (t *trainerNode) startSequencer(core *trainercore.Core, e *trainercore.Effect) {
	if old := t.seq; old != nil {
		old.runAfter(40*t.w.messageDelay(), func() { old.stopped = true })
	}
	a := core.Assignment()
	t.seq = &sequencer{
		t: t, core: core, number: e.Number, cfg: order.MergeConfigFor(&a, e.Cut), rank: e.Next, read: e.Cut.Clone(), reading: make([]bool, len(e.Cut)),
	}
	t.seq.pollEndOffsets()
}

func (s *sequencer) isRunning() bool { return !s.stopped && s.t.core == s.core }

// runAfter calls f after the delay d, if the sequencer is still running.
func (s *sequencer) runAfter(d int64, f func()) {
	s.t.w.runOnNode(s.t.n, s.t.n.incarnation, d, func() {
		if s.isRunning() {
			f()
		}
	})
}

// pollEndOffsets requests the topic's end offsets. It repeats the request periodically unless the job is bounded.
func (s *sequencer) pollEndOffsets() {
	w := s.t.w
	w.sendRequest(s.t.n, "log", "log", func(_ *node, answer func(any, error)) { answer(w.topicEndOffsets(), nil) }, func(v any, err error) {
		if !s.isRunning() {
			return
		}
		if err != nil || !s.cfg.Bounded {
			s.runAfter(watchEvery, s.pollEndOffsets)
		}
		if err != nil {
			return
		}
		s.end = v.(tidemill.Cut)
		if s.merge == nil {
			s.merge = order.NewMerge(s.cfg, s.end)
		}
		for p := range s.read {
			s.fetchPartitionRows(p)
		}
		s.reportToCore()
	})
}

// fetchPartitionRows adds the next piece of a partition to the merge. Rows after the backlog are held back for a random time.
func (s *sequencer) fetchPartitionRows(p int) {
	w, end := s.t.w, s.end[p]
	if s.reading[p] || s.read[p] >= end {
		return
	}
	piece := tidemill.Range{First: s.read[p], Next: min(end, s.read[p]+1+w.rng.Int64N(40))}
	s.reading[p] = true
	w.broker.read(s.t.n, w.topic[p], piece, s.isRunning, func(_ []uint64, err error) {
		if err != nil {
			s.t.postEventToCore(s.core, trainercore.Event{Kind: trainercore.Stop, Final: tidemill.JobFailed, Reason: err.Error()})
			return
		}
		var rows []order.Row
		for offset := piece.First; offset < piece.Next; offset++ {
			t := w.rowTime(p, offset)
			// coarsen the event times so that many are equal; the write times break the ties
			rows = append(rows, order.Row{Offset: offset, Time: t >> 10, Written: t})
		}
		s.merge.Add(p, rows, piece.Next, end)
		s.read[p], s.reading[p] = piece.Next, false
		release := func() {
			s.merge.Release(p, piece.Next)
			s.reportToCore()
		}
		if p < len(s.cfg.Backlog) && piece.Next <= s.cfg.Backlog[p] {
			release()
		} else {
			s.runAfter(w.rng.Int64N(linger/2), release)
		}
		s.fetchPartitionRows(p)
	})
}

// reportToCore reports the next rows of the merged log, or any change of state, to the trainer's state machine. Until the merge
// has caught up with the topic, it reports no further rows as having waited for the linger time.
func (s *sequencer) reportToCore() {
	if s.sending {
		return
	}
	picks, rows := s.merge.Take(nil, 1+s.t.w.rng.Int64N(60))
	ev := trainercore.Event{Kind: trainercore.Ordered, Number: s.number, Picks: picks, Due: s.sent.Due, CaughtUp: s.merge.CaughtUp()}
	if ev.CaughtUp {
		ev.Due = s.due
	}
	if rows == 0 && ev.Due == s.sent.Due && ev.CaughtUp == s.sent.CaughtUp {
		return
	}
	s.rank += rows
	if rows > 0 {
		rank := s.rank
		s.runAfter(linger, func() {
			s.due = max(s.due, rank)
			s.reportToCore()
		})
	}
	s.sent, s.sending = ev, true
	s.runAfter(s.t.w.messageDelay(), func() {
		s.t.step(&ev)
		s.sending = false
		s.reportToCore()
	})
}
