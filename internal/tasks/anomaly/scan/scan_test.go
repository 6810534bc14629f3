package scan

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// event is a row of the tests' logs.
type event struct {
	at                    time.Duration
	user, address, result string
	size                  float64
	planted               bool
}

const (
	byUser  = "by: [user]"
	withAll = ""
)

// job returns a job for the tests' logs, with the given keys under anomalies and further lines.
func job(anomalies, more string) string {
	features := "{column: ts, name: hour, part: half_hour}, {column: ts, name: day, part: weekday}, {column: address}, {column: result}, {column: size, steps: [50, 3, 1]}"
	if !strings.Contains(anomalies, "user") {
		features += ", {column: user}"
	}
	return fmt.Sprintf("model: m\nstream: {topic: t}\ntime: {column: ts}\nanomalies: {%s}\nfeatures: [%s]\n%s\n", anomalies, features, more)
}

// ordinary returns n logins of ten users, each with two addresses, at random times with the given mean gap.
func ordinary(rng *rand.Rand, n int, gap time.Duration) (log []event) {
	var at time.Duration
	for range n {
		at += time.Duration(rng.ExpFloat64() * float64(gap))
		user := rng.IntN(10)
		e := event{at: at, user: fmt.Sprint("u", user), address: fmt.Sprint("a", user, "-", rng.IntN(2)), result: "accepted", size: 50 + 5*rng.NormFloat64()}
		if rng.IntN(20) == 0 {
			e.result = "failed"
		}
		log = append(log, e)
	}
	return log
}

// withAttack adds n failed logins, one every gap from the time of a row on. An empty user or address differs in each row.
func withAttack(log []event, row, n int, gap time.Duration, user, address string) []event {
	from := log[row].at
	for i := range n {
		e := event{from + time.Duration(i+1)*gap, user, address, "failed", 50, true}
		if user == "" {
			e.user = fmt.Sprint("u", i%10)
		}
		if address == "" {
			e.address = fmt.Sprint("x", i)
		}
		log = append(log, e)
	}
	slices.SortStableFunc(log, func(a, b event) int { return int(a.at - b.at) })
	return log
}

var start = time.Date(2026, 1, 3, 5, 0, 0, 0, time.UTC)

// scanLog scans a log in batches whose sizes next returns.
func scanLog(t *testing.T, yaml string, log []event, next func() int) ([]Score, *Scanner) {
	t.Helper()
	return scanLogInFormat(t, task.ShortPeakFormat, yaml, log, next)
}

// scanLogInFormat is like scanLog, for a detector whose state has the given format.
func scanLogInFormat(t *testing.T, format int, yaml string, log []event, next func() int) ([]Score, *Scanner) {
	t.Helper()
	text := []byte("ts,user,address,result,size\n")
	for _, e := range log {
		text = fmt.Appendf(text, "%s,%s,%s,%s,%.3f\n", start.Add(e.at).Format("2006-01-02T15:04:05.000Z"), e.user, e.address, e.result, e.size)
	}
	rows, err := file.OpenRows("log.csv", bytes.NewReader(text), file.Options{Format: file.CSV, Types: map[string]arrow.DataType{"size": arrow.PrimitiveTypes.Float64}})
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	doc, err := spec.Parse([]byte(yaml), "job")
	if err == nil {
		err = doc.CheckColumns(rows.Schema())
	}
	if err != nil {
		t.Fatal(err)
	}
	doc.Spec.Former.AnomalyState = format
	c, err := New(doc.Spec, rows.Schema(), nil)
	if err != nil {
		t.Fatal(err)
	}
	c.Summary = new(Summary)
	var all []Score
	for {
		chunk, err := rows.Next(next())
		if errors.Is(err, io.EOF) {
			return all, c
		}
		if err != nil {
			t.Fatal(err)
		}
		scores, err := c.AddAll(chunk.Rows)
		chunk.Rows.Release()
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, scores...)
	}
}

func large() int { return 4096 }

// alerts returns the positions of the alerts among the planted rows, and the number of other alerts.
func alerts(log []event, scores []Score) (planted []int, others int) {
	n := 0
	for i, e := range log {
		switch {
		case scores[i].Alert && e.planted:
			planted = append(planted, n)
		case scores[i].Alert:
			others++
		}
		if e.planted {
			n++
		}
	}
	return planted, others
}

// A score depends neither on the batches nor on later rows. The short memory makes counts fade away within the log.
func TestRowHasOneScore(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	log := withAttack(ordinary(rng, 3000, 10*time.Minute), 900, 200, 2*time.Second, "u3", "outside")
	log[2000].at += 1000 * time.Hour // a wrong clock
	for _, key := range []string{byUser + ", memory: 10000 rows", "memory: 1h"} {
		want, whole := scanLog(t, job(key, ""), log, large)
		got, parts := scanLog(t, job(key, ""), log, func() int { return 1 + rng.IntN(100) })
		if !slices.Equal(got, want) || !slices.Equal(parts.Summary.Incidents(), whole.Summary.Incidents()) {
			t.Errorf("%s: other batches give other scores or incidents", key)
		}
		if first, _ := scanLog(t, job(key, ""), log[:1000], large); !slices.Equal(first, want[:1000]) {
			t.Errorf("%s: later rows change the scores", key)
		}
	}
}

func TestBurstIsOneIncidentInFormat2(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rows, at, n   int
		gap           time.Duration
		user, address string
		key           string // expected key of the incident, in a job without a key
	}{
		"among the first rows": {700, 20, 150, 3 * time.Second, "u3", "outside", `address "outside"`},
		"short":                {700, 400, 30, 3 * time.Second, "u3", "outside", `address "outside"`},
		"lasting":              {1500, 1000, 6000, time.Second, "u3", "outside", `address "outside"`},
		"slow":                 {2000, 1500, 60, 4 * time.Minute, "u3", "outside", `address "outside"`},
		"over many users":      {1500, 900, 200, 2 * time.Second, "", "outside", `address "outside"`},
		"from many addresses":  {1500, 900, 200, 2 * time.Second, "u3", "", `user "u3"`},
	} {
		for _, key := range []string{byUser, withAll} {
			t.Run(name+" "+key, func(t *testing.T) {
				t.Parallel()
				log := withAttack(ordinary(rand.New(rand.NewPCG(2, 2)), c.rows, 20*time.Minute), c.at, c.n, c.gap, c.user, c.address)
				scores, scanner := scanLogInFormat(t, task.SequenceFormat, job(key, ""), log, large)
				found, others := alerts(log, scores)
				if len(found) == 0 || found[0] > 25 || len(found) > 1500 || others > 10 {
					t.Fatalf("%d alerts in the burst, the first at %v, and %d others", len(found), found[:min(len(found), 1)], others)
				}
				in, want := scanner.Summary.Incidents()[0], c.key
				if key == byUser && c.user != "" {
					want = `user "u3"`
				}
				span := time.Duration(c.n-1) * c.gap
				if in.Key != want || !in.Burst || math.Abs(float64(in.Rows-int64(c.n))) > 5 || (in.End.Sub(in.Start)-span).Abs() > span/10+time.Hour {
					t.Errorf("the first incident is %+v, want %s with %d rows in %v", in, want, c.n, span)
				}
			})
		}
	}
}

func TestBurstsDoNotHideEachOtherInFormat2(t *testing.T) {
	t.Parallel()
	log := ordinary(rand.New(rand.NewPCG(3, 3)), 900, 25*time.Minute)
	for _, row := range []int{800, 500, 200} {
		log = withAttack(log, row, 100, 3*time.Second, "u3", "outside")
	}
	_, c := scanLogInFormat(t, task.SequenceFormat, job(byUser, ""), log, large)
	for _, in := range c.Summary.Incidents()[:3] {
		if !in.Burst || in.Alerts < 30 {
			t.Errorf("an incident is %+v", in)
		}
	}
	if !slices.IsSortedFunc(c.Summary.Unusual, compareRows) {
		t.Errorf("the unusual rows are not in the order of their tails: %v", c.Summary.Unusual)
	}
}

func TestNightlyBurstBecomesUsual(t *testing.T) {
	t.Parallel()
	log := ordinary(rand.New(rand.NewPCG(4, 4)), 2000, 10*time.Minute)
	for day := 12; day >= 1; day-- {
		row := slices.IndexFunc(log, func(e event) bool { return e.at > time.Duration(day)*24*time.Hour })
		log = withAttack(log, row, 100, 2*time.Second, "backup", "server")
	}
	scores, _ := scanLog(t, job(byUser, ""), log, large)
	if found, _ := alerts(log, scores); len(found) == 0 || found[len(found)-1] >= 500 {
		t.Errorf("the alerts are at %v of twelve times 100 rows", found)
	}
}

func TestNumbersAreComparedWithTheirRange(t *testing.T) {
	t.Parallel()
	levels := []float64{5, 10, 20, 40, 80, 300, 1000, 3000, 1e5, 1e7}
	level := func(e event) float64 { return levels[e.user[1]-'0'] }
	for name, c := range map[string]struct {
		usual func(rng *rand.Rand, row int, e event) float64
		odd   func(e event) float64
	}{
		"three times the key's level": {
			func(rng *rand.Rand, _ int, e event) float64 { return level(e) * (1 + 0.05*rng.NormFloat64()) }, func(e event) float64 { return 3 * level(e) },
		},
		"zero for a key that never has it": {
			func(rng *rand.Rand, _ int, e event) float64 { return level(e) * (1 + 0.05*rng.NormFloat64()) }, func(event) float64 { return 0 },
		},
		"large after a start of zeros": {
			func(rng *rand.Rand, row int, _ event) float64 {
				return float64(min(row/600, 1) * max(rng.IntN(16)-10, 0))
			}, func(event) float64 { return 1e5 },
		},
		"one more than the key's constant": {func(_ *rand.Rand, _ int, e event) float64 { return min(level(e), 1e4) }, func(e event) float64 { return min(level(e), 1e4) + 1 }},
		"between the few usual values":     {func(rng *rand.Rand, _ int, _ event) float64 { return float64(10 * rng.IntN(3)) }, func(event) float64 { return 15 }},
		"beside a level that has drifted": {
			func(rng *rand.Rand, row int, _ event) float64 {
				return math.Pow(1.001, float64(row)) * (1 + 0.05*rng.NormFloat64())
			}, func(event) float64 { return 4 * math.Pow(1.001, 5000) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(5, 5))
			log := ordinary(rng, 5001, time.Minute)
			for i := range log {
				log[i].size = c.usual(rng, i, log[i])
			}
			log[5000].size = c.odd(log[5000])
			scores, _ := scanLog(t, job(byUser, ""), log, large)
			if s := scores[5000]; !s.Alert || !strings.HasPrefix(s.Why, `[{"column":"size"`) {
				t.Errorf("%+v", s)
			}
		})
	}
}

func TestNoiseKeepsItsBudgetFromTheStart(t *testing.T) {
	t.Parallel()
	for _, gap := range []time.Duration{10 * time.Millisecond, time.Minute, 20 * time.Minute} {
		for _, key := range []string{byUser, withAll} {
			t.Run(fmt.Sprint(gap, key), func(t *testing.T) {
				t.Parallel()
				log := ordinary(rand.New(rand.NewPCG(6, uint64(gap))), 5000, gap)
				scores, _ := scanLog(t, job(key, ""), log, large)
				if _, n := alerts(log, scores); n > 10 {
					t.Errorf("%d alerts in 5,000 rows at 1 in 1,000", n)
				}
				for i, s := range scores {
					if log[i].at < 48*time.Hour && strings.Contains(s.Why, "half_hour") || log[i].at < 14*24*time.Hour && strings.Contains(s.Why, "weekday") {
						t.Fatalf("after %v a reason is the calendar: %s", log[i].at, s.Why)
					}
				}
			})
		}
	}
}

// A row that the job's condition excludes gets a score, and changes no other.
func TestExcludedRowsAreScoredButNotCounted(t *testing.T) {
	t.Parallel()
	log := withAttack(ordinary(rand.New(rand.NewPCG(7, 7)), 1500, time.Minute), 1000, 100, time.Second, "u3", "outside")
	with, _ := scanLog(t, job(byUser, `where: "address <> 'outside'"`), log, large)
	without, _ := scanLog(t, job(byUser, ""), slices.DeleteFunc(slices.Clone(log), func(e event) bool { return e.planted }), large)
	for i, e := range log {
		switch {
		case e.planted && !with[i].Alert:
			t.Fatalf("the excluded row %d has %+v", i, with[i])
		case e.planted:
		case with[i] != without[0]:
			t.Fatalf("row %d has %+v, want %+v", i, with[i], without[0])
		default:
			without = without[1:]
		}
	}
}

// The tables level off on a stream whose keys come and go.
func TestFadedRowsAreRemoved(t *testing.T) {
	t.Parallel()
	log := ordinary(rand.New(rand.NewPCG(8, 8)), 3000, time.Minute)
	for i := range log {
		log[i].user = fmt.Sprint("u", i)
	}
	_, c := scanLog(t, job(byUser, ""), log, large)
	for _, table := range c.tables {
		before := len(table.places)
		table.removeFaded(nil)
		if len(table.places) < before-1 { // the id for missing values has no count
			t.Errorf("table %s has lost %d fresh rows", table.Name, before-len(table.places))
		}
		newest := table.row(0)
		engine.SetDecayTick(newest, engine.DecayTickOf(newest)+20*engine.TicksPerHalving)
		table.removeFaded(nil)
		if len(table.places) > 1 {
			t.Errorf("table %s has %d of %d rows after twenty half-lives", table.Name, len(table.places), before)
		}
	}
}

// A table that is full of keys that never return admits new ones after the old ones have faded.
func TestFullTableAdmitsKeysAgain(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it scans until the first removal of rows")
	t.Parallel()
	const maxRows = 640
	log := ordinary(rand.New(rand.NewPCG(9, 9)), sweepRows+large(), time.Second)
	for i := range log {
		log[i].user = fmt.Sprint("u", i)
	}
	yaml := fmt.Sprintf("model: m\nstream: {topic: t}\ntime: {column: ts}\nanomalies: {by: [user], memory: 1h}\nfeatures: [{column: result}]\ntrain: {max_rows: %d}\n", maxRows)
	_, c := scanLog(t, yaml, log, large)
	full := 0
	for _, table := range c.tables {
		if len(table.places) < maxRows {
			continue
		}
		full++
		for place := range maxRows {
			if tick := engine.DecayTickOf(table.row(place)); tick < 20*engine.TicksPerHalving {
				t.Fatalf("table %s still has a row of tick %d", table.Name, tick)
			}
		}
	}
	if full == 0 {
		t.Error("no table is full")
	}
}
