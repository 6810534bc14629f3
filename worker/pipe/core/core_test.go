package core

import (
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
)

// target models one partition of the target topic: the source offsets of its rows, and the keys of its appends.
type target struct {
	rows []int64
	keys []int64
}

// append adds rows under the key AFTER..NEXT, with the same conditions as the stream drivers.
func (t *target) append(after, next int64, rows []int64) error {
	last := int64(0)
	if len(t.keys) > 0 {
		last = t.keys[len(t.keys)-1]
	}
	if slices.Contains(t.keys, next) {
		return nil
	}
	if last != after {
		return tidemill.ErrConflict
	}
	t.rows, t.keys = append(t.rows, rows...), append(t.keys, next)
	return nil
}

// Several owners run at once with different chunk boundaries, lost responses and restarts. Every row must reach its
// target partition exactly once, in order.
func TestOwnersAtOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := int64(rapid.IntRange(1, 60).Draw(t, "rows"))
		targets := make([]target, rapid.IntRange(1, 3).Draw(t, "targets"))
		// target partition of each row; -1 if the pipe leaves the row out
		to := rapid.SliceOfN(rapid.IntRange(-1, len(targets)-1), int(n), int(n)).Draw(t, "to")
		noted := int64(0)
		owners := make([]*Core, rapid.IntRange(1, 3).Draw(t, "owners"))
		todo := make([]Effect, len(owners))
		parts := make([][]Part, len(owners))
		begin := func(i int) {
			cfg := Config{Noted: noted, End: n}
			for k := range targets {
				last := int64(0)
				if keys := targets[k].keys; len(keys) > 0 {
					last = keys[len(keys)-1]
				}
				cfg.Last = append(cfg.Last, last)
			}
			owners[i] = New(cfg)
			todo[i], _ = owners[i].Step(Event{})
		}
		for i := range owners {
			begin(i)
		}
		running := func() (all []int) {
			for i := range todo {
				if todo[i].Kind != End {
					all = append(all, i)
				}
			}
			return all
		}
		for steps := 0; ; steps++ {
			all := running()
			if len(all) == 0 {
				break
			}
			i := rapid.SampledFrom(all).Draw(t, "owner")
			fate := rapid.IntRange(0, 9).Draw(t, "fate")
			if fate == 0 && steps < 300 {
				begin(i)
				continue
			}
			ev, do := Event{}, todo[i]
			switch do.Kind {
			case Fetch:
				next := min(do.From+do.Most, do.From+int64(rapid.IntRange(1, 20).Draw(t, "chunk")))
				ev = Event{Kind: Read, Range: tidemill.Range{First: do.From, Next: next}}
				for k := range targets {
					p := Part{Target: k}
					for o := do.From; o < next; o++ {
						if to[o] == k {
							p.Offsets = append(p.Offsets, o)
						}
					}
					for len(p.Offsets) > 0 {
						size := rapid.IntRange(1, len(p.Offsets)).Draw(t, "part")
						ev.Parts = append(ev.Parts, Part{k, p.Offsets[:size]})
						p.Offsets = p.Offsets[size:]
					}
				}
				parts[i] = ev.Parts
			case Append:
				k := do.Target
				err := targets[k].append(do.After, do.Next, parts[i][do.Part].Offsets[do.Skip:])
				if fate == 1 && steps < 300 {
					continue // simulate a lost response
				}
				ev.Kind = Appended
				if errors.Is(err, tidemill.ErrConflict) {
					ev = Event{Kind: Refused, Last: targets[k].keys[len(targets[k].keys)-1]}
				}
			}
			var err error
			if todo[i], err = owners[i].Step(ev); err != nil {
				t.Fatal(err)
			}
			if fate == 2 {
				noted = max(noted, owners[i].Position())
			}
		}
		for k := range targets {
			var want []int64
			for o, at := range to {
				if at == k {
					want = append(want, int64(o))
				}
			}
			if !slices.Equal(targets[k].rows, want) {
				t.Fatalf("target %d has %v, want %v", k, targets[k].rows, want)
			}
		}
	})
}

// A new Core resumes at the smallest last key among the target partitions that receive rows.
func TestBegin(t *testing.T) {
	for _, c := range []struct {
		cfg  Config
		want int64
	}{
		{Config{Begin: 3, Last: []int64{Never, 9}}, 9}, {Config{Begin: 3, Last: []int64{0, 9}}, 3}, {Config{Noted: 5, Last: []int64{2, 9}}, 5}, {Config{Last: []int64{Never}}, 0},
	} {
		if got := New(c.cfg).Position(); got != c.want {
			t.Errorf("%+v begins at %d, want %d", c.cfg, got, c.want)
		}
	}
}

func TestEventsThatDoNotFollow(t *testing.T) {
	c := New(Config{Begin: 5, End: -1, Last: []int64{0}})
	if do, err := c.Step(Event{}); err != nil || do.Kind != Fetch || do.From != 5 || do.Most != 0 {
		t.Fatal(do, err)
	}
	if _, err := c.Step(Event{Kind: Appended}); !errors.Is(err, tidemill.ErrInvalid) {
		t.Error("nothing was appended:", err)
	}
	if _, err := c.Step(Event{Kind: Read, Range: tidemill.Range{First: 7, Next: 9}}); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Error("rows were left out:", err)
	}
	do, err := c.Step(Event{Kind: Read, Range: tidemill.Range{First: 5, Next: 9}, Parts: []Part{{0, []int64{6, 7}}}})
	if want := (Effect{Kind: Append, Next: 9}); err != nil || do != want {
		t.Fatal(do, err)
	}
	if do, err = c.Step(Event{Kind: Refused, Last: 7}); err != nil || do.Skip != 1 || do.After != 7 {
		t.Fatal(do, err)
	}
	if _, err = c.Step(Event{Kind: Refused, Last: 6}); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Error("the target lost rows:", err)
	}
}
