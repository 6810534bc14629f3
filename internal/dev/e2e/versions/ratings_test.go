package versions

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
)

// TestRatings runs the whole ratings example on a node, and checks the progressive AUC on the second half of the pass.
func TestRatings(t *testing.T) {
	data := filepath.FromSlash("../../../../../shared/data/ml-100k-events.csv")
	if _, err := os.Stat(data); errors.Is(err, fs.ErrNotExist) {
		t.Skip("MovieLens 100K as one file of events is not there; see examples/ratings/README.md")
	}
	testrun.SkipUnlessLong(t, "it trains 100,000 rows")
	if raceDetector {
		t.Skip("100,000 rows take minutes under the race detector, and other tests take the same paths")
	}
	yaml, err := os.ReadFile("../../../../examples/ratings/job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	s := e2e.Start(t, t.TempDir(), node.Config{})
	if _, err := produce.Run(s.Ctx, s.Stream(), produce.Config{Topic: "ratings", Files: []string{data}}); err != nil {
		t.Fatal(err)
	}
	s.Submit(e2e.Parse(t, yaml, nil))
	st := s.Finish("ratings")
	if st.Examples != 100_000 {
		t.Errorf("%d examples", st.Examples)
	}
	second := s.Validation("ratings").Since(50_000)
	t.Logf("all %+v", st.Progress)
	t.Logf("second half %+v", second)
	if second.Examples != 50_000 || second.AUC < 0.765 {
		t.Errorf("AUC %.4f over %d examples, want at least 0.765 over 50,000", second.AUC, second.Examples)
	}
	versions, err := s.Judge().Versions(s.Ctx, "ratings", false)
	if err != nil {
		t.Fatal(err)
	}
	decisions := map[string]int{}
	for _, v := range versions {
		decisions[v.Decision]++
	}
	t.Logf("decisions %v, champion %d", decisions, st.Champion)
	if st.Champion == 0 {
		t.Error("the gate let nothing through")
	}

	if yaml, err = os.ReadFile("../../../../examples/ratings/rank.yaml"); err != nil {
		t.Fatal(err)
	}
	s.Submit(e2e.Parse(t, yaml, nil))
	if st := s.Finish("rank"); st.Examples != 77_782 || st.Progress.AUC < 0.738 || st.Champion == 0 {
		t.Errorf("the ranking job has %d examples, an AUC of %.4f and champion %d", st.Examples, st.Progress.AUC, st.Champion)
	}
}
