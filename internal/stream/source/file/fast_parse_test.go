package file

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// The fast parsers return the same results as strconv and time.
func TestQuick(t *testing.T) {
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 1))
	for range 200_000 {
		text := make([]byte, r.IntN(18))
		for i := range text {
			text[i] = "0123456789012345678901234567890.-"[r.IntN(33)]
		}
		if v, ok := parseIntFast(text); ok {
			if want, err := strconv.ParseInt(string(text), 10, 64); err != nil || v != want {
				t.Fatalf("seed %d: %q is %d, want %d (%v)", seed, text, v, want, err)
			}
		}
		if v, ok := parseFloatFast(text); ok {
			if want, err := strconv.ParseFloat(string(text), 64); err != nil || math.Float64bits(v) != math.Float64bits(want) {
				t.Fatalf("seed %d: %q is %v, want %v (%v)", seed, text, v, want, err)
			}
		}
	}
	for range 200_000 {
		text := fmt.Sprintf("%04d-%02d-%02dT%02d:%02d:%02dZ", r.IntN(3000), r.IntN(14), r.IntN(33), r.IntN(25), r.IntN(61), r.IntN(61))
		fraction := strconv.Itoa(1_000_000 + r.IntN(1_000_000))[1+r.IntN(7):]
		if fraction != "" {
			text = text[:len(text)-1] + "." + fraction + "Z"
		}
		if r.IntN(10) == 0 {
			text = strconv.Itoa(r.IntN(10000)) + text[4:]
		}
		if at := r.IntN(10 * len(text)); at < len(text) {
			text = text[:at] + string("/:a\xff"[r.IntN(4)]) + text[at+1:]
		}
		want, err := time.Parse(time.RFC3339, text)
		if v, ok := parseTimestampFast([]byte(text), 1_000_000); ok != (err == nil) || ok && v != want.UnixMicro() {
			t.Fatalf("seed %d: %s is %d, %v, want %d (%v)", seed, text, v, ok, want.UnixMicro(), err)
		}
	}
	for text, want := range map[string]float64{"12.5": 12.5, ".5": .5, "5.": 5, "-0": math.Copysign(0, -1), "123456789012345": 123456789012345, "0.00000000000001": 1e-14} {
		if v, ok := parseFloatFast([]byte(text)); !ok || v != want {
			t.Errorf("%s is %v, %v", text, v, ok)
		}
	}
}
