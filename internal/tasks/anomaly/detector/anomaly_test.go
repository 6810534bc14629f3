package detector

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// login is a row of the tests' job. size is a step.
type login struct {
	at                  time.Duration
	user, country, size int
}

// The features of the tests' job.
const (
	weekdayFeature = iota
	countryFeature
	sizeFeature
)

// trainer trains a job with tables in maps.
type trainer struct {
	m       *Model
	step    *Stepper
	learned engine.Learned
	tables  []map[uint64][]float32
	most    int // number of rows at which a table is full; 0 for no limit
	// These lists have an entry for each row that was trained.
	scores  []float32
	members []incidentMembership
}

// newTrainer returns the trainer of a job of format 1.
func newTrainer(t testing.TB) *trainer {
	t.Helper()
	return newTrainerOfFormat(t, task.BatchFormat, 100)
}

func newTrainerOfFormat(t testing.TB, format int, alerts tidemill.OneIn) *trainer {
	t.Helper()
	s := &tidemill.Spec{
		Former:    tidemill.Former{AnomalyState: format},
		Anomalies: &tidemill.AnomalySpec{By: []string{"user"}, Alerts: alerts, Memory: tidemill.HalfLife{Time: 30 * 24 * time.Hour}},
		Time:      tidemill.TimeSpec{Column: "ts"},
		Features: []tidemill.FeatureSpec{
			{Name: "weekday", Column: "ts", Part: tidemill.PartWeekday}, {Name: "country", Column: "country"}, {Name: "size", Column: "size", Steps: []float64{0, 1, 1}},
		},
	}
	m, err := Compile(s, engine.Shape{Fields: 3, Width: 1, FieldNames: []string{"weekday", "country", "user"}, DenseNames: []string{"size"}}, "")
	if err != nil {
		t.Fatal(err)
	}
	r := &trainer{m: m, step: newStepper(m), learned: m.NewLearned()}
	for range m.Tables() {
		r.tables = append(r.tables, map[uint64][]float32{})
	}
	return r
}

func (r *trainer) noRoom(table int, id uint64) bool {
	return r.tables[table][id] == nil && r.most > 0 && len(r.tables[table]) >= r.most
}

// pull derives the inputs of rows, and reads their table rows.
func (r *trainer) pull(rows []login, counted bool) (*engine.Inputs, []engine.Lookup, *engine.Params) {
	in := &engine.Inputs{}
	in.Reset(3, 1)
	in.N, in.Counted = len(rows), slices.Repeat([]bool{counted}, len(rows))
	for _, l := range rows {
		for _, id := range []int{int(l.at.Hours()) / 24 % 7, l.country, l.user} {
			in.IDs = append(in.IDs, tidemill.Mix(uint64(id)))
			in.Offsets = append(in.Offsets, int32(len(in.IDs)))
		}
		in.Dense, in.Times = append(in.Dense, float32(l.size)), append(in.Times, l.at.Milliseconds())
	}
	derived := r.step.Derive(in)

	look, p := make([]engine.Lookup, len(r.tables)), &engine.Params{Rows: make([][]float32, len(r.tables))}
	for t := range look {
		look[t].Index = make([]int32, len(derived.IDs))
		places := map[uint64]int32{}
		for i := range rows {
			span := derived.Offsets[i*len(look)+t:]
			for at := span[0]; at < span[1]; at++ {
				id := derived.IDs[at]
				if _, known := places[id]; !known {
					row := make([]float32, r.m.tableRowLen(t))
					copy(row, r.tables[t][id])
					if r.noRoom(t, id) {
						engine.WriteRowForUnadmittedID(row)
					}
					places[id] = int32(len(places))
					look[t].Unique, p.Rows[t] = append(look[t].Unique, id), append(p.Rows[t], row...)
				}
				look[t].Index[at] = places[id]
			}
		}
	}
	return derived, look, p
}

func (r *trainer) score(l login, counted bool) float32 {
	return r.step.Evaluate(r.pull([]login{l}, counted)).Predictions[0]
}

// train scores and counts rows, and returns the number of their alerts.
func (r *trainer) train(t testing.TB, rows []login) (alerts int) {
	t.Helper()
	for batch := range slices.Chunk(rows, 64) {
		in, look, p := r.pull(batch, false)
		result := r.step.Step(in, look, p)
		r.scores = append(r.scores, result.Predictions...)
		r.members = append(r.members, r.step.incidentByExample...)
		for i, alert := range result.Losses {
			alerts += int(alert)
			sum := 0.0
			for _, term := range r.step.FeatureContributions(i) {
				sum += term.Score
			}
			if float32(sum) != result.Predictions[i] {
				t.Fatalf("the terms add up to %v, and the score is %v", sum, result.Predictions[i])
			}
		}
		for table, grads := range result.RowGrads {
			dim := r.m.tableRowLen(table)
			for k, id := range look[table].Unique {
				if r.noRoom(table, id) {
					continue
				}
				if r.tables[table][id] == nil {
					r.tables[table][id] = make([]float32, dim)
				}
				r.m.TableRule(table).Apply(r.tables[table][id], nil, grads[k*dim:][:dim], 1)
			}
		}
		if err := r.learned.Merge(result.Delta); err != nil {
			t.Fatal(err)
		}
		state, _ := r.learned.AppendPublic(nil)
		if err := r.step.Use(state); err != nil {
			t.Fatal(err)
		}
	}
	return alerts
}

// usual returns n logins, one every gap, of 40 users from firstUser on. Each user keeps to one of four countries.
func usual(rng *rand.Rand, from, gap time.Duration, firstUser, n int) (rows []login) {
	for i := range n {
		user := firstUser + rng.IntN(40)
		rows = append(rows, login{from + time.Duration(i)*gap, user, user % 4, feature.MiddleStep + int(math.Round(4*rng.NormFloat64()))})
	}
	return rows
}

func TestReasons(t *testing.T) {
	r := newTrainer(t)
	rows := usual(rand.New(rand.NewPCG(1, 1)), 0, 5*time.Minute, 0, 20_000)
	r.train(t, rows)
	now := rows[len(rows)-1].at
	score := r.score(login{now, 5, 1, 64}, false)
	if r.step.Tail(0) < 0.3 {
		t.Errorf("a usual row has the score %v and the tail %v", score, r.step.Tail(0))
	}
	for l, want := range map[login]string{
		{now, 5, 2, 64}: "country: unusual for key", {now, 99, 77, 64}: "country: rare combination", {now, 5, 1, 110}: "size: high", {now, 5, 1, 20}: "size: low",
	} {
		r.score(l, false)
		if got := r.step.LargestCause(0).String(); got != want || !r.step.IsAlert(0) {
			t.Errorf("%+v has the tail %v and the reason %q, want an alert for %q", l, r.step.Tail(0), got, want)
		}
	}
}

func TestCountedRowIsScoredWithoutItself(t *testing.T) {
	r := newTrainer(t)
	rows := usual(rand.New(rand.NewPCG(2, 1)), 0, 5*time.Minute, 0, 4000)
	r.train(t, rows)
	odd := login{rows[len(rows)-1].at, 5, 2, 64}
	before := r.score(odd, false)
	r.train(t, []login{odd})
	if plain, counted := r.score(odd, false), r.score(odd, true); before-counted > 0.8 || counted-plain < 1 {
		t.Errorf("the score is %v before the row is counted; afterwards %v, and %v without its own count", before, plain, counted)
	}
}

func TestBudgetHoldsOnASteadyStream(t *testing.T) {
	for seed := range uint64(3) {
		r := newTrainer(t)
		if alerts := r.train(t, usual(rand.New(rand.NewPCG(seed, 3)), 0, 5*time.Minute, 0, 15_000)); alerts < 90 || alerts > 225 {
			t.Errorf("seed %d: %d alerts in 15,000 rows at 1 in 100", seed, alerts)
		}
	}
}

// On a busy stream, the first rows of each weekday would otherwise all be alerts.
func TestFirstWeekRaisesNoBurst(t *testing.T) {
	r := newTrainer(t)
	rows := usual(rand.New(rand.NewPCG(4, 1)), 0, 10*time.Second, 0, 9000)
	const midnight = 8640
	r.train(t, rows[:midnight])
	if alerts := r.train(t, rows[midnight:]); alerts > 15 {
		t.Errorf("%d alerts in the second day's first %d rows", alerts, len(rows)-midnight)
	}
	if got := r.step.FeatureContributions(0)[weekdayFeature].Score; got != 0 {
		t.Errorf("the weekday adds %v", got)
	}
}

func TestFullTablesRaiseNoAlerts(t *testing.T) {
	r, rng := newTrainer(t), rand.New(rand.NewPCG(5, 1))
	r.train(t, usual(rng, 0, 5*time.Minute, 0, 5000))
	r.most = 1
	rows := usual(rng, 5000*5*time.Minute, 5*time.Minute, 20, 5000)
	for i := range rows {
		if rows[i].user >= 50 {
			rows[i].country += 100
		}
	}
	if alerts := r.train(t, rows); alerts > 75 {
		t.Errorf("%d alerts in 5,000 rows at 1 in 100", alerts)
	}
	result := r.step.Evaluate(r.pull([]login{{rows[0].at, 55, 103, 64}}, false))
	if terms := r.step.FeatureContributions(0); !result.Findings[0].Uncounted || terms[countryFeature].Score != 0 || terms[sizeFeature].Score > 0 {
		t.Errorf("a value without a row: %+v, %+v", result.Findings[0], terms)
	}
}

func TestClock(t *testing.T) {
	const day = 24 * 3600 * 1000
	memory := tidemill.HalfLife{Time: 30 * 24 * time.Hour}
	for name, c := range map[string]struct {
		memory tidemill.HalfLife
		rows   int
		event  int64
		want   float64
	}{
		"by time":                {memory, 5000, 103 * day, 0.1},
		"a pause erases nothing": {memory, 100, 9000 * day, 0.01},
		"backwards":              {memory, 5000, 99 * day, 0},
		"without a time":         {memory, 5000, engine.NoTime, 0.05},
		"by rows":                {tidemill.HalfLife{Rows: 20_000}, 5000, 900 * day, 0.25},
	} {
		next, halvings := decayClock{latestEventMillis: 100 * day}.advance(c.memory, c.rows, c.event)
		if math.Abs(halvings-c.want) > 1e-12 || math.Abs(float64(next.decayTick)+next.fractionOfTick-c.want*engine.TicksPerHalving) > 1e-9 {
			t.Errorf("%s: %v halvings and %+v, want %v", name, halvings, next, c.want)
		}
	}
}

// A row that is faded only when it is counted equals a count that is faded at every tick.
func TestFadingEqualsFadingAtEveryTick(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		row, tick := make([]float32, engine.FadingHead+1), rapid.Int64Range(0, 1<<30).Draw(t, "start")
		want := 0.0
		for range 50 {
			passed, n := rapid.Int64Range(0, 40).Draw(t, "ticks"), rapid.SampledFrom([]float32{1, 64, 1 << 25}).Draw(t, "count")
			tick += passed
			grad := []float32{0, 0, 0, n}
			engine.SetDecayTick(grad, tick)
			engine.DecayingCountRule{}.Apply(row, nil, grad, 1)
			want = want*math.Exp2(-float64(passed)/engine.TicksPerHalving) + float64(n)
		}
		if got := engine.DecayedCountAt(row, tick+engine.TicksPerHalving); math.Abs(got-want/2) > 1e-10*want {
			t.Fatalf("the count is %v, want %v", got, want/2)
		}
	})
}

// FuzzState checks that a state and an update are refused, or leave a state that can be written and read again.
func FuzzState(f *testing.F) { fuzzState(f, newTrainer(f)) }

func FuzzSequenceState(f *testing.F) { fuzzState(f, newTrainerOfFormat(f, task.SequenceFormat, 100)) }

func FuzzPeakState(f *testing.F) { fuzzState(f, newTrainerOfFormat(f, task.PeakFormat, 100)) }

func FuzzShortPeakState(f *testing.F) { fuzzState(f, newTrainerOfFormat(f, task.ShortPeakFormat, 100)) }

func fuzzState(f *testing.F, r *trainer) {
	f.Helper()
	rows := usual(rand.New(rand.NewPCG(6, 1)), 0, time.Hour, 0, 1000)
	r.train(f, rows)
	state, _ := r.learned.AppendBinary(nil)
	update := slices.Clone(r.step.Step(r.pull(rows[:8], false)).Delta)
	f.Add(state[:200], state[len(state)-700:], update[:min(len(update), 500)])
	f.Fuzz(func(t *testing.T, head, tail, update []byte) {
		data := append(slices.Clone(head), state[min(len(head), len(state)):]...)
		copy(data[max(len(data)-len(tail), 0):], tail)
		loaded, err := r.m.LoadLearned(data)
		if err != nil {
			return
		}
		if again, _ := loaded.AppendBinary(nil); !bytes.Equal(again, data) {
			t.Fatal("the state has changed")
		}
		_ = loaded.Merge(update) // it must not panic
		if err := r.step.Use(data); err != nil {
			t.Fatal(err)
		}
		r.score(rows[0], false)
		r.step.Step(r.pull(rows[:70], false))
	})
}
