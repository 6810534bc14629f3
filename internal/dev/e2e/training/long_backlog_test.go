package training

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
)

const longBacklogRows = 120_000

// siteClicks returns impressions on ten sites, two of which get most clicks. good gives the first of these two for a row's position,
// which is a share of all rows.
func siteClicks(rate float64, good func(at float64) int) []byte {
	r, b := rand.New(rand.NewPCG(5, 1)), bytes.NewBufferString("id,site,clicked\n")
	for i := range longBacklogRows {
		site, p, clicked := r.IntN(10), rate/4, 0
		if site/2 == good(float64(i)/longBacklogRows)/2 {
			p = 4 * rate
		}
		if r.Float64() < p {
			clicked = 1
		}
		fmt.Fprintf(b, "%d,s%d,%d\n", i, site, clicked)
	}
	return b.Bytes()
}

// The last version of a long backlog serves, and its figure rests on enough positives, however these are spread.
func TestALongBacklogIsTestedOnEnoughEvidence(t *testing.T) {
	steady := func(float64) int { return 0 }
	wrong := func(from, to float64) func(float64) int {
		return func(at float64) int {
			if from <= at && at < to {
				return 8
			}
			return 0
		}
	}
	type backlog struct {
		name, keys string
		rate       float64
		good       func(at float64) int
		versions   int64
	}
	all := []backlog{
		{"frequent", "", 0.2, steady, 4},
		{"rare", "", 0.004, steady, 8},
		{"narrow", "where: clicked = 1 OR id % 50 = 0\nweight: w\ncolumns: [{name: w, expr: 50 - 49 * clicked}]", 0.02, steady, 7},
		{"bad_end", "", 0.2, wrong(0.995, 1), 4},
		{"bad_test", "", 0.2, wrong(0.9, 0.94), 4},
		{"changed", "", 0.2, wrong(0.5, 1), 4},
	}
	s := e2e.Start(t, t.TempDir(), node.Config{})
	for _, c := range testrun.SlowSize(t, all[:2], all) {
		f := finishedFile{name: c.name, job: "label: {column: clicked}\nfeatures: [{column: site}]\narchitecture: {kind: logistic}\n" + c.keys}
		s.Produce(f.name, 1, siteClicks(c.rate, c.good))
		f.submit(s, f.name, "1h", false)
		st := s.Finish(f.name)
		if st.Champion != c.versions || len(s.Versions(f.name)) != int(c.versions) || !st.Served.HasLosses() || *st.Served.Positives < 100 {
			t.Errorf("%s: version %d serves, want %d; %s", c.name, st.Champion, c.versions, st.Served.WithCertainty())
		}
	}
}
