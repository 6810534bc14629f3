package classes

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

func label(most int) *tidemill.LabelSpec {
	return &tidemill.LabelSpec{Column: "device", Classes: []string{"phone", "tablet", "laptop"}, MaxClasses: most}
}

func TestAdmit(t *testing.T) {
	var ids string
	for i := range maxRare + 1 {
		ids += fmt.Sprintf("id%d ", i)
	}
	for _, c := range []struct {
		name, labels string
		most         int
		waiting      map[string]int64
		bounded      bool
		added        string
		next         map[string]int64
	}{
		{name: "no rows", most: 100, waiting: map[string]int64{"tabelt": 1, "phone": 2}, next: map[string]int64{"tabelt": 1}},
		{name: "one row is enough", labels: "watch", most: 100, added: "watch"},
		{name: "in the order of their first rows", labels: "watch tv tv car", most: 100, added: "watch tv car"},
		{name: "a misspelling waits", labels: "tabelt Phone tabelt", most: 100, next: map[string]int64{"tabelt": 2, "Phone": 1}},
		{name: "also of a new class", labels: "wach watch watch", most: 100, added: "watch"},
		{name: "its third row", labels: "tablets", most: 100, waiting: map[string]int64{"tablets": 2}, added: "tablets"},
		{name: "nothing waits in a bounded job", labels: "tabelt", most: 100, bounded: true, added: "tabelt"},
		{name: "many rare values wait", labels: ids + "tv tv tv", most: 100, added: "tv"},
		{name: "the second half of the room", labels: "watch", most: 6, next: map[string]int64{"watch": 1}},
		{name: "the most frequent get the room", labels: "a a a b b b b c c c c c", most: 5, added: "b c"},
		{name: "a full list", labels: "tv tv tv", most: 3, waiting: map[string]int64{"tv": 2}},
	} {
		added, next := SelectClassesToAdd(label(c.most), strings.Fields(c.labels), c.waiting, !c.bounded)
		if !slices.Equal(added, strings.Fields(c.added)) || !maps.Equal(next, c.next) {
			t.Errorf("%s: added %q, and %v wait", c.name, added, next)
		}
	}
}

func TestWaitingIsBounded(t *testing.T) {
	var waiting map[string]int64
	for round, n := range []int{600, 600, 3 * maxWaiting} {
		var labels, added []string
		for i := range n {
			labels = append(labels, fmt.Sprint(round, "-", i))
		}
		if added, waiting = SelectClassesToAdd(label(100), labels, waiting, true); len(added) > 0 || len(waiting) == 0 || len(waiting) > maxWaiting {
			t.Fatalf("%d values were added, and %d wait", len(added), len(waiting))
		}
	}
}

func TestResembles(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"tablet", "tabelt"}: true, {"tablet", "tablt"}: true, {"tablet", "tablat"}: true, {"tv", " TV"}: true, {"größe", "gröse"}: true,
		{"tablet", "table top"}: false, {"cat", "car"}: false, {"iphone 14", "iphone 15"}: false, {"1000", "10000"}: false,
	} {
		if mayBeMisspelling(pair[0], pair[1]) != want || mayBeMisspelling(pair[1], pair[0]) != want {
			t.Errorf("%q: want %v", pair, want)
		}
	}
}

func FuzzValue(f *testing.F) {
	f.Add(`a "b"` + isNew)
	f.Add("tv\n\x00")
	f.Fuzz(func(t *testing.T, value string) {
		for _, l := range []*tidemill.LabelSpec{label(3), label(100)} {
			if got, ok := Value(l, "device: "+BadRowReasonForNewClass(l, value)); !ok || got != value {
				t.Errorf("%q was read as %q, %v", value, got, ok)
			}
			if got, ok := Value(l, fmt.Sprintf("device: label %q is none of label.classes", value)); ok {
				t.Errorf("the reason of a closed list names %q", got)
			}
		}
	})
}
