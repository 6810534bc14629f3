package zone

import (
	"testing"
	"time"
)

func TestZoneOfOffsets(t *testing.T) {
	for _, c := range []struct {
		zone, want string
		days       int
		isLocal    bool
	}{
		{"Europe/Paris", "Europe/Berlin", 60, true},
		{"Europe/Paris", "", 20, true},
		{"Europe/Lisbon", "Europe/London", 60, true},
		{"America/Toronto", "America/New_York", 60, true},
		{"Australia/Adelaide", "Australia/Adelaide", 60, true},
		{"Australia/Lord_Howe", "", 60, true},
		{"UTC", "", 60, false},
	} {
		place, err := time.LoadLocation(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		var offsets Offsets
		for hour := range 24 * c.days {
			at := time.Date(2024, 2, 20, hour, 0, 0, 0, time.UTC).In(place)
			_, offset := at.Zone()
			offsets.Add(at.Unix(), int64(offset))
		}
		if name, isLocal := offsets.Zone(); name != c.want || isLocal != c.isLocal {
			t.Errorf("%d days of %s give %q, %v", c.days, c.zone, name, isLocal)
		}
	}
}
