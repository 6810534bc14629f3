package zone

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// Shows agrees with package time at random instants over a hundred years. Moment inverts it, except in the repeated
// hour of autumn.
func TestClock(t *testing.T) {
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	for _, name := range []string{"Europe/Berlin", "America/New_York", "Asia/Kolkata", "Australia/Lord_Howe", "Pacific/Apia", "UTC", "Etc/GMT-2"} {
		c, err := New(name)
		if err != nil {
			t.Fatal(err)
		}
		place, _ := time.LoadLocation(name)
		for range 20_000 {
			at := r.Int64N(4e9*second) - 1e9*second
			_, offset := time.UnixMicro(at).In(place).Zone()
			shown := c.ToWallClock(at)
			if shown != at+int64(offset)*second {
				t.Fatalf("%s at %v: %v", name, time.UnixMicro(at).UTC(), time.UnixMicro(shown).UTC())
			}
			if back := c.Again().ToInstant(shown); back != at && (back < at || c.ToWallClock(back) != shown) || back != c.ToInstant(shown) {
				t.Fatalf("%s shows %v at %v, and goes back to %v", name, time.UnixMicro(shown).UTC(), time.UnixMicro(at).UTC(), time.UnixMicro(back).UTC())
			}
		}
	}
	if _, err := New("Berlin"); !errors.Is(err, tidemill.ErrInvalid) {
		t.Error(err)
	}
}

// Times around daylight-saving changes convert as in DuckDB: SELECT TIMESTAMP '…' AT TIME ZONE 'Europe/Berlin'.
func TestChanges(t *testing.T) {
	c, _ := New("Europe/Berlin")
	for shown, want := range map[string]string{
		"2026-03-29T01:59:59": "2026-03-29T00:59:59", "2026-03-29T02:30:00": "2026-03-29T01:30:00", "2026-03-29T03:00:00": "2026-03-29T01:00:00",
		"2026-10-25T01:59:59": "2026-10-24T23:59:59", "2026-10-25T02:30:00": "2026-10-25T01:30:00", "2026-10-25T03:00:00": "2026-10-25T02:00:00",
	} {
		at, _ := time.Parse("2006-01-02T15:04:05", shown)
		if got := time.UnixMicro(c.ToInstant(at.UnixMicro())).UTC().Format("2006-01-02T15:04:05"); got != want {
			t.Errorf("%s is %s, want %s", shown, got, want)
		}
	}
}
