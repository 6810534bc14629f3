package learn

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/clitest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/trainer/judge"
)

// lateClasses returns a table of texts with twelve classes. Half of them first appear, one after the other, in the last
// two fifths. The last rows have only the first two classes.
func lateClasses(rows int, seed uint64) string {
	r := rand.New(rand.NewPCG(seed, 1))
	var b strings.Builder
	b.WriteString("text,y\n")
	for i := range rows {
		class := r.IntN(6)
		switch at := 100 * i / rows; {
		case at >= 93, 52 <= at && at < 60:
			class = r.IntN(2)
		case at >= 60:
			class = 6 + (at-60)*6/33
		}
		for range 8 {
			word := 1000 + r.IntN(400)
			if r.IntN(4) == 0 {
				word = 30*class + r.IntN(30)
			}
			fmt.Fprintf(&b, "w%c%c%c ", 'a'+word%26, 'a'+word/26%26, 'a'+word/676)
		}
		fmt.Fprintf(&b, ",class%d\n", class)
	}
	return b.String()
}

// Versions are made throughout a table whose classes appear late, and the one that has learned all of them serves.
func TestLateClasses(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains on texts")
	const rows = 8000
	target := clitest.StartNode(t)
	r := mustLearn(t, options(t, target, t.TempDir(), lateClasses(rows, testrun.Seed(t))))
	if r.Version == nil || !r.Version.Serves || r.Version.Examples != rows {
		t.Errorf("%+v serves: %q", r.Version, r.Notes)
	}
	c, err := target.Connect()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	versions, err := c.Versions(t.Context(), r.Model, false)
	if err != nil {
		t.Fatal(err)
	}
	var before int64
	for _, v := range versions {
		if v.Examples-before > rows/5 {
			t.Errorf("no version was made between rows %d and %d", before, v.Examples)
		}
		before = v.Examples
	}
}

// If an earlier version serves, learn says how many rows that one has learned.
func TestSaysWhichRowsServe(t *testing.T) {
	versions := []judge.VersionStatus{
		{Version: tidemill.Version{Number: 6, Examples: 3000}, Serves: true},
		{Version: tidemill.Version{Number: 7, Examples: 5000}, Decision: tidemill.Rejected, Reason: "it is broken"},
	}
	const want = "version 6 serves, which was trained on 3,000 of the 5,000 rows. The last version, 7, was rejected: it is broken"
	if got := earlierVersionServesNote(&versions[0], &versions[1], 5000); got != want {
		t.Errorf("got %q", got)
	}
}
