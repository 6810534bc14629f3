package bench

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/jobs"
)

// computeFreshnessRows computes the rows of the freshness table. It trains one job over the whole stream, with a snapshot at the
// shortest publishing interval. If a binary is configured, a separate process trains and is killed several times. Each
// stream row is then scored with the snapshot that each publishing variant would have served. The argument delay is the
// time from a snapshot's last row until its version serves, in seconds.
func (cfg *FreshnessConfig) computeFreshnessRows(ctx context.Context, r *report.Report, delay float64) ([]FreshnessRow, error) {
	dir, err := os.MkdirTemp(cfg.Dir, "drift-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	clicks := cfg.clickWorkload()
	bounded := TrainConfig{Dir: dir, Rows: cfg.Rows, Seed: cfg.Seed, Partitions: 1}
	run := &freshnessTrainingRun{cfg: cfg, dir: filepath.Join(dir, "node")}
	if err := produceClicks(ctx, &bounded, clicks, run.dir); err != nil {
		return nil, err
	}
	var stood []float64 // seconds that training stalled after each kill
	if cfg.Binary == "" || cfg.Kills == 0 {
		err = run.train(ctx)
		r.Note("No process was killed, so the table has no rows with kills.")
	} else if stood, err = run.trainWithKills(ctx, r); err == nil {
		m := map[string]float64{"p50-s": report.Median(stood), "max-s": report.Quantile(stood, 1)}
		r.Add("standstill=kill-to-next-snapshot", int64(len(stood)), m)
		r.Note(fmt.Sprintf("The training process, which ran all roles, was killed %d times; its final snapshot holds each of the %d rows exactly once. The table assumes one kill every %v of stream time, which stops training for %.2f s.",
			len(stood), cfg.Rows, cfg.KillEvery, report.Median(stood)))
	}
	if err != nil {
		return nil, err
	}
	bucket, err := fileblob.Open(filepath.Join(run.dir, "store"), fileblob.Options{})
	if err != nil {
		return nil, err
	}
	defer bucket.Close()
	chain, err := snapshot.ManifestChain(bucket, driftJob)
	if err != nil {
		return nil, err
	}
	manifests, err := committedSnapshots(ctx, chain)
	if err != nil {
		return nil, err
	}
	if last := manifests[len(manifests)-1]; last.Examples != cfg.Rows {
		return nil, fmt.Errorf("the last snapshot holds %d rows of %d: %w", last.Examples, cfg.Rows, tidemill.ErrCorrupt)
	}
	cfg.logf(r, "trained %d rows, %d snapshots", cfg.Rows, len(manifests))
	return cfg.scorePolicies(ctx, bucket, clicks, manifests, cfg.publishPolicies(manifests, delay, report.Median(stood)))
}

// driftJob is the job that Freshness trains.
const driftJob = "drift"

// freshnessTrainingRun is one training pass over the stream stored in dir.
type freshnessTrainingRun struct {
	cfg *FreshnessConfig
	dir string
}

// yaml returns the job. It keeps every snapshot, and uses few ids so that the snapshots stay small.
func (d *freshnessTrainingRun) yaml() (string, error) {
	job, err := ClicksJob(ClicksJobConfig{Buckets: 4096})
	if err != nil {
		return "", err
	}
	doc, err := spec.Parse(job, "job")
	if err != nil {
		return "", err
	}
	batch := int64(doc.Spec.Train.Batch)
	base := d.cfg.rowsPerShortestInterval()
	if base < batch {
		batch = base
	}
	return replaceLines(string(job), map[string]string{
		"model:":     "model: " + driftJob,
		"train:":     fmt.Sprintf("train: {batch: %d, reduction: sum, snapshot: {every: %d rows, keep: 100000}, until_end: true}", batch, base),
		"gate:":      "gate: {margin: 0.01, alpha: 0.01, min_examples: 1000}",
		"optimizer:": "optimizer: {sparse: {adagrad: {lr: 0.1}}, dense: {adagrad: {lr: 0.05}}}",
	}), nil
}

// train runs the job in the current process.
func (d *freshnessTrainingRun) train(ctx context.Context) error {
	yaml, err := d.yaml()
	if err != nil {
		return err
	}
	doc, err := spec.Parse([]byte(yaml), "job")
	if err != nil {
		return err
	}
	ended := make(chan jobStateChange, 1)
	return launch.WithRunningNode(ctx, node.Config{
		DataDir: d.dir, Roles: []string{node.RoleStream, node.RoleTrainer, node.RolePS, node.RoleWorker},
		Trainer: jobStateEventHandlers(ended),
	}, func(ctx context.Context, n *launch.InProcessNode) error {
		_, err := submitAndWait(ctx, n, doc, ended)
		return err
	})
}

// trainWithKills runs the job in a separate process, which it kills and restarts cfg.Kills times. It returns the seconds
// from each kill until the next snapshot was committed.
func (d *freshnessTrainingRun) trainWithKills(ctx context.Context, r *report.Report) ([]float64, error) {
	yaml, err := d.yaml()
	if err != nil {
		return nil, err
	}
	n, err := d.start(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { n.Kill() }()
	if err := n.Submit(ctx, []byte(yaml)); err != nil {
		return nil, err
	}
	var stood []float64
	for k := range d.cfg.Kills {
		at := d.cfg.Rows * int64(k+1) / int64(d.cfg.Kills+1)
		st, err := awaitSnapshot(ctx, n, at)
		if err != nil {
			return nil, err
		}
		n.Kill()
		begin := time.Now()
		restarted, err := d.start(ctx)
		if err != nil {
			return nil, err
		}
		n = restarted
		if st.SnapshotExamples < d.cfg.Rows {
			// The old process may have committed another snapshot between the status reply and the kill. Wait for the
			// first snapshot that the new process commits.
			first, err := awaitSnapshot(ctx, n, st.SnapshotExamples)
			if err != nil {
				return nil, err
			}
			if first.SnapshotExamples < d.cfg.Rows {
				if _, err := awaitSnapshot(ctx, n, first.SnapshotExamples+1); err != nil {
					return nil, err
				}
			}
			stood = append(stood, time.Since(begin).Seconds())
			d.cfg.logf(r, "killed after %d rows; the next snapshot came %.2f s later", st.SnapshotExamples, stood[len(stood)-1])
		}
	}
	if _, err := awaitSnapshot(ctx, n, d.cfg.Rows); err != nil {
		return nil, err
	}
	return stood, n.Stop(ctx)
}

// start starts a node with the roles needed for training, and waits until it is ready.
func (d *freshnessTrainingRun) start(ctx context.Context) (*launch.ChildNode, error) {
	n, err := launch.StartChild(launch.Command{
		Program: d.cfg.Binary, DataDir: d.dir, Name: "the training node",
		Flags: []string{"--id", "drift", "--role", "stream,trainer,ps,worker", "--gossip", "-", "--stream-listen", "-"},
	})
	if err != nil {
		return nil, err
	}
	if err := n.Ready(ctx); err != nil {
		n.Kill()
		return nil, err
	}
	return n, nil
}

// awaitSnapshot waits until the job has committed a snapshot with at least the given number of rows.
func awaitSnapshot(ctx context.Context, n *launch.ChildNode, rows int64) (jobs.Status, error) {
	return n.Await(ctx, driftJob, func(st jobs.Status) bool { return st.SnapshotExamples >= rows })
}

// committedSnapshots returns a job's committed snapshots in order. It skips fence records, which hold no data. Of several
// snapshots at the same stream position, it keeps the last.
func committedSnapshots(ctx context.Context, chain *snapshot.Chain) ([]*snapshot.Manifest, error) {
	numbers, err := chain.List(ctx, 0)
	if err != nil {
		return nil, err
	}
	slices.Sort(numbers)
	var out []*snapshot.Manifest
	for _, n := range numbers {
		m, err := snapshot.ReadManifest(ctx, chain, n)
		if err != nil {
			return nil, err
		}
		if m.Fence != nil {
			continue
		}
		if len(out) > 0 && out[len(out)-1].Examples >= m.Examples {
			out = out[:len(out)-1]
		}
		out = append(out, m)
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("no snapshot was committed: %w", tidemill.ErrNotFound)
	}
	return out, nil
}

// publishPolicy is one publishing policy. Its i-th snapshot, use[i], starts to serve at row number from[i].
type publishPolicy struct {
	row  FreshnessRow
	from []int64
	use  []int
}

// publishPolicies returns a variant, with its serving schedule, for each row of the table.
func (cfg *FreshnessConfig) publishPolicies(m []*snapshot.Manifest, delay, standstill float64) []*publishPolicy {
	kills := []bool{false}
	if !math.IsNaN(standstill) {
		kills = append(kills, true)
	}
	var out []*publishPolicy
	for _, k := range kills {
		for _, d := range cfg.LabelDelays {
			for _, every := range append(slices.Clone(cfg.Intervals), 0) {
				v := &publishPolicy{row: FreshnessRow{Interval: every, LabelDelay: d, Kills: k}}
				cfg.scheduleSnapshots(v, m, delay, standstill)
				out = append(out, v)
			}
		}
	}
	return out
}

// scheduleSnapshots computes which snapshot of v serves from which row on. Times are stream times: row n occurs at n/StreamRate.
// All variants begin with the newest version that is available at the end of the warm-up rows. Training reaches a
// snapshot's position as soon as the labels of its rows have arrived. If training is stalled at that time, it reaches
// the position when it resumes, because training is much faster than the stream.
func (cfg *FreshnessConfig) scheduleSnapshots(v *publishPolicy, m []*snapshot.Manifest, delay, standstill float64) {
	rate := float64(cfg.StreamRate)
	taught := float64(cfg.warmUpRows()) / rate
	v.from, v.use = []int64{0}, []int{0}
	var next float64 // stream time at which the next version is due
	for i, s := range m {
		at := float64(s.Examples)/rate + v.row.LabelDelay.Seconds()
		if at+delay <= taught {
			v.use[0] = i
			continue
		}
		if v.row.Interval == 0 {
			return // this variant publishes no further version
		}
		period := v.row.Interval.Seconds()
		if next == 0 {
			next = math.Ceil(taught/period) * period
		}
		if at < next {
			continue
		}
		next = (math.Floor(at/period*(1+1e-12)) + 1) * period
		if every := cfg.KillEvery.Seconds(); v.row.Kills && at >= every {
			if since := math.Mod(at, every); since < standstill {
				at += standstill - since
			}
		}
		v.from, v.use = append(v.from, int64(math.Ceil((at+delay)*rate))), append(v.use, i)
	}
}

// snapshotIndexAt returns the index into v.use of the snapshot that serves the given row.
func (v *publishPolicy) snapshotIndexAt(row int64) int {
	i, found := slices.BinarySearch(v.from, row)
	if found {
		return i
	}
	return max(0, i-1)
}

// scorePolicies predicts all rows after the warm-up with each variant, and returns the rows of the table.
func (cfg *FreshnessConfig) scorePolicies(ctx context.Context, bucket *blob.Bucket, clicks *workload.Clicks, m []*snapshot.Manifest, variants []*publishPolicy) ([]FreshnessRow, error) {
	first := cfg.warmUpRows()
	n := cfg.Rows - first
	labels := make([]bool, n)
	scores := make([][]float64, len(variants))
	seen := make([]map[int]bool, len(variants))
	for i := range variants {
		scores[i], seen[i] = make([]float64, 0, n), map[int]bool{}
	}
	loaded := map[int]*predict.Scorer{}
	var buffer []float32
	// Each block is scored with one snapshot per variant. Blocks are short, so the error from this is small.
	block := max(1, cfg.rowsPerShortestInterval()/4)
	for lo := first; lo < cfg.Rows; lo += block {
		rows := int(min(block, cfg.Rows-lo))
		rec := clicks.Batch(lo, rows)
		var row workload.Click
		for i := range int64(rows) {
			clicks.Row(lo+i, &row)
			labels[lo-first+i] = row.Clicked
		}
		using := map[int]bool{}
		answers := map[int][]float32{}
		for i, v := range variants {
			use := v.use[v.snapshotIndexAt(lo)]
			using[use] = true
			if answers[use] == nil {
				if loaded[use] == nil {
					files, err := snapshot.BuildVersion(ctx, bucket, m[use])
					if err != nil {
						rec.Release()
						return nil, err
					}
					model, err := predict.Load(files)
					if err != nil {
						rec.Release()
						return nil, err
					}
					loaded[use] = model.NewScorer()
				}
				var err error
				if buffer, err = loaded[use].Predict(buffer[:0], rec); err != nil {
					rec.Release()
					return nil, err
				}
				answers[use] = slices.Clone(buffer)
			}
			for _, p := range answers[use] {
				scores[i] = append(scores[i], float64(p))
			}
			seen[i][use] = true
			v.row.Age += float64(rows) * (float64(lo) - float64(m[use].Examples)) / float64(cfg.StreamRate)
		}
		rec.Release()
		for use := range loaded {
			if !using[use] {
				delete(loaded, use)
			}
		}
	}
	var out []FreshnessRow
	for i, v := range variants {
		v.row.AUC, v.row.LogLoss = workload.AUC(scores[i], labels), logLoss(scores[i], labels)
		v.row.Versions, v.row.Age = len(seen[i]), v.row.Age/float64(n)
		out = append(out, v.row)
	}
	return out, nil
}

// logLoss returns the mean negative logarithm of the probability given to the observed label. Probabilities are clamped
// to at least 1e-7.
func logLoss(scores []float64, positive []bool) float64 {
	var sum float64
	for i, p := range scores {
		if !positive[i] {
			p = 1 - p
		}
		sum -= math.Log(max(p, 1e-7))
	}
	return sum / float64(len(scores))
}
