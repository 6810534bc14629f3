package trainer

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/trainer/core"
)

// membersEventInput is the input from which the core's last Members event was built.
type membersEventInput struct {
	pool     *eligibleMembers
	events   int64  // the job's activity count when the event was built
	shortage string // description of the parameter servers' lack of memory, from memoryShortage; empty if they have enough
}

// updateMembers sends the core the members that may own parts of the job, unless neither the members nor the job have
// changed since the last call.
func (r *jobRunner) updateMembers(ctx context.Context) {
	now := membersEventInput{pool: r.t.members.eligibleFor(r.t.cfg.Member.ID, requiredCapabilitiesOf(&r.spec)), events: r.activity.count()}
	if now == r.lastView {
		return
	}
	ev := r.membersEvent(now.pool)
	r.t.mu.Lock()
	size := r.size
	r.t.mu.Unlock()
	room := func(id string) (int64, bool) { return r.t.members.availableTableMemory(id, r.job) }
	if now.shortage = memoryShortage(size, r.core.Assignment().Shards, ev.PS, room); now.shortage != "" {
		if r.lastView.shortage == "" {
			r.log.Warn("the job waits", "for", now.shortage)
			// Determine the cause of the rewind before the servers are removed from the event, so that it names only
			// those that are really gone.
			defer func(cause string) { r.cause = cause }(rewindCause(ev, r.core.Assignment().Shards))
		}
		ev.PS = nil
	}
	r.lastView = now
	r.reportMissingMembers(now.pool, now.shortage)
	r.step(ctx, ev)
}

// membersEvent returns the Members event that lists the members of a pool that may own parts of the job.
func (r *jobRunner) membersEvent(p *eligibleMembers) *core.Event {
	ev := &core.Event{Kind: core.Members, Workers: p.workers, PS: p.ps, Profiles: p.profiles, Leaving: p.leaving}
	// If the pool has more members than the job wants, current owners are preferred.
	a := r.core.Assignment()
	if n := r.spec.Train.PS; n > 0 && len(p.ps) > n {
		ev.PS = chooseMembersForJob(r.job, slices.Clone(p.ps), n, a.Shards)
	}
	if n := r.spec.Train.Parallelism; n > 0 && len(p.workers) > n {
		ev.Workers = make(map[string]int, n)
		for _, w := range chooseMembersForJob(r.job, slices.Sorted(maps.Keys(p.workers)), n, a.Partitions) {
			ev.Workers[w] = p.workers[w]
		}
	}
	return ev
}

// jobUsesOneNode reports whether a job gets one server and one worker. That is the default for architecture auto, whose
// rounds are too small to gain from more nodes. The spec can ask for more.
func jobUsesOneNode(s *tidemill.Spec) bool {
	return s.Architecture.Kind == tidemill.Auto && s.Train.PS <= 1 && s.Train.Parallelism <= 1 && s.Train.Lanes <= 1
}

// fillNodeCountLimits fills in the limits that a job's spec puts on its nodes.
func fillNodeCountLimits(s *tidemill.Spec, live *wire.JobLive) {
	live.OneNode, live.MostWorkers = jobUsesOneNode(s), s.Train.Parallelism
}

// denseParamCountsByShard returns the number of dense parameters in each of v shards.
func denseParamCountsByShard(tensors []snapshot.TensorLayout, v int) []int {
	dense := make([]int, v)
	for _, t := range tensors {
		for b := range t.Blocks() {
			dense[tidemill.BlockShard(t.Name, b, v)] += t.BlockLen(b)
		}
	}
	return dense
}

// chooseMembersForJob returns n of the sorted names. It prefers current owners, and breaks ties by core.Lot.
func chooseMembersForJob(job string, names []string, n int, owners []tidemill.Owner) []string {
	owns := func(name string) bool {
		return slices.ContainsFunc(owners, func(o tidemill.Owner) bool { return o.Member == name })
	}
	slices.SortStableFunc(names, func(a, b string) int {
		switch x, y := owns(a), owns(b); {
		case x && !y:
			return -1
		case y && !x:
			return 1
		}
		return cmp.Compare(core.Lot(job, b, 1), core.Lot(job, a, 1))
	})
	names = names[:n]
	slices.Sort(names)
	return names
}
