package sim

import (
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
	trainercore "github.com/tidemill/tidemill/trainer/core"
)

// clients models the users that submit jobs, append rows, promote versions and request predictions. They retry failed
// requests, and record the ones that were acknowledged.
type clients struct {
	produced    map[string]producedBatch // acknowledged appends by key
	submitted   map[string]bool          // names of the jobs whose submission was acknowledged
	promoted    map[string]bool          // reasons of the acknowledged promotions and releases
	predictions int
	tries       int
}

type producedBatch struct {
	partition int
	rng       tidemill.Range
	rows      []uint64
}

// maxTries is the number of attempts after which a client gives up.
const maxTries = 12

// submit submits the simulated job.
func (c *clients) submit(w *World) {
	n := w.nodes["client"]
	a := tidemill.Assignment{Job: jobName, State: tidemill.JobSubmitted, Lineage: "only", Cut: make(tidemill.Cut, w.cfg.Partitions)}
	a.Spec.Model, a.Spec.Shards = modelName, w.cfg.Shards
	a.Spec.Stream.Topic = topicName
	a.Spec.Train = tidemill.TrainSpec{Batch: int(w.cfg.Batch), Lanes: w.cfg.Lanes, Round: w.cfg.Round, FirstBatch: w.cfg.FirstBatch}
	if order.NeedsMergedLog(&a.Spec.Train, len(w.topic)) {
		a.Spec.Train.Backlog = w.topicEndOffsets()
	}
	if w.cfg.Bounded {
		a.Spec.Train.End = w.topicEndOffsets()
		if !w.cfg.Steady {
			a.Proof = a.Spec.Train.End.Rows() * 4 / 5
		}
	}
	c.retryRequest(w, n, 1<<30, "kv", func(_ *node, answer func(any, error)) {
		if w.records.rev == 0 {
			w.records = assignmentRecord{rev: 1, asg: a}
		}
		answer(nil, nil)
	}, func(any) { c.submitted = map[string]bool{jobName: true} })
}

// retryRequest repeats a call until it succeeds, at most tries times.
func (c *clients) retryRequest(w *World, n *node, tries int, to string, serve func(n *node, answer func(any, error)), done func(any)) {
	w.sendRequest(n, to, "client", serve, func(v any, err error) {
		if err == nil {
			done(v)
			return
		}
		if tries > 1 {
			w.runOnNode(n, n.incarnation, 50*ms, func() { c.retryRequest(w, n, tries-1, to, serve, done) })
		}
	})
}

// leader returns the trainer to which clients send requests: the first one that considers itself the leader.
func (w *World) leader() string {
	for _, n := range w.runningNodes("t") {
		if n.trainer != nil && n.trainer.leads {
			return n.id()
		}
	}
	return "t1"
}

// produce appends rows to a partition of the job's topic, with a new idempotency key.
func (c *clients) produce(w *World, partition, count int) {
	if partition >= len(w.topic) {
		return
	}
	p := w.topic[partition]
	n := w.nodes["client"]
	c.tries++
	key := fmt.Sprintf("client/%09d", c.tries)
	rows := w.generateRows(count)
	c.retryRequest(w, n, maxTries, "log", func(_ *node, answer func(any, error)) {
		answer(w.broker.append(p, key, rows, w.disk.lying > 0), nil)
	}, func(v any) {
		if c.produced == nil {
			c.produced = map[string]producedBatch{}
		}
		c.produced[key] = producedBatch{p, v.(tidemill.Range), rows}
	})
}

// promote requests the manual promotion of an arbitrary version, or the end of a manual choice if release is true.
func (c *clients) promote(w *World, release bool) {
	n := w.nodes["client"]
	c.tries++
	why := fmt.Sprintf("try %0*d", 1+c.tries%7, c.tries)
	var try func(left int)
	try = func(left int) {
		c.retryRequest(w, n, 1, w.leader(), func(n *node, answer func(any, error)) {
			if n.trainer == nil || n.trainer.val == nil {
				answer(nil, fmt.Errorf("this trainer is not the leader: %w", tidemill.ErrNotReady))
				return
			}
			n.trainer.val.queueOrder(release, "client", why, answer)
		}, func(any) {
			if c.promoted == nil {
				c.promoted = map[string]bool{}
			}
			c.promoted[why] = true
		})
		if left > 1 {
			w.runOnNode(n, n.incarnation, 2*rpcLimit, func() {
				if !c.promoted[why] {
					try(left - 1)
				}
			})
		}
	}
	try(3)
}

// predict requests a prediction from a replica.
func (c *clients) predict(w *World, to string) {
	c.retryRequest(w, w.nodes["client"], 2, to, func(n *node, answer func(any, error)) {
		if n.serving == nil {
			answer(nil, fmt.Errorf("no server: %w", tidemill.ErrUnavailable))
			return
		}
		n.serving.predict(answer)
	}, func(v any) {
		c.predictions++
		w.checks.checkPrediction(w, to, v.(int64))
	})
}

// sendToLeader sends an event to the state machine of the leading trainer, as a client request.
func (c *clients) sendToLeader(w *World, ev trainercore.Event) {
	c.retryRequest(w, w.nodes["client"], maxTries, w.leader(), func(n *node, answer func(any, error)) {
		if n.trainer == nil || n.trainer.core == nil {
			answer(nil, fmt.Errorf("this trainer is not the leader: %w", tidemill.ErrNotReady))
			return
		}
		e := ev
		n.trainer.step(&e)
		answer(nil, nil)
	}, func(any) {})
}

// driveJobToEnd drives the job to its end. It periodically resumes a paused job, requests snapshots, and stops an unbounded
// job once all rows are committed.
func (c *clients) driveJobToEnd(w *World) {
	a := &w.records.asg
	if w.records.rev > 0 && !tidemill.JobOver(a.State) {
		whole := w.checks.cut != nil && len(w.checks.cut) == len(a.Cut)
		for p, next := range w.checks.cut {
			whole = whole && next >= int64(len(w.partitionLog(p)))
		}
		switch {
		case a.State == tidemill.JobPaused:
			c.sendToLeader(w, trainercore.Event{Kind: trainercore.Resume})
		case a.Spec.Train.End != nil:
		case whole:
			c.sendToLeader(w, trainercore.Event{Kind: trainercore.Stop, Final: tidemill.JobFinished})
		default:
			c.sendToLeader(w, trainercore.Event{Kind: trainercore.Due})
		}
	}
	w.runOnNode(w.nodes["client"], w.nodes["client"].incarnation, watchEvery, func() { c.driveJobToEnd(w) })
}
