package versions

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/inspect"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/node/rebuild"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// diskUsage returns the number and total size of the files under a directory. It skips files that are deleted meanwhile.
func diskUsage(dir string) (files, bytes int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			files++
			bytes += info.Size()
		}
		return nil
	})
	return files, bytes
}

func TestDiskUseOfTheReadmeExample(t *testing.T) {
	testrun.SkipUnlessLong(t, "it trains on 200,000 rows")
	back, dir := filepath.Join(t.TempDir(), "chargebacks.csv"), t.TempDir()
	payments, err := exec.CommandContext(t.Context(), "go", "run", "../../../../examples/fraud/gen.go", "200000", back).Output()
	if err != nil {
		t.Fatal(err)
	}
	read := func(name string) []byte {
		data, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	s := e2e.Start(t, dir, node.Config{})
	s.Produce("payments", 1, payments)
	s.Produce("chargebacks", 1, read(back))
	if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: read("../../../../examples/fraud/payments.sql"), File: "payments.sql", UntilEnd: true}); err != nil {
		t.Fatal(err)
	}
	st := s.Finish("chargeback")
	if r := s.Rebuild("chargeback", st.Champion, rebuild.Nearest); r.Outcome != rebuild.Same {
		t.Errorf("rebuild: %s: %s", r.Outcome, r.Why)
	}
	s.Stop()
	_, bytes := diskUsage(dir)
	t.Logf("the data directory has %d bytes", bytes)
	if bytes > 120e6 {
		t.Error("that is more than 120 MB")
	}
}

// A job holds a savepoint, a version chosen by hand, and the snapshot from which it restarted. Its store levels off, and
// all three remain usable.
func TestStoreLevelsOff(t *testing.T) {
	testrun.SkipUnlessLong(t, "it takes 5,000 snapshots")
	const job = `
model: %s
stream: {topic: rows}
label: {column: y}
features: [{column: x}]
architecture: {kind: logistic}
shards: 1
train: {batch: 2, snapshot: {every: 2 rows}}
`
	dir, rows := t.TempDir(), 0
	s := e2e.Start(t, dir, node.Config{})
	text := func(snapshots int) string {
		rows += 2 * snapshots
		return "x,y\n" + strings.Repeat(fmt.Sprintf("0.%d,0\n1.5,1\n", rows), snapshots)
	}
	train := func(snapshots int) {
		s.Add("rows", text(snapshots))
		s.CheckExactlyOnce("m", rows)
	}
	s.Produce("rows", 1, []byte(text(5)))
	s.Submit(e2e.Parse(t, fmt.Appendf(nil, job, "m"), e2e.MakeJobUnbounded))
	s.CheckExactlyOnce("m", rows)
	s.Savepoint("m", "early")
	saved := s.Manifest("m")
	s.Stop()
	s = e2e.Start(t, dir, node.Config{})
	train(5)
	var chosen int64
	s.Until("the newest snapshot has a version", func() bool {
		all := s.Versions("m")
		if len(all) == 0 || all[len(all)-1].Snapshot != s.Manifest("m").Number {
			return false
		}
		chosen = all[len(all)-1].Number
		return true
	})
	s.Promote("m", chosen, "to hold it")

	for range 50 {
		train(100)
		if s.Manifest("m").Number < 2*snapshot.ArchiveAfter {
			continue
		}
		// The limits do not depend on the number of snapshots. A model has at most 300 versions with records.
		s.Until("the store is level", func() bool {
			snapshots, _ := diskUsage(filepath.Join(dir, "store", "jobs"))
			files, bytes := diskUsage(filepath.Join(dir, "store"))
			return snapshots < 200 && files < 2500 && bytes < 10e6
		})
	}
	if n := s.Manifest("m").Number; n < 5000 {
		t.Fatalf("the job took only %d snapshots", n)
	}
	if r := s.Rebuild("m", chosen, rebuild.Nearest); r.Outcome != rebuild.Same {
		t.Errorf("rebuild: %s: %s", r.Outcome, r.Why)
	}
	report, err := inspect.ScanStore(s.Ctx, s.Bucket(), inspect.Options{Verify: true})
	if err != nil || len(report.Damage) > 0 || report.Jobs[0].Snapshots[0].Number != saved.Number {
		t.Errorf("inspect: %+v, %v", report, err)
	}
	again := e2e.Parse(t, fmt.Appendf(nil, job, "again"), func(sp *tidemill.Spec) { sp.Train.Snapshot.Rows, sp.Train.UntilEnd = 1e6, true })
	if _, err := s.SubmitWarmStart(again, "m/early", false); err != nil {
		t.Fatal(err)
	}
	if got, want := s.Finish("again").Digest, s.Status("m").Digest; got != want {
		t.Errorf("the job from the savepoint has digest %s, and the original one %s", got, want)
	}
}
