package attacklog

import (
	"bytes"
	"encoding/csv"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"
)

// logs returns the benchmark's logs by name.
var logs = sync.OnceValue(func() map[string]Log {
	byName := map[string]Log{}
	for _, log := range All(1) {
		byName[log.Name] = log
	}
	return byName
})

// value returns a row's value in a column.
func (l Log) value(row Row, column string) string { return row.Values[slices.Index(l.Columns, column)] }

// group returns the rows for which keep returns true, by their value in a column.
func (l Log) group(column string, keep func(Row) bool) map[string][]Row {
	groups := map[string][]Row{}
	for _, row := range l.Rows {
		if keep(row) {
			groups[l.value(row, column)] = append(groups[l.value(row, column)], row)
		}
	}
	return groups
}

// incidents returns the rows of each attack of a kind.
func (l Log) incidents(kind string) map[int][]Row {
	incidents := map[int][]Row{}
	for _, row := range l.Rows {
		if row.Kind == kind {
			incidents[row.Incident] = append(incidents[row.Incident], row)
		}
	}
	return incidents
}

// numbers returns the sorted values of a numeric column.
func (l Log) numbers(t *testing.T, rows []Row, column string) []float64 {
	var numbers []float64
	for _, row := range rows {
		x, err := strconv.ParseFloat(l.value(row, column), 64)
		if err != nil {
			t.Fatal(err)
		}
		numbers = append(numbers, x)
	}
	slices.Sort(numbers)
	return numbers
}

func median(sorted []float64) float64 { return sorted[len(sorted)/2] }

func ordinary(row Row) bool { return row.Kind == "" }

func span(rows []Row) time.Duration { return rows[len(rows)-1].Time.Sub(rows[0].Time) }

func TestSeedDecidesTheLogs(t *testing.T) {
	equal := func(a, b Row) bool {
		return a.Time.Equal(b.Time) && a.Attack == b.Attack && slices.Equal(a.Values, b.Values)
	}
	other := All(2)
	for i, log := range All(1) {
		if !slices.EqualFunc(log.Rows, logs()[log.Name].Rows, equal) {
			t.Errorf("%s differs between two runs", log.Name)
		}
		if slices.EqualFunc(log.Rows, other[i].Rows, equal) {
			t.Errorf("%s is equal for two seeds", log.Name)
		}
	}
}

func TestFilesAreInTimeOrderAndLabelled(t *testing.T) {
	for name, log := range logs() {
		var text bytes.Buffer
		if err := log.WriteCSV(&text); err != nil {
			t.Fatal(err)
		}
		records, err := csv.NewReader(&text).ReadAll()
		if err != nil || len(records) != 1+len(log.Rows) {
			t.Fatalf("%s: %d records for %d rows, error %v", name, len(records), len(log.Rows), err)
		}
		label := slices.Index(records[0], "label")
		previous := ""
		for _, r := range records[1:] {
			attack := r[label] == "1"
			if r[0] < previous || attack != (r[label+1] != "") || attack != (r[label+2] != "0") {
				t.Fatalf("%s: record %q follows the time %s", name, r, previous)
			}
			previous = r[0]
		}
	}
}

func TestAttacksHaveTheirShape(t *testing.T) {
	for _, c := range []struct {
		log, kind         string
		incidents         int
		shortest, longest time.Duration
		constant, varying string // columns with one value, and with many values, within an attack
	}{
		{"ssh-users", "brute force", 6, 0, time.Hour, "ip", ""},
		{"ssh-users", "distributed brute force", 6, 0, time.Hour, "user", "ip"},
		{"ssh-addresses", "password spraying", 6, 0, time.Hour, "ip", "user"},
		{"ssh-addresses", "slow guessing", 6, 2 * time.Hour, 12 * time.Hour, "ip", ""},
		{"ssh-short", "early brute force", 1, 0, time.Hour, "ip", ""},
		{"web", "path scan", 6, 0, time.Hour, "ip", "path"},
		{"web", "request flood", 4, 0, time.Hour, "path", ""},
		{"transfers", "slow exfiltration", 8, 3 * time.Hour, 14 * time.Hour, "destination", ""},
		{"metrics", tripledLatency, 6, 30 * time.Minute, 6 * time.Hour, "host", ""},
		{"metrics", errorsAfterZeros, 6, 30 * time.Minute, 6 * time.Hour, "host", ""},
	} {
		log := logs()[c.log]
		incidents := log.incidents(c.kind)
		if len(incidents) != c.incidents {
			t.Errorf("%s: %d attacks, want %d", c.kind, len(incidents), c.incidents)
		}
		for number, rows := range incidents {
			inAttack := func(row Row) bool { return row.Incident == number }
			if d := span(rows); d < c.shortest || d > c.longest {
				t.Errorf("%s %d lasts %v", c.kind, number, d)
			}
			if n := len(log.group(c.constant, inAttack)); n != 1 {
				t.Errorf("%s %d has %d values of %s", c.kind, number, n, c.constant)
			}
			if c.varying != "" && len(log.group(c.varying, inAttack)) < len(rows)/2 {
				t.Errorf("%s %d has few values of %s", c.kind, number, c.varying)
			}
		}
	}
}

func TestShortLogIsAttackedEarly(t *testing.T) {
	rows := logs()["ssh-short"].Rows
	if first := slices.IndexFunc(rows, func(row Row) bool { return !ordinary(row) }); first < 100 || first > 400 || len(rows) > 1500 {
		t.Errorf("the attack starts at row %d of %d", first, len(rows))
	}
}

func TestOrdinaryRowsAreUneven(t *testing.T) {
	for _, name := range []string{"ssh-users", "ssh-addresses", "web", "transfers"} {
		log := logs()[name]
		var sizes []int
		var late, paused, afternoon, evening int
		var burst bool
		for _, rows := range log.group(log.By, ordinary) {
			sizes = append(sizes, len(rows))
			if len(rows) >= 50 && rows[0].Time.Sub(start) > span(log.Rows)/4 {
				late++
			}
			for i, row := range rows {
				if len(rows) >= 200 && i > 0 && span(rows[i-1:i+1]) > span(log.Rows)/8 {
					paused++
				}
				if i >= 30 && span(rows[i-30:i+1]) < 10*time.Minute {
					burst = true
				}
				switch row.Time.Hour() {
				case 12, 13:
					afternoon++
				case 22, 23:
					evening++
				}
			}
		}
		if slices.Max(sizes) < 50*slices.Min(sizes) || late == 0 || paused == 0 || !burst || afternoon < 3*evening {
			t.Errorf("%s: %d to %d rows per key, %d late keys, %d pauses, harmless burst %v, %d rows at midday and %d late in the evening",
				name, slices.Min(sizes), slices.Max(sizes), late, paused, burst, afternoon, evening)
		}
	}
}

// A value that only attacks have would make a log trivial.
func TestOrdinaryRowsFailToo(t *testing.T) {
	for _, c := range [][3]string{{"ssh-users", "result", "failed"}, {"ssh-addresses", "result", "failed"}, {"web", "status", "404"}} {
		if n := len(logs()[c[0]].group(c[1], ordinary)[c[2]]); n < 200 {
			t.Errorf("%s: %d ordinary rows have the %s %s", c[0], n, c[1], c[2])
		}
	}
	if values := slices.Collect(maps.Keys(logs()["metrics"].group("errors", ordinary))); len(values) < 5 {
		t.Errorf("ordinary rows have the errors %v", values)
	}
}

func TestLevelsDifferByKey(t *testing.T) {
	for name, column := range map[string]string{"transfers": "bytes", "metrics": "latency_ms"} {
		log := logs()[name]
		var levels []float64
		for _, rows := range log.group(log.By, ordinary) {
			levels = append(levels, median(log.numbers(t, rows, column)))
		}
		if slices.Max(levels) < 100*slices.Min(levels) {
			t.Errorf("%s: the medians range from %g to %g", name, slices.Min(levels), slices.Max(levels))
		}
	}
}

func TestLevelsChange(t *testing.T) {
	log := logs()["metrics"]
	usual := log.group("host", ordinary)
	for number, rows := range log.incidents(tripledLatency) {
		ratio := median(log.numbers(t, rows, "latency_ms")) / median(log.numbers(t, usual[log.value(rows[0], "host")], "latency_ms"))
		if ratio < 2 || ratio > 4.5 {
			t.Errorf("incident %d has %g times its host's latency", number, ratio)
		}
	}
	for number, rows := range log.incidents(errorsAfterZeros) {
		least := slices.Min(log.numbers(t, rows, "errors"))
		otherwise := slices.Max(log.numbers(t, usual[log.value(rows[0], "host")], "errors"))
		if least == 0 || otherwise > 0 {
			t.Errorf("incident %d has at least %g errors, and its host otherwise up to %g", number, least, otherwise)
		}
	}
}
