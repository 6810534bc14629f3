package incident

import (
	"fmt"
	"testing"
	"time"
)

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func alert(number int64, at time.Duration, key uint64) Row {
	return Row{Number: number, Time: start.Add(at), KeyID: key, CauseID: key, Alert: true, Tail: 1e-4, Key: fmt.Sprint("user ", key), Why: fmt.Sprint("row ", number)}
}

func inBurst(r Row, cause uint64, rows int64, age time.Duration) Row {
	r.CauseID, r.Cause, r.BurstRows, r.BurstAge = cause, fmt.Sprint("address ", cause), rows, age
	return r
}

func TestRowsJoinIncidents(t *testing.T) {
	quiet := inBurst(alert(9, time.Minute, 1), 7, 21, time.Minute)
	quiet.Alert = false
	vague := inBurst(alert(3, time.Second, 0), 8, 30, 0)
	vague.Vague = true
	untimed := func(number int64) Row { return Row{Number: number, CauseID: 5, Alert: true, Tail: 1e-4} }
	for name, c := range map[string]struct {
		rows []Row
		want string // key, rows, alerts and span of each incident, the newest first
	}{
		"one key":                      {[]Row{alert(1, 0, 1), alert(2, time.Hour, 1)}, "user 1 2 2 1h0m0s; "},
		"two keys":                     {[]Row{alert(1, 0, 1), alert(2, 0, 2), alert(3, time.Second, 1)}, "user 1 2 2 1s; user 2 1 1 -; "},
		"after a quiet hour":           {[]Row{alert(1, 0, 1), alert(2, 61*time.Minute, 1)}, "user 1 1 1 -; user 1 1 1 -; "},
		"a burst has its first rows":   {[]Row{inBurst(alert(1, 0, 1), 7, 20, time.Minute), quiet}, "user 1 21 1 2m0s; "},
		"a burst without an alert":     {[]Row{quiet}, ""},
		"a burst over several keys":    {[]Row{inBurst(alert(1, 0, 1), 7, 20, 0), inBurst(alert(2, 0, 2), 7, 21, 0)}, "address 7 21 2 0s; "},
		"a line without the address":   {[]Row{inBurst(alert(1, 0, 0), 7, 20, 0), vague}, "address 7 21 2 1s; "},
		"without times, near and afar": {[]Row{untimed(1), untimed(10), untimed(100)}, " 1 1 -;  2 2 -; "},
	} {
		var log Log
		for _, r := range c.rows {
			log.Add(&r)
		}
		got := ""
		for _, in := range log.Newest() {
			got += fmt.Sprintf("%s %d %d %s; ", in.Key, in.Rows, in.Alerts, in.Span())
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestLastingIncidentIsKept(t *testing.T) {
	var log Log
	dropped := 0
	for i := range int64(2 * Kept) {
		for _, r := range []Row{alert(2*i+1, 0, 1), alert(2*i+2, 0, uint64(i+2))} {
			if log.Add(&r) != nil {
				dropped++
			}
		}
	}
	all := log.Newest()
	if len(all) != Kept || log.Count != 2*Kept+1 || dropped != Kept+1 || all[1].Rows != 2*Kept {
		t.Errorf("%d of %d incidents are kept, %d were dropped, and the lasting one is %+v", len(all), log.Count, dropped, all[1])
	}
}
