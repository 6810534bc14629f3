package bench

import (
	"errors"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// On a backlog, a job trains the same model on many partitions as on one.
func TestPartitions(t *testing.T) {
	cfg := PartitionsConfig{Dir: t.TempDir(), Rows: 600, Partitions: []int{16}, Arrivals: []string{arrivalBacklog}}
	cfg.Models = testrun.SlowSize(t, []string{tidemill.Linear}, nil) // nil stands for all four
	all, err := Partitions(t.Context(), cfg)
	if err != nil || len(all) != 2*testrun.SlowSize(t, 1, 4) {
		t.Fatalf("%d results: %v", len(all), err)
	}
	for _, r := range all {
		if r.Rows != 600 || r.Loss <= 0 || r.Ratio != 1 || !r.SameDigest {
			t.Errorf("%+v", r)
		}
	}
}

func TestPartitionsLive(t *testing.T) {
	testrun.SkipUnlessSlow(t, "rows arrive by the clock")
	all, err := Partitions(t.Context(), PartitionsConfig{
		Dir: t.TempDir(), Rows: 600, Round: 16, Partitions: []int{4}, Models: []string{tidemill.Logistic}, Layouts: []string{layoutZipf}, Arrivals: []string{arrivalLive},
	})
	if err != nil || len(all) != 1 || all[0].Rows != 600 || all[0].Loss <= 0 || all[0].OneLoss <= 0 || all[0].Rate <= 0 {
		t.Errorf("%+v, %v", all, err)
	}
}

func TestPartitionsRefusesBadSettings(t *testing.T) {
	for _, cfg := range []PartitionsConfig{
		{Models: []string{"dcn"}}, {Models: []string{"auto", "auto"}}, {Layouts: []string{"hash"}}, {Arrivals: []string{"late"}},
		{Partitions: []int{0}}, {Rows: 10}, {Rows: 50_000}, {Rate: -1},
	} {
		if _, err := Partitions(t.Context(), cfg); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}

func TestSequencerTiny(t *testing.T) {
	r, err := Sequencer(t.Context(), SequencerConfig{Dir: t.TempDir(), Rows: 1000, Partitions: []int{3}, Writes: []int{100}, Runs: 2})
	if err != nil || len(r.Results) != 2 || r.Results[0].Metrics["rows/s"] <= 0 {
		t.Errorf("%+v, %v", r, err)
	}
}
