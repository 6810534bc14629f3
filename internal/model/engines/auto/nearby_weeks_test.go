package auto

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// temperature is the mean label at a time. It ranges from 10 in winter to 30 in summer.
func temperature(at time.Time) float64 {
	return 20 - 10*math.Cos(2*math.Pi*float64(at.YearDay()-15)/365)
}

// addSeasonalRows adds a row for every second hour from one day to another, including the first hour of the last day. The fields are
// the week, the month and the hour.
func (r *rows) addSeasonalRows(t *testing.T, first, last string, noise float64) *rows {
	t.Helper()
	random := rand.New(rand.NewPCG(uint64(r.len()), 11))
	from, err := time.Parse(time.DateOnly, first)
	to, err2 := time.Parse(time.DateOnly, last)
	if err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	r.fields, r.seasons = 3, []int{mostSeasons, 12}
	for at := from; !at.After(to); at = at.Add(2 * time.Hour) {
		r.ids = append(r.ids, uint64(at.YearDay()-1)/7, uint64(at.Month()-1), uint64(at.Hour()))
		r.labels = append(r.labels, float32(temperature(at)+noise*random.NormFloat64()))
	}
	return r
}

// shuffled returns the rows in a random order.
func (r *rows) shuffled() *rows {
	out := &rows{fields: r.fields, seasons: r.seasons}
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(r.len()) {
		out.ids, out.labels = append(out.ids, r.ids[i*r.fields:][:r.fields]...), append(out.labels, r.labels[i])
	}
	return out
}

// errorsOfMembers returns the mean absolute errors of the mean label, of each member and of the served ensemble.
func (g *rig) errorsOfMembers(t *testing.T, asked *rows) map[string]float64 {
	t.Helper()
	step, errors := g.m.NewStepper().(*stepper), map[string]float64{}
	predictions := step.Evaluate(g.prepare(t, step, asked.inputs(span(0, asked.len())))).Predictions
	h := step.view.heads[0]
	for i, label := range asked.labels {
		at := step.scores[i]
		for name, score := range map[string]float64{
			"mean": h.prior, "slow": at[slow], "pairs": at[paired], "network": at[network], "trees": at[boosted], "served": float64(predictions[i]) - h.off,
		} {
			errors[name] += math.Abs(score+h.off-float64(label)) / float64(asked.len())
		}
	}
	return errors
}

// Weeks without rows are predicted much better than by the average day. Rows in time order make the online members follow the
// newest level, so the members are checked on shuffled rows.
func TestUnseenSeasonsResembleTheirNeighbours(t *testing.T) {
	for _, c := range []struct {
		name    string
		learned [][2]string
		asked   [2]string
	}{
		{"after a last month with one row", [][2]string{{"2024-11-01", "2025-07-01"}}, [2]string{"2025-07-02", "2025-08-10"}},
		{"before the first month", [][2]string{{"2025-01-01", "2025-08-31"}}, [2]string{"2025-12-05", "2025-12-31"}},
		{"after New Year", [][2]string{{"2025-04-01", "2025-12-30"}}, [2]string{"2026-01-01", "2026-01-31"}},
		{"in a pause", [][2]string{{"2025-01-01", "2025-06-10"}, {"2025-08-20", "2025-12-01"}}, [2]string{"2025-06-20", "2025-08-10"}},
	} {
		r, asked := &rows{}, new(rows).addSeasonalRows(t, c.asked[0], c.asked[1], 0)
		for _, days := range c.learned {
			r.addSeasonalRows(t, days[0], days[1], 0.5)
		}
		check := func(g *rig, how string, share float64, members ...string) {
			errors := g.errorsOfMembers(t, asked)
			for _, name := range members {
				if errors[name] > share*errors["mean"] {
					t.Errorf("%s, %s: %s is off by %.2f, and the mean label by %.2f", c.name, how, name, errors[name], errors["mean"])
				}
			}
		}
		for _, delay := range []tidemill.Delay{{}, {Forever: true}} {
			s := &tidemill.Spec{Label: tidemill.LabelSpec{Type: tidemill.Regression, Delay: delay}}
			g := newRigOf(t, s, r, 1, 1)
			g.learn(t, r.shuffled(), nil)
			check(g, "shuffled, delay "+delay.String(), 0.3, "slow", "pairs", "network", "trees", "served")

			g = newRigOf(t, s, r, 1, 1)
			g.learn(t, r, nil)
			check(g, "running, delay "+delay.String(), 0.6, "served")
			g.learned.(*learnedState).markPartitionEnded()
			check(g, "ended, delay "+delay.String(), 0.4, "served")
		}
	}
}

// A row's prediction does not depend on the other rows of its batch, although the first row asks for the calendars.
func TestSeasonsDoNotDependOnTheBatch(t *testing.T) {
	r := new(rows).addSeasonalRows(t, "2025-03-01", "2025-06-01", 0.5)
	asked := new(rows).addSeasonalRows(t, "2025-05-20", "2025-07-10", 0)
	asked.ids[0], asked.ids[1] = 999, 999 // a missing time
	for _, each := range []*rows{r, asked} {
		for i, y := range each.labels {
			each.labels[i] = float32(int(y) / 9 % 3)
			each.texts = append(each.texts, []uint64{tidemill.Mix(uint64(i % 7))})
		}
	}
	g := newRigBy(t, tidemill.Former{}, tidemill.Multiclass, r, 3, 1)
	g.learn(t, r, nil)
	step := g.m.NewStepper().(engine.StatefulStepper)
	together := slices.Clone(step.Evaluate(g.prepare(t, step, asked.inputs(span(0, asked.len())))).Predictions)
	for i := 0; i < asked.len(); i += 17 {
		if alone := step.Evaluate(g.prepare(t, step, asked.inputs([]int{i}))).Predictions; !slices.Equal(alone, together[3*i:][:3]) {
			t.Fatalf("row %d gets %v alone, and %v in a batch", i, alone, together[3*i:][:3])
		}
	}
}

// Column pairs are chosen by a week's plain label average. If the neighbours counted, the week would displace a column that
// matters mostly in pairs, such as the weekday.
func TestNeighboursDoNotAffectTheChoiceOfPairs(t *testing.T) {
	gains := func(seasons []int) []float64 {
		r := new(rows).addSeasonalRows(t, "2025-01-01", "2025-05-01", 0.5)
		r.seasons = seasons
		g := newRigBy(t, tidemill.Former{}, tidemill.Regression, r, 1, 1)
		g.learn(t, r, nil)
		return g.learned.(*learnedState).gains
	}
	with, without := gains([]int{mostSeasons, 12}), gains(nil)
	if with[0] <= 0 || !slices.Equal(with, without) {
		t.Errorf("the columns save the losses %v with calendars, and %v without", with, without)
	}
}
