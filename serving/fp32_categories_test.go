package serving

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

func TestMatchCategory(t *testing.T) {
	const refused = -1
	for _, c := range []struct {
		sent  float32
		whole bool
		known []float64
		want  float64
	}{
		{9.99, false, []float64{4.99, 9.99}, 9.99},
		{9.99, false, nil, 9.99},
		{9.99, false, []float64{float64(float32(9.99))}, float64(float32(9.99))}, // the topic holds widened numbers
		{52.5200066, false, []float64{52.5200066}, 52.5200066},
		{1000000.01, false, []float64{1000000.01, 1000000.02}, refused},
		{7, true, []float64{7, 8}, 7},
		{16777217, true, []float64{16777217}, 16777217},
		{16777217, true, []float64{16777216, 16777217}, refused},
		{4006381333931, true, nil, refused},
	} {
		got, err := matchCategory(c.sent, c.whole, func(x float64) bool { return slices.Contains(c.known, x) })
		if err != nil {
			got = refused
		}
		if got != c.want {
			t.Errorf("%+v: got %v: %v", c, got, err)
		}
	}
}

func TestEveryDecimalOfNineDigitsIsFound(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for range 3000 {
		x, _ := strconv.ParseFloat(fmt.Sprintf("%de%d", r.IntN(2e9)-1e9, r.IntN(30)-20), 64)
		if !slices.Contains(numbersThatRoundTo(float32(x)), x) {
			t.Fatalf("%v is not found", x)
		}
	}
}
