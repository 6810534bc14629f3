package tidemill

import (
	"strings"
	"testing"
)

func TestNearest(t *testing.T) {
	columns := []string{"price", "count", "city"}
	for name, want := range map[string]string{"pricce": "price", "Count": "count", "ity": "city", "zzz": "", "": "", strings.Repeat("price", 3): ""} {
		if got := Nearest(name, columns); got != want {
			t.Errorf("%q is near %q, want %q", name, got, want)
		}
	}
	// Computing the edit distance to all of these would take hours.
	many := make([]string, 10_000)
	for i := range many {
		many[i] = strings.Repeat("y", 100)
	}
	if got := Nearest(strings.Repeat("x", 32<<20), many); got != "" {
		t.Errorf("a name without end is near %q", got)
	}
}
