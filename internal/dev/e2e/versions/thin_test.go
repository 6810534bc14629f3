package versions

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/inspect"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/node/rebuild"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/system/mapped"
	"github.com/tidemill/tidemill/internal/system/mapped/mappedtest"
)

// wideJob has 5 MB of embeddings after wideRows rows of wideData. Rows expire, and its weights have 16 bits.
const (
	wideJob = `
model: wide
stream: {topic: wide}
label: {column: y, positive: 1}
features: [{column: a, hash: {}}, {column: b, hash: {}}]
architecture: {kind: fm, dim: 256}
tables: {factors: {values: float16, expire: {every: 2000, uses: 1}}}
train: {batch: 50, first_batch: 50, snapshot: {every: 100 rows, keep: 100}}
gate: {mode: "off", every: %s}
`
	wideRows = 2600
)

// wideData returns rows whose values mostly occur once.
func wideData(r *rand.Rand, n int) string {
	var b strings.Builder
	b.WriteString("a,b,y\n")
	for range n {
		fmt.Fprintf(&b, "a%d,b%d,%d\n", r.IntN(40_000), r.IntN(40_000), r.IntN(2))
	}
	return b.String()
}

// wideRun holds the state of a test that appends rows for wideJob, a job with a large embedding table.
type wideRun struct {
	*e2e.System
	rng       *rand.Rand
	total     int64
	probeRows arrow.RecordBatch // the first rows of the topic, used for prediction requests
}

func startWide(t *testing.T, dir, every string, cfg node.Config) *wideRun {
	w := &wideRun{System: e2e.Start(t, dir, cfg), rng: rand.New(rand.NewPCG(1, 2)), total: wideRows}
	text := wideData(w.rng, wideRows)
	in, err := file.OpenRows("wide.csv", strings.NewReader(text), file.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	batch, err := in.Next(wideRows)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(batch.Rows.Release)
	w.probeRows = batch.Rows
	w.Add("wide", text)
	w.Submit(e2e.Parse(t, fmt.Appendf(nil, wideJob, every), e2e.MakeJobUnbounded))
	return w
}

// train adds rows, and waits for their snapshot.
func (w *wideRun) train(n int) *snapshot.Manifest {
	w.Add("wide", wideData(w.rng, n))
	w.total += int64(n)
	w.Until("a snapshot has all rows", func() bool { return w.Status("wide").Examples == w.total && w.Manifest("wide").Examples == w.total })
	return w.Manifest("wide")
}

// answers returns the predictions of a version for the first rows.
func (w *wideRun) answers(files *snapshot.VersionFiles, err error) []float32 {
	w.T.Helper()
	if err != nil {
		w.T.Fatal(err)
	}
	m, err := predict.Load(files)
	if err != nil {
		w.T.Fatal(err)
	}
	defer m.Close()
	answers, err := m.NewScorer().Predict(nil, w.probeRows)
	if err != nil {
		w.T.Fatal(err)
	}
	return answers
}

func sameAnswers(a, b []float32) bool {
	return slices.EqualFunc(a, b, func(x, y float32) bool { return math.Float32bits(x) == math.Float32bits(y) })
}

// nextVersion trains 100 rows. It checks that the resulting version is thin (shares table files with earlier versions),
// serves, and predicts the same bits as a full export.
func (w *wideRun) nextVersion() *snapshot.VersionManifest {
	w.T.Helper()
	m := w.train(100)
	var v *snapshot.VersionManifest
	w.Until("the version of all rows serves", func() bool {
		if c, _ := registry.Serving(w.Ctx, w.Bucket(), "wide"); c != nil {
			v, _ = snapshot.ReadVersionManifest(w.Ctx, w.Bucket(), "wide", c.Version)
		}
		return v != nil && v.Version.Examples == w.total
	})
	whole := w.answers(snapshot.BuildVersion(w.Ctx, w.Bucket(), m))
	if !v.Thin || !sameAnswers(w.answers(new(snapshot.Cache).ReadFiles(w.Ctx, w.Bucket(), v, nil)), whole) {
		w.T.Fatalf("version %d has format %d, or predicts other bits than its snapshot", v.Version.Number, v.Format)
	}
	return v
}

// The versions of a large model share their table files, even across a restart. They can be rebuilt and inspected. A
// lost or damaged shared file does not affect later versions.
func TestThinVersions(t *testing.T) {
	dir := t.TempDir()
	w := startWide(t, dir, "0s", node.Config{})
	w.nextVersion()
	w.Stop()
	w.System = e2e.Start(t, dir, node.Config{})
	var v *snapshot.VersionManifest
	thin := 0
	for range 6 {
		if v = w.nextVersion(); v.Written() < v.Weights()/8 {
			thin++
		}
	}
	if thin < 4 {
		t.Errorf("only %d of 6 versions wrote less than an eighth of their size", thin)
	}
	if r := w.Rebuild("wide", v.Version.Number, rebuild.Nearest); r.Outcome != rebuild.Same {
		t.Errorf("rebuilt: %+v", r)
	}
	report, err := inspect.ScanStore(w.Ctx, w.Bucket(), inspect.Options{Verify: true})
	if err != nil || len(report.Damage) > 0 || slices.ContainsFunc(report.LeftOver, func(name string) bool { return strings.HasPrefix(name, "models/") }) {
		t.Errorf("inspected: %v; damaged %v, left over %v", err, report.Damage, report.LeftOver)
	}

	if err := w.Bucket().Delete(w.Ctx, v.Layers[0].Blobs[0].Name); err != nil {
		t.Fatal(err)
	}
	v = w.nextVersion()
	if err := w.Bucket().WriteAll(w.Ctx, v.Layers[0].Blobs[0].Name, []byte("damaged"), nil); err != nil {
		t.Fatal(err)
	}
	w.Until("a version has intact files", func() bool {
		w.train(100)
		numbers, _ := registry.ListVersions(w.Ctx, w.Bucket(), "wide")
		return snapshot.VerifyVersionFiles(w.Ctx, w.Bucket(), "wide", slices.Max(numbers)) == nil
	})
	w.nextVersion()
}

// A trainer without disk and memory for a version makes none, and keeps training. With more disk it makes versions again,
// although its memory is still short and no further row arrives.
func TestVersionsWithoutSpace(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it makes several versions of a large model")
	w := startWide(t, t.TempDir(), "0s", node.Config{})
	before := w.nextVersion().Version.Number
	var disk, refusals atomic.Int64
	mappedtest.Use(t, mapped.Config{MinBytes: 16 << 10, SpareDiskBytes: disk.Load, FreeMemoryBytes: func() (int64, bool) {
		refusals.Add(1)
		return 0, true
	}})
	w.train(100)
	w.Until("a version is refused", func() bool { return refusals.Load() > 0 })
	w.train(100)
	if numbers, err := registry.ListVersions(w.Ctx, w.Bucket(), "wide"); err != nil || slices.Max(numbers) != before {
		t.Fatalf("versions %v after %d: %v", numbers, before, err)
	}
	disk.Store(1 << 40)
	w.Until("the version of all rows serves", func() bool {
		c, err := registry.Serving(w.Ctx, w.Bucket(), "wide")
		if err != nil {
			return false
		}
		v, err := registry.ReadVersionMetadata(w.Ctx, w.Bucket(), "wide", c.Version)
		return err == nil && v.Examples == w.total
	})
}

// A replica that starts long after the only version receives all updates since then, even if no further row arrives.
// The same holds after a change of leader.
func TestGapIsClosedFromSnapshots(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it takes over 50 snapshots of a large model")
	dir, cfg := t.TempDir(), node.Config{Roles: []string{node.RoleStream, node.RoleTrainer, node.RolePS, node.RoleWorker}}
	w := startWide(t, dir, "1h", cfg)
	for range 2 {
		m := w.train(1500) // train long enough for some parameter rows to expire
		want := w.answers(snapshot.BuildVersion(w.Ctx, w.Bucket(), m))
		f := &followed{}
		ctx, stop := context.WithCancel(t.Context())
		var follower sync.WaitGroup
		follower.Go(func() { follow(ctx, w.System, "wide", w.probeRows, f) })
		w.Until("live updates arrive", func() bool { return f.statesAt([]tidemill.Cut{m.Cut}) > 0 })
		stop()
		follower.Wait()
		if got := f.states[len(f.states)-1]; !sameAnswers(got.answers, want) || f.gone == 0 {
			t.Errorf("the live updates up to %v predict other bits than the snapshot, or remove no row (%d)", got.cut, f.gone)
		}
		if versions, _ := registry.ListVersions(w.Ctx, w.Bucket(), "wide"); len(versions) != 1 || w.Judge().Gap("wide") != "" {
			t.Errorf("there are the versions %v, and the gap %q", versions, w.Judge().Gap("wide"))
		}
		w.Stop()
		w.System = e2e.Start(t, dir, cfg)
	}
}
