package duplicates

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

func TestCopies(t *testing.T) {
	r := rand.New(rand.NewPCG(testrun.Seed(t), 1))
	withID := func(i int) row { return row{r.Int64N(3000), int64(i), r.Int64N(2)} }
	users := func(int) row { return row{r.Int64N(10_000), 0, r.Int64N(2)} }
	never := func(int) int { return 0 }
	batches := func(i int) int { return 200 * (i % 1200 / 1000) }
	for name, c := range map[string]struct {
		event func(i int) row
		back  func(i int) int // distance from row i back to the row that it duplicates; 0 means a new event
		want  string
	}{
		"batches":            {withID, batches, "dedup: {column: b}"},
		"single rows":        {withID, func(i int) int { return i % 30 / 29 * (1 + r.IntN(20)) }, "dedup: {column: b}"},
		"the whole file":     {withID, func(i int) int { return i / 4000 * 4000 }, "4,000 of 8,000"},
		"batches without id": {users, batches, "Append each row once"},
		"distinct rows":      {withID, never, ""},
		"equal by chance":    {users, never, ""},
		"few categories":     {func(int) row { return row{r.Int64N(5), r.Int64N(9), r.Int64N(2)} }, never, ""},
		"a rare label":       {func(int) row { return row{r.Int64N(50_000), 0, r.Int64N(100) / 99} }, never, ""},
		"a cycle":            {func(i int) row { return row{int64(i % 168), 0, int64(i % 2)} }, never, ""},
	} {
		all := make([]row, 8000)
		for i := range all {
			all[i] = c.event(i)
			all[i] = all[i-c.back(i)]
		}
		if got := warningFor(t, all, 1, nil, readCells); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
