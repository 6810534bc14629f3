package core

import (
	"maps"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/numerics"
)

// This file is the part of Core that pins a job's numeric profile. At staleness 0 all members of a job must compute
// bit-identical results, so the profile changes only at a cut (PROTOCOL 18).

// liveMembers lists the live members, according to the last Members event.
type liveMembers struct {
	workers  map[string]int
	ps       []string
	profiles map[string][]string // each member's profiles, fastest first; a member without any is assumed to offer all
}

// supportsProfile reports whether a member can compute with a profile.
func (r *liveMembers) supportsProfile(member, profile string) bool {
	have := r.profiles[member]
	return profile == "" || len(have) == 0 || slices.Contains(have, profile)
}

// canHoldParameters reports whether a parameter server can hold the parameters of a job with the given numeric profile. With a GPU
// profile, the server need not compute with that profile itself.
func (r *liveMembers) canHoldParameters(ps, profile string) bool {
	return r.supportsProfile(ps, profile) || (numerics.OnGPU(profile) && slices.Contains(r.profiles[ps], tidemill.Holding))
}

// setEligibleMembers sets c.workerSlots and c.eligibleServers to the live members that suit the job's profile.
func (c *Core) setEligibleMembers() {
	c.workerSlots = maps.Clone(c.members.workers)
	if c.workerSlots == nil {
		c.workerSlots = map[string]int{}
	}
	maps.DeleteFunc(c.workerSlots, func(w string, _ int) bool { return !c.members.supportsProfile(w, c.assignment.Profile) })
	c.eligibleServers = slices.DeleteFunc(slices.Clone(c.members.ps), func(p string) bool { return !c.members.canHoldParameters(p, c.assignment.Profile) })
	slices.Sort(c.eligibleServers)
}

// pinProfile chooses the profile of a new generation. It keeps the previous profile if some worker and some parameter server
// offer it. Otherwise it takes the fastest of the profiles that most workers offer, and a GPU's in a tie.
func (c *Core) pinProfile() {
	if c.cfg.Staleness != 0 {
		c.assignment.Profile = ""
	} else if c.countProfileWorkers(c.assignment.Profile) == 0 || c.assignment.Profile == "" {
		c.assignment.Profile = c.bestProfile()
	}
	c.setEligibleMembers()
}

// countProfileWorkers returns the number of workers that offer a profile, or 0 if no parameter server suits it.
func (c *Core) countProfileWorkers(profile string) int {
	if !slices.ContainsFunc(c.members.ps, func(p string) bool { return c.members.canHoldParameters(p, profile) }) {
		return 0
	}
	n := 0
	for w := range c.members.workers {
		if c.members.supportsProfile(w, profile) {
			n++
		}
	}
	return n
}

// bestProfile returns the best profile for a new generation, or the current one if no profile is on offer.
func (c *Core) bestProfile() string {
	type candidate struct{ workers, rank int } // rank is the profile's worst position in any worker's list, where 0 is fastest
	all := map[string]candidate{}
	for w := range c.members.workers {
		for rank, p := range c.members.profiles[w] {
			if p == tidemill.Holding {
				continue
			}
			all[p] = candidate{c.countProfileWorkers(p), max(rank, all[p].rank)}
		}
	}
	order := slices.SortedFunc(maps.Keys(all), func(a, b string) int {
		x, y := all[a], all[b]
		if x.workers != y.workers {
			return y.workers - x.workers
		}
		if x.rank != y.rank {
			return x.rank - y.rank
		}
		switch onA, onB := numerics.OnGPU(a), numerics.OnGPU(b); {
		case onA && !onB:
			return -1
		case onB && !onA:
			return 1
		}
		return strings.Compare(a, b)
	})
	if len(order) > 0 && all[order[0]].workers > 0 {
		return order[0]
	}
	return c.assignment.Profile
}

// needsOtherNumericProfile reports whether the remaining members cannot run the job with its profile, but could with another.
func (c *Core) needsOtherNumericProfile() bool {
	return c.cfg.Staleness == 0 && c.assignment.Profile != "" && c.countProfileWorkers(c.assignment.Profile) == 0 && c.bestProfile() != c.assignment.Profile
}

// ProfileOf returns the profile to record with a snapshot: the job's pinned profile or, if it has none, the profile
// that the caller passes.
func ProfileOf(a *tidemill.Assignment, own string) string {
	if a.Profile == "" {
		return own
	}
	return a.Profile
}
