package training

import (
	"math"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
)

const shopDeepFM = shopFeatures + "architecture: {kind: deepfm}\n"

// The lowered rate of large rounds is the same for one push, for a sum of pushes, and for a rebuild.
func TestLargeRoundsHaveOneRate(t *testing.T) {
	s := e2e.Start(t, t.TempDir(), node.Config{})
	byShop(s, "t", "0", 2, shopData(testrun.Seed(t), 4096, 0))
	s.Submit(shopJob(t, "one", "t", shopDeepFM+"train: {lanes: 1, round: 1024, first_batch: 1024}\n", e2e.OnlyFirstAndLastVersions))
	s.Submit(shopJob(t, "two", "t", shopDeepFM+"train: {lanes: 2, first_batch: 1024}\n", nil))
	if one, two := s.Finish("one").Progress.Loss, s.Finish("two").Progress.Loss; !(math.Abs(two/one-1) < 1e-4) {
		t.Errorf("the loss is %v with one lane, and %v with two", one, two)
	}
	s.CheckRebuild("two")
}

func TestWarmStartWithLargerBatchBeginsWithSmallerRounds(t *testing.T) {
	const first, rows = 1024, 5120
	text := shopData(testrun.Seed(t), rows, 0)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	byShop(s, "t", "0", 1, e2e.Lines(text, 0, first))
	byShop(s, "later", "0", 1, e2e.Lines(text, first, rows))
	s.Submit(shopJob(t, "old", "t", shopDeepFM+"train: {first_batch: 512}\n", e2e.OnlyFirstAndLastVersions))
	s.Finish("old")
	s.Savepoint("old", "end")

	st, err := s.SubmitWarmStart(shopJob(t, "new", "later, from: earliest", shopDeepFM+"train: {batch: 16384}\n", nil), "old/end", true)
	if err != nil {
		t.Fatal(err)
	}
	if notes := strings.Join(st.Notes, "\n"); !strings.Contains(notes, "rounds begin with 1024 rows and grow to 16384") {
		t.Errorf("notes %q", notes)
	}
	s.Finish("new")
	if m := s.Manifest("new"); m.Examples != rows || m.Round != 2+4 {
		t.Errorf("%d examples in %d rounds, want 2 rounds of 512 and 4 of 1024", m.Examples, m.Round)
	}
	s.CheckRebuild("new")
}
