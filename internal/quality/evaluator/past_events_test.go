package evaluator

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// pastCounts returns the windowed count that each event had, or -1 for an event that is not past. The events lack the named columns.
func pastCounts(t *testing.T, r *Replay, events []payment, lacks ...string) ([]int64, error) {
	t.Helper()
	h, err := r.OpenHistory(t.Context(), "")
	must(t, err)
	defer h.Close()
	given := rowset.SelectColumns(batchOf(events), func(name string) bool { return !slices.Contains(lacks, name) })
	with, past, err := h.WithPastValues(t.Context(), given, func(s rowset.Set) (rowset.Set, error) { return s, nil })
	got := slices.Repeat([]int64{-1}, len(past))
	for i := range past {
		if past[i] {
			got[i] = ints(with, "n")[i]
		}
	}
	return got, err
}

func TestPastEventsHaveTheirCounts(t *testing.T) {
	const seed = 7
	chance := rand.New(rand.NewPCG(seed, 1))
	for partitions, perMinute := range map[int]int{1: 30, 4: 1} { // rows of different partitions have no order within a time
		all, r := payments(9000, perMinute), newReplay(t, job)
		fill(t, r.Stream, "t", partitions, all)
		trained, want := included(all), counts(all)
		events := []payment{trained[len(trained)-1], trained[3000], trained[3000]}
		for range 200 {
			events = append(events, trained[2000+chance.IntN(len(trained)-2000)])
		}
		got, err := pastCounts(t, &r, events, "y")
		must(t, err)
		for i, e := range events {
			if got[i] != want[e.id] {
				t.Errorf("seed %d, %d partitions: event %d has the count %d, and had %d", seed, partitions, e.id, got[i], want[e.id])
			}
		}
		if len(r.Notes) > 0 {
			t.Errorf("notes: %q", r.Notes)
		}
	}
}

func TestEventsThatAreNotOneRowOfTheTopic(t *testing.T) {
	at := func(id, minute int64) payment { return payment{id: id, minute: minute, card: "c", country: "de"} }
	all := []payment{at(0, 0), at(1, 500), at(2, 510), at(3, 510), at(4, 510), at(5, 511), at(6, 900)}
	for name, c := range map[string]struct {
		events []payment
		lacks  []string
		want   []int64
		note   string
	}{
		"new":                  {events: []payment{at(9, 901), at(3, 510)}, want: []int64{-1, 3}},
		"not in the topic":     {events: []payment{at(9, 505), at(9, 510)}, want: []int64{2, 5}, note: "2 of the past rows equal no event"},
		"one of several equal": {events: all[2:3], lacks: []string{"id"}, want: []int64{4}, note: "equal several events"},
		"all that are equal":   {events: all[2:5], lacks: []string{"id"}, want: []int64{2, 3, 4}},
		"without a time":       {events: all[2:3], lacks: []string{"ts"}, want: []int64{-1}},
	} {
		r := newReplay(t, job)
		fill(t, r.Stream, "t", 1, all)
		got, err := pastCounts(t, &r, c.events, c.lacks...)
		notes := strings.Join(r.Notes, "\n")
		if err != nil || !slices.Equal(got, c.want) || !strings.Contains(notes, c.note) || (c.note == "") != (notes == "") {
			t.Errorf("%s: counts %v, not %v; notes %q; %v", name, got, c.want, notes, err)
		}
	}
}

func TestWindowNamedLikeAGainedColumn(t *testing.T) {
	all, r := included(payments(300, 1)), newReplay(t, job)
	r.Computes = func(string) bool { return true }
	fill(t, r.Stream, "t", 1, all)
	topic, err := r.Stream.Open(t.Context(), "t")
	must(t, err)
	must(t, topic.Evolve(t.Context(), arrow.NewSchema(append(schema.Fields(), arrow.Field{Name: "n", Type: arrow.BinaryTypes.String, Nullable: true}), nil)))
	if got, err := pastCounts(t, &r, all[100:101]); err != nil || got[0] != counts(all)[all[100].id] {
		t.Errorf("%v, %v", got, err)
	}
}

func TestPastEventsWhoseRowsAreGone(t *testing.T) {
	all, r := included(payments(4000, 1)), newReplay(t, job)
	r.Stream = mem.New(mem.Config{MaxBytes: int64(rows.Size(batchOf(all)))})
	cut := fill(t, r.Stream, "t", 1, all[:2000])
	topic, err := r.Stream.Open(t.Context(), "t")
	must(t, err)
	must(t, topic.Retain(t.Context(), "job", cut))
	fill(t, r.Stream, "t", 1, all[2000:])
	for _, i := range []int{100, 2010} {
		if got, err := pastCounts(t, &r, all[i:i+1]); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "no longer holds") {
			t.Errorf("row %d: %v, %v", i, got, err)
		}
	}
	if got, err := pastCounts(t, &r, all[2100:2101]); err != nil || got[0] != counts(all)[all[2100].id] {
		t.Errorf("an event whose window is retained: %v, %v", got, err)
	}

	r.Spec = newReplay(t, strings.Replace(job, `count: "*", by: [card], within: 1h, tile: 1m`, "lag: id", 1)).Spec
	if got, err := pastCounts(t, &r, all[2100:2101]); err != nil || got[0] != all[2099].id {
		t.Errorf("an event whose previous row is retained: %v, %v", got, err)
	}
	if got, err := pastCounts(t, &r, all[2000:2001]); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "may precede it") {
		t.Errorf("an event whose previous row is gone: %v, %v", got, err)
	}
}
