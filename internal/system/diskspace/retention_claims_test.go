package diskspace

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

var day = time.Unix(1_700_000_000, 0)

func drawParts(t *rapid.T) []Part {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Part {
		p := Part{
			Topic: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "topic"), Bytes: rapid.Int64Range(0, 1<<34).Draw(t, "bytes"),
			First: rapid.Int64Range(0, 1<<40).Draw(t, "first"), Oldest: day.Add(time.Duration(rapid.Int64Range(0, 1e15).Draw(t, "oldest"))),
		}
		p.Next = p.First + rapid.Int64Range(1, 1<<40).Draw(t, "rows")
		p.Newest = p.Oldest.Add(time.Duration(rapid.Int64Range(0, 1e15).Draw(t, "newest")))
		p.Job = rapid.SampledFrom([]string{"", "", "job"}).Draw(t, "job")
		p.Needs, p.Read = rapid.Int64Range(0, 1<<41).Draw(t, "needs"), rapid.Int64Range(0, 1<<41).Draw(t, "read")
		p.Yields = rapid.Bool().Draw(t, "yields")
		return p
	}), 0, 8).Draw(t, "parts")
}

// For any partitions, ChooseRowsToDelete keeps the needed rows, frees enough bytes if possible, and deletes the oldest deletable
// rows first.
func TestChoose(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		parts := drawParts(t)
		for i := range parts {
			parts[i].Partition = i
		}
		need := rapid.Int64Range(0, 1<<36).Draw(t, "need")
		gone, sum, free := map[int]int64{}, int64(0), int64(0)
		for _, g := range ChooseRowsToDelete(parts, need) {
			if g.Bytes <= 0 || gone[g.Partition] > 0 {
				t.Fatalf("%+v is chosen", g)
			}
			gone[g.Partition] = g.Bytes
			sum += g.Bytes
		}
		latest := time.Time{} // latest cut-off time of any partition
		for i, p := range parts {
			free += p.Free()
			switch {
			case gone[i] > p.Free():
				t.Fatalf("%d bytes go of %+v", gone[i], p)
			case gone[i] > 0 && p.Job == "" && !p.Yields && p.Read <= p.First:
				t.Fatalf("rows go that nobody has read: %+v", p)
			case gone[i] > 0 && p.Job != "" && p.Needs <= p.First:
				t.Fatalf("rows go that a live job needs: %+v", p)
			}
			if gone[i] > 0 {
				if at := reached(p, gone[i]); at.After(latest) {
					latest = at
				}
			}
		}
		if sum < min(need, free) {
			t.Fatalf("%d bytes go where %d are needed and %d may", sum, need, free)
		}
		for i, p := range parts {
			// Allow two bytes for rounding errors.
			if gone[i]+2 < p.Free() && reached(p, gone[i]+2).Before(latest.Add(-time.Millisecond)) && p.Bytes > 1<<30 {
				t.Fatalf("rows until %v go, and older ones stay in %+v, of which %d bytes go", latest, p, gone[i])
			}
		}
	})
}

// reached returns the estimated arrival time of a partition's n-th byte.
func reached(p Part, n int64) time.Time {
	return p.Oldest.Add(time.Duration(float64(p.Newest.Sub(p.Oldest)) * float64(n) / float64(p.Bytes)))
}

// An additional reader never makes more rows deletable, and unread rows are deletable only if the operator allows it.
func TestClaims(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := Claims{Read: rapid.Int64Range(0, 100).Draw(t, "read"), Yields: rapid.Bool().Draw(t, "yields")}
		held := c
		held.Job, held.Needs = "job", rapid.Int64Range(0, 100).Draw(t, "needs")
		if held.Floor() != min(held.Needs, c.Floor()) {
			t.Fatalf("%+v: rows below %d may go", held, held.Floor())
		}
		if !c.Yields && c.Floor() != c.Read {
			t.Fatalf("%+v: rows below %d may go", c, c.Floor())
		}
	})
}

func TestFirstUnread(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		offset := rapid.Int64Range(0, 20)
		spans := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Span { return Span{offset.Draw(t, "from"), offset.Draw(t, "to")} }), 0, 6).Draw(t, "spans")
		first := offset.Draw(t, "first")
		want := first
		for slices.ContainsFunc(spans, func(s Span) bool { return s.From <= want && want < s.To }) {
			want++
		}
		if got := FirstUnread(first, spans); got != want {
			t.Fatalf("offset %d, want %d", got, want)
		}
	})
}

func TestTopics(t *testing.T) {
	const mb = 1 << 20
	all := UsageByTopic([]Part{
		{Topic: "read", Bytes: 90 * mb, Next: 100, Oldest: day, Claims: Claims{Job: "j", Needs: 100, Read: 100}},
		{Topic: "lagging", Bytes: 20 * mb, Next: 100, Oldest: day, Claims: Claims{Job: "slow", Needs: 50, Read: 50}},
		{Topic: "skipped", Bytes: 5 * mb, Next: 100, Oldest: day, Claims: Claims{Job: "late", Needs: 100}},
		{Topic: "unread", Bytes: 20 * mb, Next: 100, Oldest: day.Add(time.Hour)},
		{Topic: "unread", Partition: 1, Bytes: 30 * mb, Next: 100, Oldest: day},
		{Topic: "yields", Bytes: 70 * mb, Next: 100, Oldest: day, Claims: Claims{Yields: true}},
	})
	var got []string
	for _, u := range all {
		got = append(got, fmt.Sprintf("%s %d/%d %s", u.Topic, u.Stay/mb, u.Bytes/mb, u.Why()))
	}
	want := []string{"unread 50/50 no job has read them", "lagging 10/20 job slow has yet to train on them or use them for evaluation", "skipped 5/5 no job has read them", "read 0/90 ", "yields 0/70 "}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("%q, want %q", got, want)
	}
	if u := all[0]; u.Partitions != 2 || u.Rows != 200 || !u.Oldest.Equal(day) {
		t.Errorf("%+v", u)
	}
	for i, commands := range [][]string{{"tidemill topic unread --keep room", "tidemill delete topic unread"}, {"tidemill job slow cancel", "tidemill topic lagging --keep room"}} {
		for _, c := range commands {
			if r := all[i].AdviceToFreeSpace(); !strings.Contains(r, c) {
				t.Errorf("%q lacks %q", r, c)
			}
		}
	}
}
