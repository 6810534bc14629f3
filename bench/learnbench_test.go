package bench

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/clitest"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/ingest"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/cli/learn"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/dev/learnbench"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/stream/produce"
)

// written writes rows of a table as CSV, and returns the file's name.
func written(t *testing.T, table string, first, n int64) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), table+".csv")
	tab, err := learnbench.GeneratedTableByName(table)
	if err == nil {
		err = tab.Write(name, 1, first, n, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	return name
}

// The held-out rows continue a table, because each row depends only on its number.
func TestRowsDependOnTheirNumberAlone(t *testing.T) {
	for _, table := range learnbench.Tables() {
		all, _ := os.ReadFile(written(t, table.Name, 0, 50))
		last, _ := os.ReadFile(written(t, table.Name, 30, 20))
		_, last, _ = bytes.Cut(last, []byte("\n"))
		if bytes.Count(last, []byte("\n")) != 20 || !bytes.HasSuffix(all, last) || bytes.Count(all, last) != 1 {
			t.Errorf("%s: the rows from 30 on are\n%s\nbut the table is\n%s", table.Name, last, all)
		}
	}
}

func TestLearnBenchRefusesUnknownNames(t *testing.T) {
	const minRows = learnbench.MinRows
	for _, cfg := range []learnbench.Config{{Rows: minRows, Tables: []string{"x"}}, {Rows: minRows, Formats: []string{"jsonl"}}, {Rows: minRows, Systems: []string{"x"}}, {Rows: 5}} {
		if _, err := learnbench.Run(t.Context(), cfg); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}

// cost holds the allocations of the whole process, per row.
type cost struct{ objects, bytes float64 }

func costOf(rows int64, f func()) cost {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return cost{float64(after.Mallocs-before.Mallocs) / float64(rows), float64(after.TotalAlloc-before.TotalAlloc) / float64(rows)}
}

// Allocations hardly depend on the machine, so they can guard speed where time cannot be measured. The limits are 1.3
// to 1.9 times the counts, more where work is paced by the clock. One more allocation per cell exceeds each of them.
func TestAllocationsPerRow(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it needs enough rows to outweigh the start of a node")
	const rows = 60_000
	name := written(t, "clicks", 0, rows)
	train := func(job ClicksJobConfig) func(*testing.T) cost {
		return func(t *testing.T) cost {
			text, err := ClicksJob(job)
			if err != nil {
				t.Fatal(err)
			}
			r, err := Train(t.Context(), TrainConfig{Dir: t.TempDir(), Job: text, Rows: rows, Seed: 1, Partitions: 8, Slots: 2})
			if err != nil {
				t.Fatal(err)
			}
			return cost{r.AllocsPerBatch / float64(r.Batch), r.AllocatedPerRow}
		}
	}
	for _, c := range []struct {
		name  string
		limit cost
		run   func(*testing.T) cost
	}{
		{"produce", cost{5, 5500}, func(t *testing.T) cost {
			o := ingest.Options{Target: clitest.StartNode(t), Config: produce.Config{Topic: "t", Files: []string{name}}}
			return costOf(rows, func() {
				if _, err := ingest.Produce(t.Context(), o); err != nil {
					t.Fatal(err)
				}
			})
		}},
		{"learn", cost{55, 42_000}, func(t *testing.T) cost {
			o := learn.Options{
				Target: connect.Target{DataDir: t.TempDir()}, Node: clitest.NodeOptions(t), Exit: true, NoJobFile: true,
				Table: tableload.Config{Files: []string{name}}, Job: jobfile.JobFromFlags{Label: "clicked", Delay: jobfile.LabelDelayFlag{Delay: tidemill.Delay{Forever: true}}},
			}
			return costOf(rows, func() {
				if err := learn.Run(t.Context(), o, func(*learn.Result) error { return nil }); err != nil {
					t.Fatal(err)
				}
			})
		}},
		{"auto", cost{6.5, 9500}, train(ClicksJobConfig{Model: tidemill.Auto})},
		{"ftrl", cost{3, 5700}, train(ClicksJobConfig{Optimizer: tidemill.FTRL})},
		{"deepfm", cost{3.2, 10_500}, train(ClicksJobConfig{Model: tidemill.DeepFM})},
	} {
		t.Run(c.name, func(t *testing.T) {
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2)) // buffers are kept per processor
			got := c.run(t)
			t.Logf("%.2f allocations and %.0f bytes per row", got.objects, got.bytes)
			if got.objects > c.limit.objects || got.bytes > c.limit.bytes {
				t.Errorf("the limits are %v allocations and %v bytes per row; compare memory profiles with those of an earlier commit", c.limit.objects, c.limit.bytes)
			}
		})
	}
}
