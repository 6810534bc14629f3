package core

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func names(prefix string, n int) []string {
	var out []string
	for i := range n {
		out = append(out, fmt.Sprintf("%s%d", prefix, i))
	}
	return out
}

func loads(owners []string) map[string]int {
	l := map[string]int{}
	for _, o := range owners {
		l[o]++
	}
	return l
}

func TestPlaceIsBalancedStableAndComplete(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 200).Draw(t, "items")
		members := names("m", rapid.IntRange(1, 12).Draw(t, "members"))
		first := Place("job", n, members, nil, nil)
		for i, o := range first {
			if !slices.Contains(members, o) {
				t.Fatalf("item %d belongs to %q", i, o)
			}
		}
		check := func(owners []string, members []string) {
			l := loads(owners)
			for _, m := range members {
				if l[m] < n/len(members) || l[m] > (n+len(members)-1)/len(members) {
					t.Fatalf("%s has %d of %d items among %d members", m, l[m], n, len(members))
				}
			}
		}
		check(first, members)
		shuffled := rapid.Permutation(members).Draw(t, "order")
		if !slices.Equal(first, Place("job", n, shuffled, nil, nil)) {
			t.Fatal("the order in which members are named makes a difference")
		}
		if !slices.Equal(first, Place("job", n, members, nil, first)) {
			t.Fatal("items move although nothing changed")
		}
		// When a member leaves, as few items as possible move.
		if len(members) > 1 {
			gone := rapid.SampledFrom(members).Draw(t, "gone")
			left := slices.DeleteFunc(slices.Clone(members), func(m string) bool { return m == gone })
			next := Place("job", n, left, nil, first)
			check(next, left)
			for i := range next {
				if first[i] != gone && next[i] != first[i] {
					t.Fatalf("item %d moved from %s to %s although %s left", i, first[i], next[i], gone)
				}
			}
		}
		// When a member joins, all items that move go to the new member.
		more := append(slices.Clone(members), "newcomer")
		next := Place("job", n, more, nil, first)
		check(next, more)
		for i := range next {
			if next[i] != first[i] && next[i] != "newcomer" {
				t.Fatalf("item %d moved from %s to %s although newcomer joined", i, first[i], next[i])
			}
		}
	})
}

func TestPlaceFollowsWeights(t *testing.T) {
	l := loads(Place("job", 60, []string{"a", "b", "c"}, map[string]int{"a": 1, "b": 2, "c": 3}, nil))
	if l["a"] != 10 || l["b"] != 20 || l["c"] != 30 {
		t.Fatalf("loads %v", l)
	}
	if got := Place("job", 3, nil, nil, nil); !slices.Equal(got, []string{"", "", ""}) {
		t.Fatalf("without members: %q", got)
	}
}

// Jobs with fewer partitions than there are workers spread over all workers, by their weights.
func TestSmallJobsSpread(t *testing.T) {
	members, weight := []string{"a", "b", "c", "d"}, map[string]int{"d": 3}
	var all []string
	for j := range 6000 {
		all = append(all, Place(fmt.Sprint("job-", j), 1, members, weight, nil)...)
	}
	for m, want := range map[string]int{"a": 1000, "b": 1000, "c": 1000, "d": 3000} {
		if got := loads(all)[m]; got < want*9/10 || got > want*11/10 {
			t.Errorf("%s has %d of 6000 jobs, want about %d", m, got, want)
		}
	}
}
