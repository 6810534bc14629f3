package autospec_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
)

// leaking returns the columns that are reported as leaking the label.
func leaking(s *tidemill.Spec) []string {
	var out []string
	for _, u := range s.Choice.Columns {
		if u.Tells > 0 {
			out = append(out, u.Name)
		}
	}
	slices.Sort(out)
	return out
}

// A column that is filled in after the label is known is reported, even if only 20 of 20,000 rows are positive. The
// leak may be a time, a text, one word of a text, or a number.
func TestRareGiveaways(t *testing.T) {
	text := rowsOf("amount,refunded_at,note,log,fee,shop,fraud", 20_000, func(i int, r *rand.Rand) []any {
		fraud := i%1000 == 7
		row := []any{math.Round(100 * r.ExpFloat64()), "", "", fmt.Sprintf("paid at till %d", r.IntN(50)), 0, r.IntN(30), 0}
		if fraud {
			row = []any{math.Round(120 * r.ExpFloat64()), fmt.Sprintf("2026-03-%02d 12:00:00", 1+r.IntN(28)), fmt.Sprintf("caller %d denies it", r.IntN(900)),
				fmt.Sprintf("paid at till %d then disputed", r.IntN(50)), 5 + r.IntN(20), r.IntN(30), 1}
		}
		return row
	})
	s := choose(t, text, tidemill.Spec{Label: tidemill.LabelSpec{Column: "fraud"}})
	if got, want := leaking(s), []string{"fee", "log", "note", "refunded_at"}; !slices.Equal(got, want) {
		t.Errorf("%v are said to give the label away, want %v", got, want)
	}
}

// In a time series, the previous hour's value, the date and other slowly changing columns are not leaks. The label in
// another unit is a leak.
func TestSeriesGivesNothingAway(t *testing.T) {
	last := 10.0
	text := rowsOf("when,before,dew,fahrenheit,temperature", 4000, func(i int, r *rand.Rand) []any {
		before := last
		last = 10 + 8*math.Sin(2*math.Pi*float64(i)/(24*90)) + 4*math.Sin(2*math.Pi*float64(i)/24) + 0.5*r.NormFloat64()
		return []any{
			fmt.Sprintf("2026-%02d-%02d %02d:00:00", 1+i/24/28%12, 1+i/24%28, i%24), fmt.Sprintf("%.2f", before), fmt.Sprintf("%.2f", last-3+r.NormFloat64()),
			fmt.Sprintf("%.2f", 32+1.8*last), fmt.Sprintf("%.2f", last),
		}
	})
	s := choose(t, text, tidemill.Spec{Label: tidemill.LabelSpec{Column: "temperature"}})
	if got := leaking(s); !slices.Equal(got, []string{"fahrenheit"}) {
		t.Errorf("%v are said to give the temperature away", got)
	}
	state := 0 // a machine's state persists, so its previous state is a legitimate feature
	text = rowsOf("when,last,load,broken", 4000, func(i int, r *rand.Rand) []any {
		was := state
		if r.IntN(100) == 0 {
			state = 1 - state
		}
		return []any{fmt.Sprintf("2026-%02d-%02d %02d:00:00", 1+i/24/28%12, 1+i/24%28, i%24), was, r.Float64(), state}
	})
	if got := leaking(choose(t, text, tidemill.Spec{Label: tidemill.LabelSpec{Column: "broken"}})); len(got) > 0 {
		t.Errorf("%v are said to give the state away", got)
	}
}
