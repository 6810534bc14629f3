package core

import (
	"maps"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
)

const (
	fast = "native/x/go1/fast"
	slow = "native/x/go1/slow"
	next = "native/x/go2/fast"
)

// profileCore steps a core, and simulates the responses of the record store and the object store.
type profileCore struct {
	*Core
	t      *testing.T
	fences int64
}

func newProfileCore(t *testing.T, staleness int) *profileCore {
	p := &profileCore{Core: New(Config{Staleness: staleness, Batch: 1, Partitions: 2, Shards: 4}), t: t}
	p.step(&Event{Kind: Lead, Assignment: tidemill.Assignment{Job: "j", Cut: tidemill.Cut{0, 0}}})
	return p
}

func (p *profileCore) step(ev *Event) {
	p.t.Helper()
	for _, e := range slices.Clone(p.Step(ev)) {
		switch e.Kind {
		case AppendFence:
			p.fences++
			p.step(&Event{Kind: Recovered, Number: p.fences + 1, Assignment: tidemill.Assignment{Cut: tidemill.Cut{0, 0}, Generation: uint64(p.fences)}})
		case WriteAssignment:
			p.step(&Event{Kind: Assigned, Assignment: e.Assignment})
		}
	}
}

// members reports nodes that are both worker and parameter server, with the profiles that each offers.
func (p *profileCore) members(offers map[string][]string) {
	p.t.Helper()
	ev := &Event{Kind: Members, Workers: map[string]int{}, Profiles: maps.Clone(offers)}
	for m := range offers {
		ev.Workers[m] = 1
		ev.PS = append(ev.PS, m)
	}
	p.step(ev)
}

func (p *profileCore) check(what, profile string, owners ...string) {
	p.t.Helper()
	a := p.Assignment()
	if a.Profile != profile {
		p.t.Errorf("%s: profile %q, want %q", what, a.Profile, profile)
	}
	for _, list := range [][]tidemill.Owner{a.Partitions, a.Shards} {
		for _, o := range list {
			if !slices.Contains(owners, o.Member) {
				p.t.Errorf("%s: %q owns something, who does not offer %s", what, o.Member, profile)
			}
		}
	}
}

func TestProfileIsPinned(t *testing.T) {
	p := newProfileCore(t, 0)
	p.members(map[string][]string{"a": {fast, slow}})
	p.check("one node", fast, "a")
	generation := p.Assignment().Generation
	p.members(map[string][]string{"a": {fast, slow}, "b": {slow}})
	p.check("a slower one joins", fast, "a")
	p.members(map[string][]string{"a": {fast, slow}, "c": {next}})
	p.check("one of another version joins", fast, "a")
	if g := p.Assignment().Generation; g != generation {
		t.Errorf("who is not eligible raised the generation from %d to %d", generation, g)
	}
	// When the last member with the profile leaves, the job rewinds and continues with an available profile.
	p.members(map[string][]string{"b": {slow}, "c": {next}})
	if a := p.Assignment(); a.Generation == generation || a.Profile != slow && a.Profile != next {
		t.Errorf("after the last one left: generation %d, profile %q", a.Generation, a.Profile)
	}
	pinned := p.Assignment().Profile
	generation = p.Assignment().Generation
	p.members(map[string][]string{"b": {slow}, "c": {next}, "a": {fast, slow}})
	p.check("the first one is back", pinned, "a", "b", "c")
	if g := p.Assignment().Generation; g != generation {
		t.Errorf("its return raised the generation from %d to %d", generation, g)
	}
	// Without any member, the profile does not change.
	p.members(nil)
	if got := p.Assignment().Profile; got != pinned {
		t.Errorf("with nobody there it became %q", got)
	}
	p.members(map[string][]string{"a": {fast, slow}, "b": {slow}, "c": {next}})
	p.check("all are back", pinned, "a", "b", "c")
}

func TestProfileMostWorkersOffer(t *testing.T) {
	p := newProfileCore(t, 0)
	// While the job has a worker but no parameter server, that worker's profile is not pinned.
	p.step(&Event{Kind: Members, Workers: map[string]int{"a": 1}, Profiles: map[string][]string{"a": {fast, slow}}})
	p.members(map[string][]string{"a": {fast, slow}, "b": {slow}, "c": {fast, slow}})
	p.check("three", slow, "a", "b", "c")
}

func TestProfileOfWhoDoesNotSay(t *testing.T) {
	p := newProfileCore(t, 0)
	p.members(map[string][]string{"a": nil, "b": {fast}})
	p.check("one does not say", fast, "a", "b")
	p.members(map[string][]string{"a": nil})
	p.check("it is alone", fast, "a")
}

func TestProfileIsFreeWithStaleness(t *testing.T) {
	p := newProfileCore(t, 2)
	p.members(map[string][]string{"a": {fast}, "b": {slow}, "c": {next}})
	p.check("staleness 2", "", "a", "b", "c")
}

// Workers whose engine computes on a GPU train with a parameter server that has none, unless more workers have none.
func TestProfileOfAnEnginesGPU(t *testing.T) {
	const cpu, gpu = "tensorflow/x/2.22.1", "tensorflow/x/2.22.1/T4/12080/cuda"
	offers := map[string][]string{"head": {cpu, tidemill.Holding}, "plain": {cpu}, "gpu": {gpu}}
	for _, c := range []struct {
		workers map[string]int
		want    string
	}{
		{map[string]int{"gpu": 1}, gpu},
		{map[string]int{"gpu": 1, "head": 1}, gpu},
		{map[string]int{"gpu": 1, "head": 1, "plain": 1}, cpu},
	} {
		p := newProfileCore(t, 0)
		p.step(&Event{Kind: Members, Workers: c.workers, PS: []string{"head"}, Profiles: offers})
		a := p.Assignment()
		if onGPU := a.Partitions[0].Member == "gpu"; a.Profile != c.want || onGPU != (c.want == gpu) || a.Shards[0].Member != "head" {
			t.Errorf("workers %v: profile %q, partitions on %v, shards on %v", c.workers, a.Profile, a.Partitions, a.Shards)
		}
	}
}
