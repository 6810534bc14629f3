package detector

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// These tests plant rows with the country plantedCountry, or with users from firstStranger on.
const plantedCountry, firstStranger = 70, 100

// run returns n logins of a user, one every gap.
func run(from, gap time.Duration, user, country, n int) (rows []login) {
	for i := range n {
		rows = append(rows, login{from + time.Duration(i)*gap, user, country, feature.MiddleStep})
	}
	return rows
}

func inTimeOrder(parts ...[]login) []login {
	return slices.SortedStableFunc(slices.Values(slices.Concat(parts...)), func(a, b login) int { return cmp.Compare(a.at, b.at) })
}

// outcome describes the incidents of some rows.
type outcome struct {
	alertsByUser   map[int]int
	rowsByIncident map[int64]int
	alerts         int
	largest        int // rows of the largest incident
}

// outcomeOf trains a new job on rows, and describes the rows that selects accepts.
func outcomeOf(t *testing.T, format int, rows []login, selects func(login) bool) outcome {
	t.Helper()
	r := newTrainerOfFormat(t, format, 1000)
	r.train(t, rows)
	o := outcome{alertsByUser: map[int]int{}, rowsByIncident: map[int64]int{}}
	for i, member := range r.members {
		if member.id == 0 || !selects(rows[i]) {
			continue
		}
		o.rowsByIncident[member.id]++
		o.largest = max(o.largest, o.rowsByIncident[member.id])
		if member.isAlert {
			o.alertsByUser[rows[i].user]++
			o.alerts++
		}
	}
	return o
}

func isStranger(l login) bool { return l.user >= firstStranger }

// Forty users log in every 40 s each. The strangers' values are usual, so only their rates show them.
func TestShortBurstsAmongBusyKeys(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		attacks, rows int
		gap, apart    time.Duration
	}{
		"minutes apart":      {8, 70, 300 * time.Millisecond, 3 * time.Minute},
		"one after another":  {8, 60, 100 * time.Millisecond, time.Minute},
		"more than the keys": {45, 50, 100 * time.Millisecond, 90 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rows := usual(rand.New(rand.NewPCG(7, 1)), 0, time.Second, 0, 3000+c.attacks*int(c.apart.Seconds()))
			for k := range c.attacks {
				rows = append(rows, run(3000*time.Second+time.Duration(k)*c.apart, c.gap, firstStranger+k, 1, c.rows)...)
			}
			rows = inTimeOrder(rows)
			if o := outcomeOf(t, task.ShortPeakFormat, rows, isStranger); len(o.alertsByUser) != c.attacks || len(o.rowsByIncident) != c.attacks {
				t.Errorf("%d of %d attacks have an alert, in %d incidents", len(o.alertsByUser), c.attacks, len(o.rowsByIncident))
			}
			if o := outcomeOf(t, task.PeakFormat, rows, isStranger); o.alerts > 0 {
				t.Errorf("format 3 has %d alerts", o.alerts)
			}
		})
	}
}

// Each attack has the values of the earlier ones, which still count as recent.
func TestAttacksInTurnAreSeparateIncidents(t *testing.T) {
	t.Parallel()
	rows := usual(rand.New(rand.NewPCG(7, 2)), 0, time.Minute, 0, 3100)
	for k := range 10 {
		rows = append(rows, run(3000*time.Minute+time.Duration(k)*90*time.Second, time.Second/4, firstStranger+k, plantedCountry, 80)...)
	}
	if o := outcomeOf(t, task.ShortPeakFormat, inTimeOrder(rows), isStranger); len(o.alertsByUser) != 10 || len(o.rowsByIncident) < 10 {
		t.Errorf("the attacks have the alerts %v and the incidents %v", o.alertsByUser, o.rowsByIncident)
	}
}

func TestSteadyBusyKeyIsInNoShortBurst(t *testing.T) {
	t.Parallel()
	rows := inTimeOrder(usual(rand.New(rand.NewPCG(7, 3)), 0, time.Second, 0, 600), run(0, time.Second/8, firstStranger, 1, 4800))
	if o := outcomeOf(t, task.ShortPeakFormat, rows, isStranger); o.largest > 5 {
		t.Errorf("a key with most rows has the incidents %v", o.rowsByIncident)
	}
}

func TestRegularBatchesAreOneShortBurst(t *testing.T) {
	t.Parallel()
	rows := usual(rand.New(rand.NewPCG(8, 1)), 0, time.Second, 0, 6000)
	for at := 5 * time.Minute; at < 100*time.Minute; at += 15 * time.Minute {
		rows = append(rows, run(at, 10*time.Millisecond, firstStranger, 1, 45)...)
	}
	if o := outcomeOf(t, task.ShortPeakFormat, inTimeOrder(rows), isStranger); len(o.rowsByIncident) != 1 || o.largest > 45 {
		t.Errorf("seven batches have the incidents %v", o.rowsByIncident)
	}
}

func TestLateRowsAreNoShortBurst(t *testing.T) {
	var inOrder, reversed activity
	for i := range int64(50) {
		inOrder.count(dayMillis + i*10_000)
		reversed.count(dayMillis + (49-i)*10_000)
	}
	if a, b := inOrder.short.recentRowCount, reversed.short.recentRowCount; a < 3.5 || a > 3.6 || max(a-b, b-a) > 1e-6 {
		t.Errorf("a row every 10 s gives the count %v in time order, and %v in reverse", a, b)
	}
}

func TestOutageOfManyKeysIsOneIncident(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		usualGap, gap time.Duration
		users, rows   int
	}{
		"all keys":   {time.Minute, 15 * time.Second, 40, 40},
		"a few keys": {time.Minute, 5 * time.Second, 6, 100},
		"a flood":    {30 * time.Second, 2 * time.Second, 40, 150},
		"slow":       {time.Minute, 4 * time.Minute, 40, 15},
		"busy keys":  {time.Second, 2 * time.Second, 40, 80},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(9, 1))
			rows, from := usual(rng, 0, c.usualGap, 0, 4500), 4000*c.usualGap
			for user := range c.users {
				rows = append(rows, run(from+time.Duration(rng.Int64N(int64(c.gap))), c.gap, user, plantedCountry, c.rows)...)
			}
			rows = inTimeOrder(rows)
			during := func(l login) bool { return l.at >= from && l.at < from+time.Duration(c.rows)*c.gap }
			// The first rows come before the value is known to be shared.
			if o := outcomeOf(t, task.ShortPeakFormat, rows, during); len(o.rowsByIncident) > 4 || o.alerts > 16 || 10*o.largest < 9*c.users*c.rows {
				t.Errorf("%d alerts, and the incidents %v", o.alerts, o.rowsByIncident)
			}
			if o := outcomeOf(t, task.PeakFormat, rows, during); 2*len(o.rowsByIncident) < c.users {
				t.Errorf("format 3 has only %d incidents", len(o.rowsByIncident))
			}
		})
	}
}

// A value that many keys share must not take in the rows of an attack.
func TestSharedValueHidesNoAttack(t *testing.T) {
	t.Parallel()
	const change = 3000 * time.Second
	for name, c := range map[string]struct {
		country int // of the attacks
		outage  bool
	}{
		"during an outage":             {1, true},
		"after all keys got the value": {plantedCountry, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rows := usual(rand.New(rand.NewPCG(10, 1)), 0, time.Second/3, 0, 12_000)
			for i, l := range rows {
				switch {
				case l.at < change:
				case c.outage:
					rows = append(rows, run(l.at, time.Millisecond, l.user, plantedCountry, 2)...)
				default:
					rows[i].country = plantedCountry
				}
			}
			for k := range 3 {
				rows = append(rows, run(change+time.Duration(k+2)*3*time.Minute, time.Second/5, firstStranger+k, c.country, 300)...)
			}
			if o := outcomeOf(t, task.ShortPeakFormat, inTimeOrder(rows), isStranger); len(o.alertsByUser) != 3 || o.largest > 300 {
				t.Errorf("the attacks have the alerts %v and the incidents %v", o.alertsByUser, o.rowsByIncident)
			}
		})
	}
}

func TestRepeatedValueStaysUnusualForItsKey(t *testing.T) {
	t.Parallel()
	history := usual(rand.New(rand.NewPCG(11, 1)), 0, 5*time.Minute, 0, 4000)
	for name, c := range map[string]struct {
		format      int
		gap         time.Duration
		rows        int
		least, most float32 // bounds of the last row's score, divided by the first's
	}{
		"in one session":   {task.ShortPeakFormat, 10 * time.Minute, 3, 0.65, 0.95},
		"in format 3":      {task.PeakFormat, 10 * time.Minute, 3, 0, 0.45},
		"hours apart":      {task.ShortPeakFormat, 2 * time.Hour, 3, 0, 0.45},
		"a lasting change": {task.ShortPeakFormat, 10 * time.Minute, 20, -0.2, 0.2},
	} {
		r := newTrainerOfFormat(t, c.format, 1000)
		r.train(t, history)
		r.train(t, run(4000*5*time.Minute, c.gap, 5, 2, c.rows))
		scores := r.scores[len(history):]
		if ratio := scores[c.rows-1] / scores[0]; scores[0] < 3 || ratio < c.least || ratio > c.most {
			t.Errorf("%s: the scores are %v", name, scores)
		}
	}
}
