package diskspace

import (
	"slices"
	"testing"
	"time"
)

const mebi = 1 << 20

// fullStream has no free space: events take nearly all of its 160 MiB, and no partition has more than 64 KiB left.
func fullStream() Reservations {
	part := func(topic string, bytes, messages int64) Part {
		return Part{Topic: topic, Bytes: bytes, Reserved: bytes + leastGrant, Messages: messages}
	}
	return Reservations{
		Parts: []Part{part("events", 150*mebi, 300), part("unread", 8*mebi, 8), part("labels", mebi, 8192), part("rows", mebi, 4)},
		Needs: map[string]Need{"events": NeedsLaterRows, "labels": NeedsLabels, "rows": NeedsOutput},
		Bound: 160 * mebi, Overdraft: 40 * mebi,
	}
}

func TestPlanGrants(t *testing.T) {
	const spare = 5*mebi - leastGrant
	for _, c := range []struct {
		name   string
		change func(*Reservations)
		unjam  bool
		want   []Grant
	}{
		{"only labels overdraw at once", func(*Reservations) {}, false, []Grant{{"labels", 0, spare}}},
		{"free space goes to both", func(r *Reservations) { r.Parts[0].Bytes, r.Parts[0].Reserved = mebi, mebi }, false, []Grant{{"labels", 0, spare}, {"rows", 0, spare}}},
		{"a jam gets a message each", func(*Reservations) {}, true, []Grant{{"events", 0, mebi/2 + leastGrant}, {"labels", 0, spare}, {"rows", 0, mebi/4 + leastGrant}}},
		{"no overdraft", func(r *Reservations) { r.Overdraft = 0 }, true, nil},
		{"no pipes", func(r *Reservations) { r.Needs = nil }, true, nil},
	} {
		r := fullStream()
		c.change(&r)
		if got := r.PlanGrants(c.unjam); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

// A stream that stays jammed gets grants for a year, ever more rarely, and never exceeds its overdraft.
func TestOverdraftLasts(t *testing.T) {
	r := fullStream()
	r.Parts[0].Messages = 800_000 // single events
	var jam Jam
	var lastGrant time.Duration
	began := time.Unix(1e9, 0)
	for at := time.Duration(0); at < 365*24*time.Hour; at += max(time.Second, at/1000) {
		for _, g := range r.PlanGrants(jam.Step(r.IsExhausted(), began.Add(at))) {
			p := &r.Parts[slices.IndexFunc(r.Parts, func(p Part) bool { return p.Topic == g.Topic })]
			p.Reserved += g.Bytes
			if g.Topic == "rows" {
				continue // the pipe has nothing to write
			}
			p.Bytes = p.Reserved
			if g.Topic == "events" {
				lastGrant = at
			}
		}
		if wait := at - lastGrant; wait > 3*time.Second+at/4 {
			t.Fatalf("after %v, the events have had no space for %v", at, wait)
		}
	}
	reserved := int64(0)
	for _, p := range r.Parts {
		reserved += p.Reserved
	}
	if reserved > r.Bound+r.Overdraft {
		t.Errorf("%s are reserved", Size(reserved))
	}
}

func TestOverdraftLeavesHeadroom(t *testing.T) {
	const gibi = 1 << 30
	for _, c := range []struct {
		disk DiskMeasurement
		want int64
	}{
		{DiskMeasurement{Limit: 8 * gibi, Free: 100 * gibi, Total: 200 * gibi}, 2 * gibi},
		{DiskMeasurement{Limit: 32 * mebi, Free: 100 * gibi, Total: 200 * gibi}, minOverdraft},
		{DiskMeasurement{Limit: 80 * gibi, Stored: 9 * gibi, Free: gibi, Total: 10 * gibi}, gibi / 2},
	} {
		if got := c.disk.Overdraft(PlanRetention(c.disk).Bound); got != c.want {
			t.Errorf("%+v: %s", c.disk, Size(got))
		}
	}
}
