package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/compute/quant"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/process"
)

// LargeConfig configures Large. Binary and Dir are required.
type LargeConfig struct {
	Binary string // the program that the nodes run
	Dir    string
	Seed   uint64
	// Rows are the sizes of the embedding table, one run each; default 2 and 20 million.
	Rows   []int64
	Dim    int           // floats per embedding; default 16
	Values string        // the precision of the embeddings, as tables.NAME.values; default float32
	Rate   int           // new rows of the stream per second; default 200
	Lasts  time.Duration // the length of the steady measurement; default 3 minutes
	// Quick makes the defaults so small that a run only shows that the benchmark works.
	Quick  bool
	Events func(Event)
}

// Large measures a DeepFM with a large table on a slow stream: the memory of each role, the bytes that the store receives, the cost of
// one version, freshness, and recovery.
func Large(ctx context.Context, cfg LargeConfig) (*report.Report, error) {
	if cfg.Quick {
		setDefaultIfEmpty(&cfg.Rows, 100_000)
		setDefault(&cfg.Lasts, 3*time.Second)
	}
	setDefaultIfEmpty(&cfg.Rows, 2_000_000, 20_000_000)
	setDefault(&cfg.Dim, 16)
	setDefault(&cfg.Values, tidemill.ValuesFloat32)
	setDefault(&cfg.Rate, 200)
	setDefault(&cfg.Lasts, 3*time.Minute)
	_, known := quant.Parse(cfg.Values)
	switch {
	case cfg.Binary == "" || cfg.Dir == "":
		return nil, tidemill.Invalid("the program or the directory is missing", "set Binary and Dir")
	case slices.Min(cfg.Rows) < 100_000 || cfg.Dim < 1 || cfg.Rate < 1 || cfg.Lasts < time.Second:
		return nil, tidemill.Invalid("a table of %v rows of %d floats, and %d rows/s for %v", "give at least 100,000 rows, one float, one row per second and one second", cfg.Rows, cfg.Dim, cfg.Rate, cfg.Lasts)
	case !known:
		return nil, tidemill.Invalid("unknown values %q", "use "+strings.Join(quant.FormatNames(), ", "), cfg.Values)
	}
	r := report.New("large", fmt.Sprintf("DeepFM with embeddings of %d %s values, and %d new rows of clicks per second. Every role is a process on this machine.", cfg.Dim, cfg.Values, cfg.Rate))
	for _, rows := range cfg.Rows {
		run := &largeModelRun{LargeConfig: cfg, report: r, name: fmt.Sprintf("rows=%d", rows), tableRows: rows}
		if err := run.measure(ctx); err != nil {
			return nil, fmt.Errorf("large: %d rows: %w", rows, err)
		}
	}
	r.Note("The table is filled with ids that occur once; then clicks with Zipf-distributed ids arrive. Apart from train.first_batch, the job has default settings.")
	r.Note("memory: resident at the end of the steady measurement, and the peak since the process started. own omits the pages of files, which the system can reclaim. ps is the larger of two servers. The trainer includes the judge.")
	r.Note("version: the newest version is made again from its predecessor in this process, and compared with a whole export of its snapshot. size-MB includes the layers that it shares.")
	r.Note("recovery: the trainer is killed, so every server loads its shards again. ps-peak-ratio is a server's peak memory in that time over its memory before.")
	return r.Done(), nil
}

// largeModelRun is the measurement of one table size.
type largeModelRun struct {
	LargeConfig
	report    *report.Report
	name      string
	tableRows int64
	job       *fleetJob
	feed      *largeModelProducer
	ownPeaks  func() map[int]int64 // ends the sampling of memory; see sampleOwnMemory
}

func (l *largeModelRun) logf(format string, args ...any) {
	if l.Events != nil {
		l.Events(Event{time.Since(l.report.Began), l.name + ": " + fmt.Sprintf(format, args...)})
	}
}

// spec returns the job's YAML.
func (l *largeModelRun) spec() string {
	var b strings.Builder
	fmt.Fprintf(&b, "model: %s\nstream: {topic: %[1]s}\nlabel: {column: clicked, positive: 1}\nfeatures:\n", topicName)
	for i := range workload.Numbers {
		fmt.Fprintf(&b, "  - {column: i%d, log1p: true}\n", i+1)
	}
	for i := range workload.Categories {
		fmt.Fprintf(&b, "  - {column: c%d, hash: {}}\n", i+1)
	}
	fmt.Fprintf(&b, "architecture: {kind: deepfm, dim: %d}\ntables: {factors: {values: %s}}\n", l.Dim, l.Values)
	if l.Quick {
		return b.String() + "train: {first_batch: 512, snapshot: {every: 1s}}\ngate: {mode: off}\n"
	}
	return b.String() + "train: {first_batch: 512}\n"
}

func (l *largeModelRun) measure(ctx context.Context) error {
	dir := filepath.Join(l.Dir, "cluster")
	defer os.RemoveAll(dir)
	f, err := newFleet(l.Binary, dir, l.Seed, map[string]int{node.RoleStream: 1, node.RoleTrainer: 1, node.RolePS: 2, node.RoleWorker: 1, node.RoleServing: 1}, false)
	if err != nil {
		return err
	}
	defer f.close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Hour+l.Lasts)
	defer cancel()
	if l.job, err = f.startNodesAndFillTopic(ctx, l.Seed, 0, largePartitions); err != nil {
		return err
	}
	defer l.job.close()
	if l.feed, err = newLargeModelProducer(ctx, f, l.Seed); err != nil {
		return err
	}
	defer l.feed.close()
	var pids []int
	for _, s := range f.nodes {
		pids = append(pids, s.pid())
	}
	l.ownPeaks = sampleOwnMemory(ctx, pids)
	defer l.ownPeaks()
	for _, step := range []func(context.Context) error{l.fill, l.measureSteadyState, l.measureRecovery} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	l.feed.close()
	for _, s := range f.nodes {
		s.kill()
	}
	return l.measureVersionBuild(ctx)
}

// measureVersionBuild measures the cost of building the newest version from its predecessor. The cluster's processes must have
// ended.
func (l *largeModelRun) measureVersionBuild(ctx context.Context) error {
	b, err := snapshot.OpenBucketWithAccess(ctx, "file://"+l.job.fleet.storeDir(), snapshot.ReadAccess)
	if err != nil {
		return err
	}
	defer b.Close()
	numbers, err := registry.ListVersions(ctx, b, topicName)
	if err != nil {
		return err
	}
	if len(numbers) < 2 {
		return tidemill.Invalid("the job made %d versions", "measure for longer", len(numbers))
	}
	newest, err := snapshot.ReadVersionManifest(ctx, b, topicName, numbers[len(numbers)-1])
	if err != nil {
		return err
	}
	chain, err := snapshot.ManifestChain(b, topicName)
	if err != nil {
		return err
	}
	m, err := snapshot.ReadManifest(ctx, chain, newest.Version.Snapshot)
	if err != nil {
		return err
	}
	var cache snapshot.Cache
	prev, err := cache.Read(ctx, b, topicName, numbers[len(numbers)-2])
	if err == nil {
		err = checkVersionLoads(prev)
	}
	if err != nil {
		return err
	}
	for range 5 {
		scratch, err := snapshot.OpenBucket(ctx, "mem://")
		if err != nil {
			return err
		}
		began := process.CPUSeconds()
		v, err := snapshot.BuildThinVersion(ctx, b, m, prev)
		if err == nil {
			v.Version.Number = newest.Version.Number
			err = errors.Join(checkVersionLoads(v), snapshot.WriteVersion(ctx, scratch, v))
		}
		took := process.CPUSeconds() - began
		if err = errors.Join(err, scratch.Close()); err != nil {
			return err
		}
		l.report.Add("version/"+l.name, 1, map[string]float64{"cpu-ms": 1e3 * took, "written-MB": megabytes(newest.Written()), "size-MB": megabytes(newest.Weights())})
	}
	thin, err := cache.ReadFiles(ctx, b, newest, nil)
	if err != nil {
		return err
	}
	return compareVersionWithSnapshot(ctx, b, m, thin)
}

// checkVersionLoads loads and validates a version, as the judge and a replica do before they use it.
func checkVersionLoads(v *snapshot.VersionFiles) error {
	m, err := predict.Load(v)
	if err != nil {
		return err
	}
	defer m.Close()
	return m.CheckFinite()
}

// compareVersionWithSnapshot compares a stored version's tables with the snapshot's tables.
func compareVersionWithSnapshot(ctx context.Context, b *blob.Bucket, m *snapshot.Manifest, v *snapshot.VersionFiles) error {
	whole, err := snapshot.BuildVersion(ctx, b, m)
	if err != nil {
		return err
	}
	flat, err := v.Flat()
	if err != nil {
		return err
	}
	for i, t := range flat.Tables {
		want := &whole.Tables[i]
		if !slices.Equal(t.IDs, want.IDs) || !slices.EqualFunc(t.Weights, want.Weights, func(a, b float32) bool { return math.Float32bits(a) == math.Float32bits(b) }) {
			return fmt.Errorf("table %s of version %d differs from snapshot %d: %w", t.Name, v.Version.Number, m.Number, tidemill.ErrCorrupt)
		}
	}
	return nil
}

func megabytes(bytes int64) float64 { return float64(bytes) / 1e6 }
