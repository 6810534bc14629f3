package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/trainer"
	"github.com/tidemill/tidemill/worker"
)

// TrainConfig configures Train.
type TrainConfig struct {
	// Dir holds the stream and the files that runs write. The stream is generated once for each combination of seed,
	// drift, rows and partitions. Train creates Dir if it is missing, and the caller removes it. Only one Train at a
	// time may use it.
	Dir  string
	Rows int64 // number of rows in the stream; at least 1
	Seed uint64
	// Drift is the share of the generated clicks' effects that changes over time, from 0 to 1 (workload.Clicks.Drift).
	Drift      float64
	Partitions int // number of partitions of the topic; at least 1
	Slots      int // number of batches computed concurrently; at least 1
	// Job is the job's YAML, such as ClicksJob returns. Train gives the model a new name in each run, and overrides the
	// job's topic, end and gate.
	Job []byte
	// File, if set, is a file with the rows that Seed generates, in the form that Peers writes. Each run then appends
	// the file to an empty topic, like `tidemill produce --no-check`, and the measured time includes that. If it is a
	// Parquet file, the function in the field Parquet opens it.
	File    string
	Parquet file.Opener
	// Models are the files that the job's score columns read, by their names in the job.
	Models map[string][]byte
	// Snapshot is the time between snapshots; 0 uses the job's setting.
	Snapshot time.Duration
	// MemoryLimit is the Go runtime's soft memory limit during training, in bytes; 0 keeps the current limit.
	MemoryLimit int64
	// Profile, if set, receives a CPU profile of the training. Memory, if set, receives a profile of all allocations
	// since the program started.
	Profile, Memory io.Writer
	// Producing, if set, is called periodically with the number of rows generated and appended so far.
	Producing func(rows int64)
}

// TrainResult holds the measurements of one pass over the stream, from the job's submission to its end. One process
// runs all roles, keeps the stream on disk and writes every snapshot.
type TrainResult struct {
	Architecture  string  `json:"architecture"`
	Optimizer     string  `json:"optimizer"` // optimizer of the sparse tables
	Batch         int     `json:"batch"`
	Staleness     int     `json:"staleness"`
	Partitions    int     `json:"partitions"`
	Slots         int     `json:"slots"`
	Profile       string  `json:"profile"` // the engine's numeric profile
	Rows          int64   `json:"rows"`    // number of rows trained
	Seconds       float64 `json:"seconds"`
	RowsPerSecond float64 `json:"rows_per_second"`
	// LoadSeconds is the part of Seconds in which TrainConfig.File was read and appended.
	LoadSeconds float64 `json:"load_seconds,omitempty"`
	// CPUSeconds is the user and system time of the whole process, or 0 if it is unknown.
	CPUSeconds       float64 `json:"cpu_seconds"`
	CPUSecondsPerMil float64 `json:"cpu_seconds_per_million_rows"`
	GCCPUShare       float64 `json:"gc_cpu_share"` // share of CPUSeconds spent on garbage collection
	// Gradients describes where the gradients were computed. It is set only if the job names a device.
	Gradients string `json:"gradients,omitempty"`
	// DeviceFailures is how many batches a GPU failed to compute.
	DeviceFailures int64 `json:"device_failures,omitempty"`
	// Loss is the progressive loss over all rows. AUC is the exact AUC on the last tenth of the rows, each predicted
	// before its label was used. BestAUC is the AUC of the true probabilities on the same rows.
	Loss    float64 `json:"loss"`
	AUC     float64 `json:"auc_last_tenth"`
	BestAUC float64 `json:"best_auc_last_tenth"`
	// PeakBytes is the peak resident memory during training, including the stream's server, or 0 if it is unknown.
	PeakBytes       int64   `json:"peak_rss_bytes"`
	MemoryLimit     int64   `json:"memory_limit_bytes"` // copy of TrainConfig.MemoryLimit
	AllocsPerBatch  float64 `json:"allocations_per_batch"`
	AllocatedPerRow float64 `json:"allocated_bytes_per_row"`
	Snapshots       int64   `json:"snapshots"`
	Digest          string  `json:"digest"`
}

// topicName is the name of the topic that Train creates.
const topicName = "clicks"

// appendRows is the usual number of rows per append.
const appendRows = 2048

// rowsPerAppend returns the number of rows per append. It is less than appendRows if some partition would otherwise stay
// empty.
func rowsPerAppend(rows int64, partitions int) int64 {
	n := int64(partitions)
	return min(appendRows, (rows+n-1)/n)
}

// Train generates the stream of clicks unless it already exists, and measures one training pass of a job over it.
func Train(ctx context.Context, cfg TrainConfig) (*TrainResult, error) {
	if cfg.Memory != nil {
		ram.ResumeAllocationProfile()
	}
	if cfg.Rows < 1 {
		return nil, tidemill.Invalid("%d rows", "give at least 1", cfg.Rows)
	}
	if cfg.Drift < 0 || cfg.Drift > 1 {
		return nil, tidemill.Invalid("a drift of %v", "give 0 to 1", cfg.Drift)
	}
	cfg.Partitions, cfg.Slots = max(1, cfg.Partitions), max(1, cfg.Slots)
	doc, err := spec.Parse(cfg.Job, "job")
	if err != nil {
		return nil, err
	}
	if cfg.Profile != nil && model.NeedsChildProcess(doc.Spec) {
		// The signals of Go's profiler corrupt the memory of the engine's library. The cause is unknown.
		return nil, tidemill.Invalid("cannot take a CPU profile with the engine %s, because profiling crashes its library", "use perf record, or profile the native engine", doc.Spec.Engine)
	}
	clicks := &workload.Clicks{Seed: cfg.Seed, Drift: cfg.Drift}
	dir := filepath.Join(cfg.Dir, fmt.Sprintf("clicks-%d-%g-%d-%d", cfg.Seed, cfg.Drift, cfg.Rows, cfg.Partitions))
	if rowsPerAppend(cfg.Rows, cfg.Partitions) < appendRows {
		dir += "-even"
	}
	if cfg.File != "" {
		dir = filepath.Join(cfg.Dir, fmt.Sprintf("file-%d", time.Now().UnixNano()))
		defer os.RemoveAll(dir)
	} else if err := produceClicks(ctx, &cfg, clicks, dir); err != nil {
		return nil, err
	}
	driver, err := model.Driver(doc.Spec)
	if err != nil {
		return nil, err
	}
	name := fmt.Sprintf("run-%d", time.Now().UnixNano())
	// Feature inference starts again from the job's file, and keeps only the changes that Change has made.
	doc.Change(func(s *tidemill.Spec) {
		s.Model = name
		s.Stream = tidemill.StreamSpec{Topic: topicName, From: "earliest"}
		s.Train.UntilEnd, s.Gate.Mode = true, tidemill.GateOff
		s.Gate.Every = 24 * time.Hour // avoid making versions, so that only training is measured
		if cfg.Snapshot > 0 {
			s.Train.Snapshot = tidemill.Interval{Time: cfg.Snapshot, Keep: s.Train.Snapshot.Keep}
		}
	})
	s := doc.Spec
	tail := newLastTenthPredictions(cfg.Rows)
	runtime.GC()
	debug.FreeOSMemory()
	res := &TrainResult{
		Architecture: s.Architecture.Kind, Optimizer: s.Optimizer.Sparse.Kind, Batch: s.Train.Batch, Staleness: s.Train.Staleness,
		Partitions: cfg.Partitions, Slots: cfg.Slots, Profile: driver.Profiles[0],
	}
	over := make(chan jobStateChange, 1)
	var failures atomic.Int64
	err = launch.WithRunningNode(ctx, node.Config{
		Trainer: jobStateEventHandlers(over),
		Worker:  worker.Events{Device: func(string, error) { failures.Add(1) }},
		DataDir: dir, Roles: []string{node.RoleStream, node.RoleTrainer, node.RolePS, node.RoleWorker}, Slots: cfg.Slots, RecordPS: tail.collectFromPushes,
	}, func(ctx context.Context, n *launch.InProcessNode) error {
		sums := map[string]string{}
		for name, data := range cfg.Models {
			sum, err := snapshot.WriteGraph(ctx, n.Bucket(), data)
			if err != nil {
				return err
			}
			sums[name] = sum
		}
		if len(sums) > 0 {
			doc.Change(func(s *tidemill.Spec) { s.Files = sums })
		}
		return measureTraining(ctx, &cfg, n, doc, over, res)
	})
	if err != nil {
		return nil, err
	}
	res.DeviceFailures = failures.Load()
	res.AUC, res.BestAUC = tail.auc(clicks)
	// Delete the run's snapshots, which are never read again.
	if err := removeJobDataFromStore(filepath.Join(dir, "store")); err != nil {
		return nil, fmt.Errorf("cannot delete the run's snapshots: %w", err)
	}
	return res, nil
}

// removeJobDataFromStore removes the subdirectories of a store, which hold all job data. It keeps the top-level files, which
// identify the store and its cluster. Without them the next run would be refused access to the stream.
func removeJobDataFromStore(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// jobStateEventHandlers returns event handlers that send a job's state changes to over. A change is dropped if the channel is full.
func jobStateEventHandlers(over chan<- jobStateChange) trainer.Events {
	return trainer.Events{State: func(_, state, reason string) {
		select {
		case over <- jobStateChange{state, reason, time.Now()}:
		default:
		}
	}}
}

// measureTraining submits the job and fills in res.
func measureTraining(ctx context.Context, cfg *TrainConfig, n *launch.InProcessNode, doc *spec.Document, over <-chan jobStateChange, res *TrainResult) error {
	if cfg.Profile != nil {
		if err := pprof.StartCPUProfile(cfg.Profile); err != nil {
			return fmt.Errorf("profile: %w: %w", tidemill.ErrConflict, err)
		}
	}
	if cfg.MemoryLimit > 0 {
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(cfg.MemoryLimit))
	}
	process.ResetPeakMemory(os.Getpid())
	before := readProcessResourceUsage()
	var run stalenessRunResult
	loaded, err := appendFileToTopic(ctx, cfg, n)
	if err == nil {
		run, err = submitAndWait(ctx, n, doc, over)
		run.seconds, res.LoadSeconds = run.seconds+loaded, loaded
	}
	after := readProcessResourceUsage()
	if cfg.Profile != nil {
		pprof.StopCPUProfile()
	}
	if err != nil {
		return err
	}
	if cfg.Memory != nil {
		if err := pprof.Lookup("allocs").WriteTo(cfg.Memory, 0); err != nil {
			return fmt.Errorf("memory profile: %w", err)
		}
	}
	st := run.status
	rows := float64(st.Examples)
	res.Rows, res.Seconds, res.RowsPerSecond = st.Examples, run.seconds, rows/run.seconds
	res.CPUSeconds = after.cpu - before.cpu
	res.CPUSecondsPerMil = res.CPUSeconds / rows * 1e6
	if res.CPUSeconds > 0 {
		res.GCCPUShare = (after.gc - before.gc) / res.CPUSeconds
	}
	res.PeakBytes, res.MemoryLimit = peakRSS(), cfg.MemoryLimit
	res.Gradients = st.Gradients
	res.Loss, res.Digest, res.Snapshots = st.Progress.Loss, st.Digest, st.Snapshot
	batches := rows / float64(res.Batch)
	res.AllocsPerBatch = float64(after.mallocs-before.mallocs) / batches
	res.AllocatedPerRow = float64(after.allocated-before.allocated) / rows
	return nil
}

// appendFileToTopic appends cfg.File, if there is one, to the topic. It returns the seconds that this took.
func appendFileToTopic(ctx context.Context, cfg *TrainConfig, n *launch.InProcessNode) (seconds float64, err error) {
	if cfg.File == "" {
		return 0, nil
	}
	begin := time.Now()
	res, err := produce.Run(ctx, n.Stream(), produce.Config{
		Topic: topicName, Files: []string{cfg.File}, Partitions: cfg.Partitions, Read: file.Options{Parquet: cfg.Parquet},
	})
	if err == nil && res.Rows != cfg.Rows {
		err = tidemill.Invalid("the file has %d rows, not %d", "give its number of rows with --rows", res.Rows, cfg.Rows)
	}
	return time.Since(begin).Seconds(), err
}

// produceClicks fills the stream in dir. It does not append rows that are already there.
func produceClicks(ctx context.Context, cfg *TrainConfig, clicks *workload.Clicks, dir string) error {
	full := filepath.Join(dir, "full")
	if _, err := os.Stat(full); err == nil {
		return nil
	}
	err := launch.WithRunningNode(ctx, node.Config{DataDir: dir, Roles: []string{node.RoleStream}}, func(ctx context.Context, n *launch.InProcessNode) error {
		topic, err := n.Stream().Create(ctx, topicName, cfg.Partitions, clicks.Schema())
		if err != nil {
			return err
		}
		defer topic.Close()
		chunk := rowsPerAppend(cfg.Rows, cfg.Partitions)
		for k, first := 0, int64(0); first < cfg.Rows; k, first = k+1, first+chunk {
			rec := clicks.Batch(first, int(min(chunk, cfg.Rows-first)))
			_, err := topic.Append(ctx, k%cfg.Partitions, rec, fmt.Sprintf("bench/%d", k+1))
			rec.Release()
			if err != nil {
				return err
			}
			if cfg.Producing != nil {
				cfg.Producing(min(cfg.Rows, first+chunk))
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return os.WriteFile(full, nil, 0o644)
}
