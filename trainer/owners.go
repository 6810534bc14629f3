package trainer

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/trainer/core"
)

// members is the event that says who may own what of the job.
func (r *run) members() *core.Event {
	workers, ps, _ := r.t.members.alive()
	leaving := r.t.members.leavers()
	ps = slices.DeleteFunc(ps, func(id string) bool { return leaving[id] })
	for w := range workers {
		if leaving[w] {
			delete(workers, w)
		}
	}
	ps, profiles := able(&r.spec, workers, ps, r.t.members.profiles())
	workers, ps = r.within(workers, ps)
	// Of more than the job wants, those that own something stay.
	a := r.core.Assignment()
	if n := r.spec.Train.PS; n > 0 && len(ps) > n {
		ps = chosen(r.job, ps, n, a.Shards)
	}
	if n := r.spec.Train.Parallelism; n > 0 && len(workers) > n {
		keep := chosen(r.job, slices.Sorted(maps.Keys(workers)), n, a.Partitions)
		maps.DeleteFunc(workers, func(w string, _ int) bool { return !slices.Contains(keep, w) })
	}
	return &core.Event{Kind: core.Members, Workers: workers, PS: ps, Profiles: profiles, Leaving: leaving}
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
