package sim

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	pscore "github.com/tidemill/tidemill/ps/core"
	trainercore "github.com/tidemill/tidemill/trainer/core"
	workercore "github.com/tidemill/tidemill/worker/core"
)

// workerNode is a simulated worker. It runs the real state machine (package worker/core) once for each partition that
// it owns, and models the code that worker.Worker has around it.
type workerNode struct {
	w     *World
	n     *node
	asg   tidemill.Assignment
	ends  []int64 // last received end offset of each log
	loops map[int]*workerLoop
}

type workerLoop struct {
	workercore.Core
	epoch      uint64
	generation uint64
	routes     uint64
	pss        []string
	source     int   // the job's partition that the loop reads; −1 if it reads a share of the merged partitions
	lane       *lane // the loop's share of the merged partitions; nil if it trains a single partition
	first      int64 // first offset of the partition or lane that the loop trains
	end        int64 // end offset in a bounded job; −1 otherwise

	rows    []uint64 // the rows of the batch that is being pulled
	pushed  []uint64 // the rows of the batch that was computed last
	have    tidemill.Range
	waiting []workercore.Effect       // requests to parameter servers that wait until the batch's rows have been read
	held    map[int]workercore.Effect // pushes that will be sent with the next pull, by parameter server
	pulled  uint64
	grad    uint64
	pages   windowPages // the pages that were pulled for rows
	written windowPages // the pages that the batch that was computed last pushes

	joined  bool
	welcome bool // true once the trainer has sent the loop its position
	offers  []wire.Offer
	upTo    int64 // offset after the last batch offered to the trainer
	pending int64 // time at which the partial batch at the log's end was first seen; 0 if there is none
	relinks bool  // true while a reconnection to the trainer is pending
}

func newWorkerNode(w *World, n *node) *workerNode {
	return &workerNode{w: w, n: n, loops: map[int]*workerLoop{}}
}

// loopsInPartitionOrder returns the loops, ordered by partition.
func (k *workerNode) loopsInPartitionOrder() []*workerLoop {
	var out []*workerLoop
	for _, p := range sortedKeys(k.loops) {
		out = append(out, k.loops[p])
	}
	return out
}

func (k *workerNode) onAssignment(a tidemill.Assignment) {
	if a.Seq <= k.asg.Seq {
		return
	}
	leader := k.asg.Leader.ID
	k.asg = a
	for p := range k.loops {
		if p >= len(a.Partitions) || a.Partitions[p].Member != k.n.id() {
			delete(k.loops, p)
		}
	}
	if a.State != tidemill.JobRunning && a.State != tidemill.JobPaused {
		clear(k.loops)
		return
	}
	for p, o := range a.Partitions {
		if o.Member != k.n.id() {
			continue
		}
		l := k.loops[p]
		if l == nil || l.epoch != o.Epoch || l.generation != a.Generation || l.routes != a.Routes() {
			pss := a.PSes()
			l = &workerLoop{
				Core:  *workercore.New(workercore.Config{Partition: p, Staleness: k.w.cfg.Staleness, PS: len(pss), Overlap: true}),
				epoch: o.Epoch, generation: a.Generation, routes: a.Routes(), pss: pss, end: -1, held: map[int]workercore.Effect{},
			}
			parts := order.NewPartitionLaneMap(&a)
			if l.source, l.first = parts.Partition(p), partitionOrLaneStart(&a, p); l.source < 0 {
				l.lane = &lane{number: p, parts: parts}
			} else if end := a.Origin(l.source).End; end != 0 {
				l.end = end
			}
			k.loops[p] = l
			k.step(p, l, &workercore.Event{Kind: workercore.Begin})
		} else if l.joined && leader != a.Leader.ID {
			k.reportPositionAndOffer(p, l, true)
		}
	}
}

// knowsEndOffset reports whether the worker has received the end offset of the partition that a training loop reads. A loop
// over merged partitions has no single end offset.
func (k *workerNode) knowsEndOffset(l *workerLoop) bool {
	return l.lane == nil && k.w.logIndexOfPartition(l.source) < len(k.ends)
}

// setEndOffsets records the current end offsets of the logs.
func (k *workerNode) setEndOffsets(ends []int64) {
	before := len(k.ends)
	k.ends = ends
	for _, p := range sortedKeys(k.loops) {
		// Also report a partition whose end offset has just become known, even if it has no new rows: the trainer must
		// learn that the partition has reached its end.
		if l := k.loops[p]; l.joined && l.lane == nil && (k.addNewRowsToOffer(p, l) || k.w.logIndexOfPartition(l.source) >= before) {
			k.reportPositionAndOffer(p, l, false)
		}
	}
}

func (k *workerNode) step(p int, l *workerLoop, ev *workercore.Event) {
	if k.loops[p] != l {
		return
	}
	effects := slices.Clone(l.Step(ev))
	for _, e := range effects {
		switch e.Kind {
		case workercore.SendFence, workercore.SendPull, workercore.SendPush:
			if travelsWithPull(&e, effects) {
				l.held[e.PS] = e
				continue
			}
			d := int64(0)
			if e.Again {
				d = 20*ms + k.w.messageDelay()
			}
			k.w.runOnNode(k.n, k.n.incarnation, d, func() { k.sendToServer(p, l, e) })
		case workercore.Joined:
			if !l.joined {
				l.upTo = e.Next
				if l.lane != nil {
					l.lane.end = e.Next
				}
			}
			l.joined = true
			k.w.checks.checkAckedBatch(k.w, l, p, e.Next)
			k.reportPositionAndOffer(p, l, true)
		case workercore.Compute:
			l.written, l.pages = l.pages, nil
			if l.written != nil {
				l.written.add(k.w.earlierRowsInRound(l.lane, e.Batch.Range))
				l.pulled += l.written.add(l.rows)
			}
			first := e.Batch.Range.First
			if l.lane != nil {
				l.grad = gradientOf(l.pulled, l.lane.rankOfOffset(first), 0)
			} else {
				l.grad = gradientOf(l.pulled, first, l.source)
			}
			l.pulled, l.pushed = 0, l.rows
			k.w.runOnNode(k.n, k.n.incarnation, 100+k.w.messageDelay()/4, func() { k.step(p, l, &workercore.Event{Kind: workercore.Computed}) })
		case workercore.Acked:
			k.w.checks.checkAckedBatch(k.w, l, p, e.Next)
			k.addNewRowsToOffer(p, l)
			k.reportPositionAndOffer(p, l, false)
		case workercore.Torn:
			k.w.tracef("%s finds partition %d torn", k.n.id(), p)
			k.sendReportToLeader(p, l, wire.Report{Torn: true})
		case workercore.Fault:
			k.sendReportToLeader(p, l, wire.Report{Fault: e.Err.Error()})
		case workercore.Over:
			delete(k.loops, p)
		}
	}
}

// travelsWithPull reports whether e is a push that shares a message with a pull among effects. A real worker sends them
// separately if the next rows are not at hand; here that happens in every fourth round.
func travelsWithPull(e *workercore.Effect, effects []workercore.Effect) bool {
	return e.Kind == workercore.SendPush && e.Batch.Number%4 != 0 &&
		slices.ContainsFunc(effects, func(o workercore.Effect) bool { return o.Kind == workercore.SendPull && o.PS == e.PS })
}

// sendToServer sends one of the core's requests to a parameter server. Before a pull, it reads the batch's rows.
func (k *workerNode) sendToServer(p int, l *workerLoop, e workercore.Effect) {
	if k.loops[p] != l {
		return
	}
	if e.Kind == workercore.SendPull && l.have != e.Batch.Range {
		l.waiting = append(l.waiting, e)
		if len(l.waiting) > 1 {
			return // a read of these rows is already in flight
		}
		k.readBatch(l, e.Batch.Range, func() bool { return k.loops[p] == l }, func(rows []uint64, err error) {
			if err != nil {
				k.step(p, l, &workercore.Event{Kind: workercore.Pulled, PS: e.PS, Err: err})
				return
			}
			l.rows, l.have = rows, e.Batch.Range
			all := l.waiting
			l.waiting = nil
			for _, e := range all {
				k.sendToServer(p, l, e)
			}
		})
		return
	}
	requests := []serverRequest{l.newRequest(p, &e)}
	if push, ok := l.held[e.PS]; ok && e.Kind == workercore.SendPull {
		delete(l.held, e.PS)
		requests = slices.Insert(requests, 0, l.newRequest(p, &push))
	}
	done := func(v any, err error) {
		var held wire.Held
		switch x := v.(type) {
		case wire.Held:
			held = x
		case pullReply:
			l.pulled += x.sum
			if l.lane != nil && k.w.cfg.hasWindowedAggregate() {
				if l.pages == nil {
					l.pages = windowPages{}
				}
				maps.Copy(l.pages, x.pages)
			}
		}
		for _, r := range requests {
			k.step(p, l, &workercore.Event{Kind: r.reply, PS: e.PS, Held: held, Err: err})
		}
	}
	if !k.n.holdsLease() {
		done(nil, fmt.Errorf("the session lease is lost: %w", tidemill.ErrFenced))
		return
	}
	k.w.sendRequest(k.n, l.pss[e.PS], requests[0].name, func(n *node, answer func(any, error)) { serveInOrder(n, requests, answer) }, done)
}

// serverRequest is a request to a parameter server.
type serverRequest struct {
	name  string // kind of message, for faults of the network
	event pscore.Event
	ids   []uint64
	reply workercore.EventKind
}

// newRequest returns the request of an effect of partition p.
func (l *workerLoop) newRequest(p int, e *workercore.Effect) serverRequest {
	r := serverRequest{event: pscore.Event{Generation: l.generation, Partition: p, Epoch: l.epoch, Round: e.Batch.Round, Routes: l.routes}}
	switch ev := &r.event; e.Kind {
	case workercore.SendFence:
		ev.Kind, r.reply, r.name = pscore.Fence, workercore.Fenced, "fence"
	case workercore.SendPull:
		ev.Kind, r.reply, r.name = pscore.Pull, workercore.Pulled, "pull"
		r.ids, ev.After = l.rows, e.Batch.Range.First
	case workercore.SendPush:
		ev.Kind, r.reply, r.name = pscore.Push, workercore.Pushed, "push"
		ev.Range, ev.Members = e.Batch.Range, slices.Clone(e.Batch.Members)
		ev.Floor, ev.Examples = e.Batch.Range.First, e.Batch.Range.Next-e.Batch.Range.First
		ev.Payload = gradient{slices.Clone(l.pushed), l.grad, l.generation, l.written}
	}
	return r
}

// serveInOrder carries out the requests of one message, up to the first that fails, and answers with the last result.
// Other events may come between them, and the stream may break there.
func serveInOrder(n *node, requests []serverRequest, answer func(any, error)) {
	if n.ps == nil {
		answer(nil, tidemill.ErrUnavailable)
		return
	}
	w := n.ps.w
	n.ps.handleRequest(requests[0].event, requests[0].ids, func(v any, err error) {
		switch {
		case err != nil || len(requests) == 1:
			answer(v, err)
		case !w.closing && w.randomBool(w.cfg.Loss+w.net.loss):
			answer(nil, fmt.Errorf("the stream broke: %w", tidemill.ErrUnavailable))
		default:
			w.runOnNode(n, n.incarnation, 0, func() { serveInOrder(n, requests[1:], answer) })
		}
	})
}

// onGrant handles a grant, the trainer's permission to train certain batches.
func (k *workerNode) onGrant(g wire.Grant) {
	l := k.loops[g.Partition]
	if l == nil || l.generation != g.Generation || l.epoch != g.Epoch || l.routes != g.Routes || !l.joined {
		return
	}
	l.welcome = true
	if g.Next > l.upTo {
		l.offers, l.upTo = nil, g.Next
	}
	// Remove the granted batches from those that are still on offer to the trainer.
	for len(l.offers) > 0 {
		f := &l.offers[0]
		n := min(f.Count, max(0, g.Next-f.First)/f.Step)
		f.First, f.Count = f.First+n*f.Step, f.Count-n
		if f.Count > 0 {
			break
		}
		l.offers = l.offers[1:]
	}
	fresh := k.addNewRowsToOffer(g.Partition, l)
	if g.Run.Count == 0 || fresh {
		k.reportPositionAndOffer(g.Partition, l, false)
	}
	if g.Run.Count == 0 {
		return
	}
	if l.lane != nil {
		if err := l.lane.addGrantedRows(&g, l.Next()); err != nil {
			k.sendReportToLeader(g.Partition, l, wire.Report{Fault: err.Error()})
			return
		}
	}
	k.step(g.Partition, l, &workercore.Event{Kind: workercore.Granted, Run: g.Run})
}

// linger is how long a partial batch at the log's end waits for more rows.
const linger = 50 * ms

// addNewRowsToOffer adds the newly readable rows to the batches that the worker offers to train. It reports whether there is a
// change to report to the trainer.
func (k *workerNode) addNewRowsToOffer(p int, l *workerLoop) (fresh bool) {
	if !l.welcome || !k.knowsEndOffset(l) {
		return false
	}
	extend := func(f wire.Offer) {
		fresh = true
		l.offers = append(l.offers, f)
		l.upTo = f.First + f.Step*f.Count
	}
	end := k.ends[k.w.logIndexOfPartition(l.source)]
	bounded := l.end >= 0
	if bounded {
		end = min(end, l.end)
	}
	if n := (end - l.upTo) / k.w.cfg.Batch; n > 0 {
		extend(wire.Offer{First: l.upTo, Step: k.w.cfg.Batch, Count: n})
		l.pending = 0
	}
	rest := end - l.upTo
	switch {
	case rest <= 0:
		l.pending = 0
	case bounded && end == l.end:
		extend(wire.Offer{First: l.upTo, Step: rest, Count: 1})
	case l.pending == 0:
		l.pending = k.w.now
		fresh = true
		k.w.runOnNode(k.n, k.n.incarnation, linger, func() {
			if k.loops[p] == l && k.addNewRowsToOffer(p, l) {
				k.reportPositionAndOffer(p, l, false)
			}
		})
	case k.w.now-l.pending >= linger:
		extend(wire.Offer{First: l.upTo, Step: rest, Count: 1})
		l.pending = 0
	}
	return fresh
}

// reportPositionAndOffer sends the leading trainer a partition's position, and all batches that the worker offers to train.
func (k *workerNode) reportPositionAndOffer(p int, l *workerLoop, joined bool) {
	k.sendReportToLeader(p, l, wire.Report{
		Joined: joined, Next: l.Next(), Acked: l.Next(), Offers: slices.Clone(l.offers), AtEnd: l.welcome && k.knowsEndOffset(l), End: l.upTo,
	})
}

// sendReportToLeader sends a report over the link to the leader. If the link breaks, the full state is sent again over the next
// link.
func (k *workerNode) sendReportToLeader(p int, l *workerLoop, r wire.Report) {
	r.Partition, r.Generation, r.Epoch, r.Routes = p, l.generation, l.epoch, l.routes
	k.w.sendRequest(k.n, k.asg.Leader.ID, "report", func(n *node, answer func(any, error)) {
		if n.trainer == nil || n.trainer.core == nil {
			answer(nil, fmt.Errorf("this trainer is not the leader: %w", tidemill.ErrUnavailable))
			return
		}
		n.trainer.step(&trainercore.Event{Kind: trainercore.ReportIn, Report: r})
		answer(nil, nil)
	}, func(_ any, err error) {
		if err == nil || k.loops[p] != l {
			return
		}
		last := r.Torn || r.Fault != ""
		if !last && l.relinks {
			return
		}
		l.relinks = l.relinks || !last
		k.w.runOnNode(k.n, k.n.incarnation, 20*ms, func() {
			switch {
			case k.loops[p] != l:
			case last:
				k.sendReportToLeader(p, l, r)
			case l.joined:
				l.relinks = false
				k.reportPositionAndOffer(p, l, true)
			}
		})
	})
}
