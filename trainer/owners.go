package trainer

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/trainer/core"
)

// told is the state of a job when its core was last told about the members.
type told struct {
	pool      *pool
	events    int64  // count of the job's activity
	lacksRoom string // the result of lacksRoom
}

// tellMembers tells the core who may own what of the job, unless neither the members nor the job have changed since the last time.
func (r *run) tellMembers(ctx context.Context) {
	now := told{pool: r.t.members.pool(r.t.cfg.Member.ID, needOf(&r.spec)), events: r.activity.count()}
	if now == r.told {
		return
	}
	ev := r.members(now.pool)
	r.t.mu.Lock()
	size := r.size
	r.t.mu.Unlock()
	room := func(id string) (int64, bool) { return r.t.members.room(id, r.job) }
	if now.lacksRoom = lacksRoom(size, r.core.Assignment().Shards, ev.PS, room); now.lacksRoom != "" {
		if r.told.lacksRoom == "" {
			r.log.Warn("the job waits", "for", now.lacksRoom)
			defer func(cause string) { r.cause = cause }(causeOf(ev, r.core.Assignment().Shards)) // it names only the servers that are gone
		}
		ev.PS = nil
	}
	r.told = now
	r.noteLacks(now.pool, now.lacksRoom)
	r.step(ctx, ev)
}

// members is the event that says who of a pool may own what of the job.
func (r *run) members(p *pool) *core.Event {
	ev := &core.Event{Kind: core.Members, Workers: p.workers, PS: p.ps, Profiles: p.profiles, Leaving: p.leaving}
	// Of more than the job wants, those that own something stay.
	a := r.core.Assignment()
	if n := r.spec.Train.PS; n > 0 && len(p.ps) > n {
		ev.PS = chosen(r.job, slices.Clone(p.ps), n, a.Shards)
	}
	if n := r.spec.Train.Parallelism; n > 0 && len(p.workers) > n {
		ev.Workers = make(map[string]int, n)
		for _, w := range chosen(r.job, slices.Sorted(maps.Keys(p.workers)), n, a.Partitions) {
			ev.Workers[w] = p.workers[w]
		}
	}
	return ev
}

// onOneNode reports whether a job gets one server and one worker. The rounds of auto are too small to gain from more, unless the job
// asks for them.
func onOneNode(s *tidemill.Spec) bool {
	return s.Architecture.Kind == tidemill.Auto && s.Train.PS <= 1 && s.Train.Parallelism <= 1 && s.Train.Lanes <= 1
}

// denseByShard returns the number of dense parameters in each of v shards.
func denseByShard(tensors []snapshot.TensorLayout, v int) []int {
	dense := make([]int, v)
	for _, t := range tensors {
		for b := range t.Blocks() {
			dense[tidemill.BlockShard(t.Name, b, v)] += t.BlockLen(b)
		}
	}
	return dense
}

// chosen returns n of names, which are sorted: owners before others, and by the job's lot among equals.
func chosen(job string, names []string, n int, owners []tidemill.Owner) []string {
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
