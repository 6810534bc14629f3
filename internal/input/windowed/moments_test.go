package windowed_test

import (
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// ofMoments has the aggregates that are computed from moments, and some others without the current row.
var ofMoments = []tidemill.MemorySpec{
	{Name: "spread", Stddev: "amount", By: []string{"card"}, Within: time.Hour},
	{Name: "total", Sum: "amount", By: []string{"card"}, Within: time.Hour},
	{Name: "usual", Mean: "amount", By: []string{"card"}, Within: time.Hour},
	{Name: "rest", Expr: "total - usual"},
	{Name: "spread_before", Stddev: "amount", By: []string{"card"}, Within: time.Hour, ExcludeCurrent: true},
	{Name: "total_before", Sum: "amount", By: []string{"card"}, Within: time.Hour, ExcludeCurrent: true},
	{Name: "rows_before", Count: "*", By: []string{"card"}, Within: time.Hour, ExcludeCurrent: true},
	{Name: "max_before", Max: "amount", By: []string{"card"}, Within: time.Hour, ExcludeCurrent: true},
	{Name: "shops_before", Distinct: "shop", By: []string{"card"}, Within: time.Hour, ExcludeCurrent: true},
	{Name: "last_card", Last: "card", By: []string{"shop"}, Within: time.Hour, ExcludeCurrent: true},
}

// correctlyRounded returns the sum, the mean and the sample standard deviation of values, with "(null)" for those that are undefined.
func correctlyRounded(values []float64) (sum, mean, spread string) {
	sum, mean, spread = "(null)", "(null)", "(null)"
	total, squares, n := new(big.Rat), new(big.Rat), big.NewRat(int64(len(values)), 1)
	for _, v := range values {
		x := new(big.Rat).SetFloat64(v)
		total.Add(total, x)
		squares.Add(squares, x.Mul(x, x))
	}
	round := func(x *big.Rat) float64 { v, _ := x.Float64(); return v }
	if len(values) > 0 {
		sum, mean = fmt.Sprint(round(total)), fmt.Sprint(round(new(big.Rat).Quo(total, n)))
	}
	if len(values) > 1 {
		squares.Sub(squares, total.Quo(total.Mul(total, total), n))
		spread = fmt.Sprint(math.Sqrt(round(squares.Quo(squares, big.NewRat(int64(len(values)-1), 1)))))
	}
	return sum, mean, spread
}

// Sums and means that an expression reads, and standard deviations, are rounded only once. EXCLUDE CURRENT ROW leaves out just that row.
func TestMomentsAreRoundedOnce(t *testing.T) {
	for name, draw := range map[string]func(r *rand.Rand) float64{
		"prices":     func(r *rand.Rand) float64 { return math.Round(r.Float64()*1e5) / 100 },
		"constant":   func(*rand.Rand) float64 { return 0.1 },
		"refunds":    func(r *rand.Rand) float64 { return []float64{19.99, -19.99, 1e6 / 3, -1e6 / 3}[r.IntN(4)] },
		"large mean": func(r *rand.Rand) float64 { return 1e9 + r.Float64() },
	} {
		r := rand.New(rand.NewPCG(1, 0)) // fixed, because a result halfway between two numbers may be rounded either way
		log := random(r, 400)
		for i := range log {
			if !math.IsNaN(log[i].amount) {
				log[i].amount = draw(r)
			}
		}
		p := compile(t, job(ofMoments...))
		got := remembered(t, p, p.Pages(), r, log)
		for i := range log {
			want := wantedMoments(log, i)
			for column, value := range want {
				if have := got.Column(got.Schema().FieldIndices(column)[0]).ValueStr(i); have != value {
					t.Fatalf("%s, row %d: %s is %s, want %s", name, i, column, have, value)
				}
			}
		}
	}
}

// wantedMoments computes the numeric columns of ofMoments for row i with a loop over the log.
func wantedMoments(log []payment, i int) map[string]string {
	tile, _ := windowed.DefaultTileLength(time.Hour)
	number := func(ms int64) int64 { return int64(math.Floor(float64(ms) / float64(tile.Milliseconds()))) }
	var values []float64
	rows, shops := 0, map[int64]bool{}
	for _, p := range log[:i] {
		if back := number(log[i].ms) - number(p.ms); p.card == log[i].card && back >= 0 && back <= int64(time.Hour/tile) {
			rows, shops[p.shop] = rows+1, true
			values = append(values, p.amount)
		}
	}
	values = slices.DeleteFunc(values, math.IsNaN)
	want := map[string]string{"rows_before": fmt.Sprint(rows), "shops_before": fmt.Sprint(len(shops)), "max_before": "(null)"}
	if len(values) > 0 {
		want["max_before"] = fmt.Sprint(slices.Max(values))
	}
	want["total_before"], _, want["spread_before"] = correctlyRounded(values)
	want["total"], want["usual"], want["spread"] = correctlyRounded(slices.DeleteFunc(append(values, log[i].amount), math.IsNaN))
	return want
}

// A sum of integers that an expression reads is exact in all 64 bits, and null beyond them.
func TestMomentsOfLargeIntegers(t *testing.T) {
	p := compile(t, job(tidemill.MemorySpec{Name: "s", Sum: "cents", Within: time.Hour}, tidemill.MemorySpec{Name: "rest", Expr: "s - cents"}))
	got := remembered(t, p, p.Pages(), rand.New(rand.NewPCG(testrun.Seed(t), 0)), []payment{{cents: 1<<62 + 1}, {cents: 2}, {cents: 1 << 62}})
	if text := fmt.Sprint(got.Column(schema.NumFields())); text != "[4611686018427387905 4611686018427387907 (null)]" {
		t.Error(text)
	}
}

// The state of an earlier release keeps the pages that its sums had, whether or not an expression reads them.
func TestRoundedSumsKeepTheirPages(t *testing.T) {
	plain, read := job(ofMoments[1:3]...), job(ofMoments[1:4]...)
	for rounded, want := range map[bool]int{true: 0, false: 2} {
		read.Former.RoundedSums = rounded
		if names, _ := compile(t, read).Lacks(compile(t, plain)); len(names) != want {
			t.Errorf("RoundedSums is %v, and the pages lack %v", rounded, names)
		}
	}
}
