package autospec

import "testing"

// A column that is 0 except for a few runs does not count as sorted. A sorted column counts even with ties and a stray
// row.
func TestOrdered(t *testing.T) {
	const n = 3000
	spells := func(length int, starts ...int) func(int) int {
		return func(i int) int {
			for _, s := range starts {
				if s <= i && i < s+length {
					return i - s + 1
				}
			}
			return 0
		}
	}
	for _, c := range []struct {
		name  string
		value func(row int) int
		want  bool
	}{
		{"three short spells", spells(5, 1500, 2100, 2600), false},
		{"one long spell", spells(100, 2500), false},
		{"a flag that is set for a third of the rows", func(i int) int { return i / 1000 % 2 }, false},
		{"sorted", func(i int) int { return i }, true},
		{"sorted downwards, with ties", func(i int) int { return -i / 600 }, true},
		{"sorted, and mostly 0", func(i int) int { return max(0, i-2900) }, true},
		{"two sorted tables", func(i int) int { return i % 1500 / 30 }, true},
		{"sorted but for one row", func(i int) int { return (i + 1) % n / 600 }, true},
	} {
		m := &columnSortStats{kind: number}
		for i := range n {
			m.add(float64(c.value(i)), "")
		}
		if m.isMostlySorted() != c.want {
			t.Errorf("%s: ordered is %v, with %d falls and %d rises", c.name, !c.want, m.falls, m.rises)
		}
	}
}
