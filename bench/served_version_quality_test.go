package bench

import (
	"context"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/learnbench"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// All versions are scored, also if they are so large that `tidemill learn` retires the early ones.
func TestLargeVersionsAreScored(t *testing.T) {
	testrun.SkipUnlessLong(t, "it builds the program, and takes the default ports")
	dir := t.TempDir()
	cfg := &QualityConfig{Dir: dir, Binary: filepath.Join(dir, "tidemill"), Seed: 1}
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", cfg.Binary, "../cmd/tidemill").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	s := dataset{File: filepath.Join(dir, "clicks.csv"), Label: "clicked"}
	clicks, err := learnbench.GeneratedTableByName("clicks")
	if err == nil {
		err = clicks.Write(s.File, 1, 0, 60_000, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	online := comparisonMethod{name: "online", run: func(tr *qualityTrial, ctx context.Context, r *QualityResult) error {
		return measureTidemillQuality(ctx, cfg, s, tr.table, &tr.label, r)
	}}
	var r QualityResult
	if err := new(pythonEnv).runQualityTrial(t.Context(), cfg, s, online, &r); err != nil {
		t.Fatal(err)
	}
	// The served versions trail the training, and the baseline answers the first rows.
	if !(*r.Loss < *r.ServedLoss && *r.ServedLoss < *r.Constant) {
		t.Errorf("the served loss is %.4f; want it between the progressive loss %.4f and the baseline's %.4f", *r.ServedLoss, *r.Loss, *r.Constant)
	}
}
