package zerofill

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// An earlier Filler pauses at random, and only a part of its output is kept. Together with its successor, it writes each row of the
// input once, and one row of 0 for each step that has no other row.
func TestOverlap(t *testing.T) {
	const days, items = 12, 4
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	for range 200 {
		var input []string
		for day := range days {
			for item := range items {
				for n := 0; (n == 0 && (day == 0 || item < 2)) || r.IntN(3) == 0; n++ { // some rows are equal
					input = append(input, fmt.Sprintf("2024-01-%02d,i%d,%d,1", 1+day, item, 1+r.IntN(2)))
				}
			}
		}
		read := r.IntN(len(input))
		earlier, out := start(t, daily)
		for _, line := range input[:read] {
			must(t, earlier.Add(table(t, text, line), today))
			if r.IntN(4) == 0 {
				must(t, earlier.Pause(today))
			}
		}
		kept := (*out)[:max(0, len(*out)-r.IntN(4))]

		later, more := start(t, daily)
		must(t, later.BeginOverlap(table(t, text, strings.Join(kept, " "))))
		must(t, later.Add(table(t, text, strings.Join(input[:read], " ")), today))
		must(t, later.EndOverlap())
		must(t, later.Add(table(t, text, strings.Join(input[read:], " ")), today))
		must(t, later.End(today))

		var sales output
		zeros, steps := map[string]int{}, map[string]bool{}
		for _, line := range slices.Concat(kept, *more) {
			step := line[:len("2024-01-01,i0")]
			steps[step] = true
			if strings.HasSuffix(line, ",0,1") {
				zeros[step]++
			} else {
				sales = append(sales, line)
			}
			if zeros[step] > 1 {
				t.Fatalf("%s has two rows of 0", step)
			}
		}
		sales.expect(t, strings.Join(input, " "))
		if len(steps) != days*items {
			t.Fatalf("%d of %d steps have a row", len(steps), days*items)
		}
	}
}
