package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/dev/peerenv"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/system/process"
)

// PeersConfig configures Peers. Binary, Dir and Venv are required.
type PeersConfig struct {
	Binary string // path of the tidemill program; each pass runs in a new process
	Dir    string // directory for the rows, the stream and the scripts
	Venv   string // directory of the peers' Python environment; created if missing, and kept
	Python string // Python that creates the environment; empty selects the first supported version
	Seed   uint64
	Rows   int64    // rows per pass; default DefaultPeerRows
	Pairs  int      // passes per system; default DefaultPeerPairs
	Models []string // models to compare, from PeerModels; default all
	// Batches lists the batch sizes for DeepFM; default DefaultPeerBatch.
	Batches []int
	// Ratings is the path of a CSV file of MovieLens ratings, as described in examples/ratings. The models named
	// "history", "keras" and "torch" need it.
	Ratings string
	// BFloat16 compares DeepFM once more, with Tidemill's layers in that precision.
	BFloat16 bool
	// Sources lists the inputs to compare from. With "csv" and "parquet", every system goes the whole way from a file to a model that
	// can answer. With "prepared", only training is timed: Tidemill reads a filled topic, and each peer its cache or arrays in memory.
	// The default is both kinds of files, or only "csv" if NewParquet is nil.
	Sources []string
	// NewParquet creates a writer for a Parquet file.
	NewParquet func(io.Writer, *arrow.Schema) (file.Writer, error)
	// Only restricts the run to the listed peers, from PeerNames. By default all peers run.
	Only   []string
	Events func(Event)
	// Compared, if set, gets the results of each comparison as soon as it has ended.
	Compared func([]PeerResult)
}

// The default size of a comparison. With these values a run takes about ten minutes on two cores, including the
// installation.
const (
	DefaultPeerRows  = 500_000
	DefaultPeerPairs = 3
	DefaultPeerBatch = 512
)

// engineModel is DeepFM on the engine tensorflow.
const engineModel = "deepfm-tensorflow"

// Values of PeersConfig.Sources. fromParquet is also the name of the lock file with pyarrow.
const (
	fromCSV      = string(file.CSV)
	fromParquet  = string(file.Parquet)
	fromPrepared = "prepared"
)

// PeerModels returns the names of the workloads that Peers can compare.
func PeerModels() []string {
	return []string{tidemill.Logistic, tidemill.DeepFM, engineModel, historyModel, "keras", "torch", predictModel, "gemm"}
}

// PeerNames returns the names of the systems that Peers can compare with.
func PeerNames() []string { return []string{"vw", "tensorflow", "torch", "onnx", "openblas"} }

// PeerResult compares Tidemill with one peer on one workload. A nil figure was not measured, and Error then gives the
// reason.
type PeerResult struct {
	Workload string   `json:"workload"`
	Scope    string   `json:"scope,omitempty"` // what the time includes
	Metric   string   `json:"metric"`
	Tidemill *float64 `json:"tidemill"` // median of Tidemill's passes
	Peer     *float64 `json:"peer"`     // median of the peer's passes
	PeerName string   `json:"peer_name"`
	// The minimum, median and maximum of Tidemill's metric divided by the peer's, computed for each pair of passes.
	RatioMin    *float64 `json:"ratio_min"`
	RatioMedian *float64 `json:"ratio_median"`
	RatioMax    *float64 `json:"ratio_max"`
	// The same for the peer's CPU time divided by Tidemill's.
	CPURatioMin     *float64 `json:"cpu_ratio_min"`
	CPURatioMedian  *float64 `json:"cpu_ratio_median"`
	CPURatioMax     *float64 `json:"cpu_ratio_max"`
	Pairs           int      `json:"pairs"`
	QualityMetric   string   `json:"quality_metric,omitempty"`
	TidemillQuality *float64 `json:"tidemill_quality"`
	PeerQuality     *float64 `json:"peer_quality"`
	// The peak resident memory in bytes and the CPU time in seconds, as medians over the passes.
	TidemillRSS *float64 `json:"tidemill_max_rss_bytes"`
	PeerRSS     *float64 `json:"peer_max_rss_bytes"`
	TidemillCPU *float64 `json:"tidemill_cpu_seconds"`
	PeerCPU     *float64 `json:"peer_cpu_seconds"`
	PeerVersion string   `json:"peer_version,omitempty"`
	PeerThreads int      `json:"peer_threads,omitempty"`
	Error       string   `json:"error,omitempty"`
}

// trainingPassResult holds the measurements of one training pass of one system.
type trainingPassResult struct {
	Speed   float64 `json:"rows_per_second"`
	CPU     float64 `json:"cpu_seconds"`
	RSS     float64 `json:"max_rss_bytes"`
	Quality float64 `json:"quality"`
	Threads int     `json:"threads"`
	Version string  `json:"version"`
	// Bytes is the traffic through the delay proxies. Only Network sets it.
	Bytes float64 `json:"-"`
}

// peerTrainingComparison is one Tidemill job and the peers that train an equivalent model.
type peerTrainingComparison struct {
	name  string
	job   ClicksJobConfig
	peers []peerSystem
	// source is the format of the file from which the systems start, or empty if their rows are prepared. scope is PeerResult.Scope.
	source, scope string
	// metric and quality name the figures of a pass. The defaults are "rows/s" and qualityMetric.
	metric, quality string
}

// peerSystem is another system to compare with, and its settings.
type peerSystem struct {
	name   string // display name
	lock   string // name of the lock file with its packages, one of PeerNames
	script string
	args   []string
}

// qualityMetric describes the figure that measures the model quality of a pass.
const qualityMetric = "AUC over the last tenth, predicted before learned"

// selectedComparisons returns the training comparisons that cfg selects.
func (cfg *PeersConfig) selectedComparisons() []peerTrainingComparison {
	var out []peerTrainingComparison
	threads := fmt.Sprint(runtime.GOMAXPROCS(0))
	if slices.Contains(cfg.Models, tidemill.Logistic) {
		vw := func(model string) peerSystem {
			return peerSystem{"VW " + model, "vw", "vw.py", []string{"--model", model}}
		}
		out = append(out,
			peerTrainingComparison{name: "logistic/ftrl", job: ClicksJobConfig{Model: tidemill.Logistic, Optimizer: tidemill.FTRL, Batch: 1536}, peers: []peerSystem{vw("ftrl")}},
			peerTrainingComparison{name: "logistic/default", job: ClicksJobConfig{Model: tidemill.Logistic, Optimizer: defaultOptimizer}, peers: []peerSystem{vw("default")}},
			peerTrainingComparison{name: "logistic/adagrad", job: ClicksJobConfig{Model: tidemill.Logistic, Optimizer: tidemill.Adagrad, Batch: 1536}, peers: []peerSystem{
				vw("adaptive"),
				{"TensorFlow, batches of 512", "tensorflow", "tf.py", []string{"--model", "logistic", "--batch", "512", "--threads", threads}},
				{"PyTorch, batches of 512", "torch", "torch_peer.py", []string{"--model", "logistic", "--batch", "512", "--threads", threads}},
			}})
	}
	if slices.Contains(cfg.Models, tidemill.DeepFM) {
		for _, b := range cfg.Batches {
			// At staleness 1 a batch can start before the previous one is applied, so processors do not wait for each
			// other. Large batches gain little speed from that, and lose quality.
			staleness := 0
			if b < 1024 {
				staleness = 1
			}
			args := []string{"--model", "deepfm", "--batch", fmt.Sprint(b), "--threads", threads}
			precisions := []string{""}
			if cfg.BFloat16 {
				precisions = append(precisions, tidemill.BFloat16) // the peers always compute in float32
			}
			for _, precision := range precisions {
				name := fmt.Sprintf("deepfm/batch=%d", b)
				if precision != "" {
					name += "/" + precision
				}
				out = append(out, peerTrainingComparison{name: name, job: ClicksJobConfig{Model: tidemill.DeepFM, Optimizer: tidemill.Adagrad, Batch: b, Precision: precision, Staleness: staleness}, peers: []peerSystem{
					{"TensorFlow, XLA", "tensorflow", "tf.py", args}, {"PyTorch, compiled", "torch", "torch_peer.py", args},
				}})
			}
		}
	}
	if slices.Contains(cfg.Models, engineModel) {
		// Both sides use TensorFlow here, so this comparison shows the overhead of Tidemill itself.
		for _, b := range cfg.Batches {
			out = append(out, peerTrainingComparison{name: fmt.Sprintf("%s/batch=%d", engineModel, b), job: ClicksJobConfig{Engine: "tensorflow", Model: tidemill.DeepFM, Optimizer: tidemill.Adagrad, Batch: b}, peers: []peerSystem{
				{"TensorFlow, a bare tf.function loop", "tensorflow", "tf_bare.py", []string{"--batch", fmt.Sprint(b), "--threads", threads}},
			}})
		}
	}
	var chosen []peerTrainingComparison
	for _, c := range out {
		c.peers = slices.DeleteFunc(c.peers, func(p peerSystem) bool { return !slices.Contains(cfg.Only, p.lock) })
		c.scope = trainingOnly
		for _, source := range cfg.Sources {
			if source == fromPrepared {
				chosen = append(chosen, c)
			} else {
				chosen = append(chosen, c.fromFile(source))
			}
		}
	}
	return slices.DeleteFunc(chosen, func(c peerTrainingComparison) bool { return len(c.peers) == 0 })
}

// Peers runs Tidemill and other systems on the same rows, and compares speed, quality, memory and CPU time. The systems
// take turns, and each pass runs in its own process. If a peer cannot be installed or run, its result holds the error.
// Peers itself fails only if no comparison is possible.
func Peers(ctx context.Context, cfg PeersConfig) ([]PeerResult, *report.Report, error) {
	if err := cfg.applyDefaults(); err != nil {
		return nil, nil, err
	}
	r := report.New("peers", fmt.Sprintf("Tidemill and other systems take turns making one pass over the same %d rows of clicks, %d times each; every pass runs in its own process.", cfg.Rows, cfg.Pairs))
	logf := func(format string, args ...any) {
		if cfg.Events != nil {
			cfg.Events(Event{time.Since(r.Began), fmt.Sprintf(format, args...)})
		}
	}
	comparisons := cfg.selectedComparisons()
	var locks, formats []string
	for _, c := range comparisons {
		for _, p := range c.peers {
			if !slices.Contains(locks, p.lock) {
				locks = append(locks, p.lock)
			}
		}
		if c.source != "" && !slices.Contains(formats, c.source) {
			formats = append(formats, c.source)
		}
	}
	if slices.Contains(formats, fromParquet) {
		locks = append(locks, fromParquet)
	}
	gemm := slices.Contains(cfg.Models, "gemm") && slices.Contains(cfg.Only, "openblas")
	if gemm && !slices.Contains(locks, "vw") {
		locks = append(locks, "vw") // "vw" is the smallest lock file that includes numpy, and thus OpenBLAS
	}
	if cfg.includesInference() {
		locks = append(locks, "onnx")
	}
	if cfg.includesAttentionModel() && cfg.Ratings != "" && !slices.Contains(locks, "torch") {
		locks = append(locks, "torch")
	}
	env, err := setUpPythonEnv(ctx, cfg.Venv, cfg.Python, filepath.Join(cfg.Dir, "scripts"), locks, func(s string) { logf("%s", s) })
	if err != nil {
		return nil, nil, err
	}
	rows := filepath.Join(cfg.Dir, "rows")
	if len(comparisons) > 0 && len(env.missing) < len(locks) {
		logf("writing %d rows for the peers", cfg.Rows)
		if err := cfg.writeInputFiles(ctx, rows, formats); err != nil {
			return nil, nil, err
		}
	}
	var out []PeerResult
	add := func(results []PeerResult) {
		out = append(out, results...)
		if cfg.Compared != nil {
			cfg.Compared(results)
		}
	}
	for _, c := range comparisons {
		results, err := c.run(ctx, r, env, trainingPassRunners{
			pairs: cfg.Pairs, rows: cfg.Rows, logf: logf,
			own:  func() (*trainingPassResult, error) { return cfg.tidemill(ctx, &c, rows) },
			peer: func(p *peerSystem) (*trainingPassResult, error) { return env.runPeerTrainingPass(ctx, p, rows) },
		})
		if err != nil {
			return nil, nil, err
		}
		add(results)
	}
	if cfg.includesAttentionModel() {
		results, err := cfg.compareAttentionModel(ctx, r, env, logf)
		if err != nil {
			return nil, nil, err
		}
		add(results)
	}
	for _, f := range cfg.selectedFrameworks() {
		results, err := cfg.compareOwnModels(ctx, r, f, env.scripts, logf)
		if err != nil {
			return nil, nil, err
		}
		add(results)
	}
	if cfg.includesInference() {
		results, err := cfg.compareInference(ctx, env, logf)
		if err != nil {
			return nil, nil, err
		}
		add(results)
	}
	if gemm {
		results, err := cfg.compareGEMM(ctx, env, logf)
		if err != nil {
			return nil, nil, err
		}
		add(results)
	}
	addSpeedRatios(r, out)
	r.Note("A ratio is Tidemill's rows per second divided by the peer's in the same round, and a CPU ratio is the same per CPU second. Peers have 2^22 weights or rows; Tidemill has one for each value.")
	if len(formats) > 0 {
		r.Note("The comparisons named csv and parquet time the whole way. Tidemill starts a node, stores the file's rows in a durable topic, trains, tests its versions and serves the champion. A peer trains while it reads the file, and saves its weights. VW reads its own text format.")
	}
	if slices.Contains(cfg.Sources, fromPrepared) {
		r.Note("The comparisons of logistic and deepfm that name no file format time " + trainingOnly + ". VW reads its cache, and TensorFlow and PyTorch get hashed arrays in memory. Tidemill's DeepFM has staleness 1 on the native engine with batches under 1,024 rows.")
	}
	if !slices.ContainsFunc(out, func(p PeerResult) bool { return p.Error == "" }) {
		return out, r.Done(), fmt.Errorf("no peer could be compared: %s: %w", out[0].Error, tidemill.ErrUnavailable)
	}
	return out, r.Done(), nil
}

func (cfg *PeersConfig) applyDefaults() error {
	if cfg.Binary == "" || cfg.Dir == "" || cfg.Venv == "" {
		return tidemill.Invalid("the program, the directory or the Python environment is missing", "set Binary, Dir and Venv")
	}
	setDefault(&cfg.Rows, DefaultPeerRows)
	setDefault(&cfg.Pairs, DefaultPeerPairs)
	if len(cfg.Models) == 0 {
		cfg.Models = PeerModels()
	}
	if len(cfg.Batches) == 0 {
		cfg.Batches = []int{DefaultPeerBatch}
	}
	if len(cfg.Only) == 0 {
		cfg.Only = PeerNames()
	}
	sources := []string{fromCSV}
	if cfg.NewParquet != nil {
		sources = append(sources, fromParquet)
	}
	setDefaultIfEmpty(&cfg.Sources, slices.Clone(sources)...)
	sources = append(sources, fromPrepared)
	for _, s := range cfg.Sources {
		if !slices.Contains(sources, s) {
			return tidemill.Invalid("unknown source %q", "use "+strings.Join(sources, ", "), s)
		}
	}
	for _, m := range cfg.Models {
		if !slices.Contains(PeerModels(), m) {
			return tidemill.Invalid("nothing to compare: unknown model %q", "use "+strings.Join(PeerModels(), ", "), m)
		}
	}
	for _, p := range cfg.Only {
		if !slices.Contains(PeerNames(), p) {
			return tidemill.Invalid("unknown peer %q", "use "+strings.Join(PeerNames(), ", "), p)
		}
	}
	for _, b := range cfg.Batches {
		if b < 1 || int64(b) > cfg.Rows {
			return tidemill.Invalid("a batch size of %d is out of range for %d rows", "give a size from 1 to the number of rows", b, cfg.Rows)
		}
	}
	if cfg.Rows < 1000 || cfg.Pairs < 1 {
		return tidemill.Invalid("%d pairs over %d rows", "give at least 1 pair and 1000 rows", cfg.Pairs, cfg.Rows)
	}
	if len(cfg.selectedComparisons()) == 0 && !(slices.Contains(cfg.Models, "gemm") && slices.Contains(cfg.Only, "openblas")) && !cfg.includesInference() && !cfg.includesAttentionModel() && len(cfg.selectedFrameworks()) == 0 {
		return tidemill.Invalid("none of the selected peers supports %s", "select other peers or models", strings.Join(cfg.Models, " or "))
	}
	return nil
}

// trainingPassRunners holds the size of a comparison and the functions that run one pass of each system.
type trainingPassRunners struct {
	pairs int   // number of passes per system
	rows  int64 // rows per pass
	own   func() (*trainingPassResult, error)
	peer  func(*peerSystem) (*trainingPassResult, error)
	logf  func(format string, args ...any)
}

// run runs all systems of the comparison in rounds. The system that goes first rotates from round to round.
func (c *peerTrainingComparison) run(ctx context.Context, r *report.Report, env *pythonEnv, t trainingPassRunners) ([]PeerResult, error) {
	n := 1 + len(c.peers)
	passes := make([][]*trainingPassResult, n) // passes[system][round], where system 0 is Tidemill; nil for a failed pass
	failed := make([]error, n)
	for i, p := range c.peers {
		failed[i+1] = env.missing[p.lock]
		if c.source == fromParquet {
			failed[i+1] = cmp.Or(failed[i+1], env.missing[fromParquet])
		}
	}
	rounds, metric := t.pairs, cmp.Or(c.metric, "rows/s")
	if _, err := model.Driver(&tidemill.Spec{Engine: c.job.Engine}); err != nil {
		rounds = 0 // Tidemill's engine is unavailable, so skip the peers too
		for i := range c.peers {
			failed[i+1] = cmp.Or(failed[i+1], err)
		}
	}
	for round := 0; round < rounds && slices.Contains(failed[1:], nil); round++ { // Tidemill runs only while a peer is left
		for k := range n {
			i := (round + k) % n
			name := "tidemill"
			if i > 0 {
				name = c.peers[i-1].name
			}
			if failed[i] != nil {
				passes[i] = append(passes[i], nil)
				continue
			}
			var p *trainingPassResult
			var err error
			if i == 0 {
				p, err = t.own()
			} else {
				p, err = t.peer(&c.peers[i-1])
			}
			if err != nil {
				if i == 0 || ctx.Err() != nil {
					return nil, fmt.Errorf("%s: %s: %w", c.name, name, err)
				}
				failed[i] = err
				t.logf("%s: %s: %v", c.name, name, err)
			} else {
				m := map[string]float64{metric: p.Speed, "AUC": p.Quality, "max-rss-MB": p.RSS / 1e6, "cpu-s/Mrow": p.CPU / float64(t.rows) * 1e6}
				if p.Bytes > 0 {
					m["B/row"] = p.Bytes / float64(t.rows)
				}
				r.Add(fmt.Sprintf("work=%s/system=%s", strings.ReplaceAll(c.name, "/", "-"), name), t.rows, m)
				t.logf("%s: %-28s %8.0f %s, AUC %.4f, %5.2f s of CPU", c.name, name, p.Speed, metric, p.Quality, p.CPU)
			}
			passes[i] = append(passes[i], p)
		}
	}
	var out []PeerResult
	for i, p := range c.peers {
		res := compareTrainingPasses(passes[0], passes[i+1])
		res.Workload, res.Scope, res.Metric, res.PeerName, res.QualityMetric = c.name, c.scope, metric, p.name, cmp.Or(c.quality, qualityMetric)
		if failed[i+1] != nil {
			res.Error = failed[i+1].Error()
		}
		out = append(out, res)
	}
	return out, nil
}

// compareTrainingPasses pairs the passes of two systems by round and summarizes them. A round in which either pass is missing yields
// no ratio.
func compareTrainingPasses(own, other []*trainingPassResult) PeerResult {
	var ratios, cpuRatios []float64
	for k := range own {
		if own[k] != nil && other[k] != nil && other[k].Speed > 0 {
			ratios = append(ratios, own[k].Speed/other[k].Speed)
			if own[k].CPU > 0 && other[k].CPU > 0 {
				cpuRatios = append(cpuRatios, other[k].CPU/own[k].CPU)
			}
		}
	}
	res := PeerResult{Pairs: len(ratios)}
	res.RatioMin, res.RatioMedian, res.RatioMax = minMedianMax(ratios)
	res.CPURatioMin, res.CPURatioMedian, res.CPURatioMax = minMedianMax(cpuRatios)
	of := func(passes []*trainingPassResult, figure func(*trainingPassResult) float64) *float64 {
		var v []float64
		for _, p := range passes {
			if p != nil {
				v = append(v, figure(p))
			}
		}
		return nilIfNaN(report.Median(v))
	}
	speed := func(p *trainingPassResult) float64 { return p.Speed }
	quality := func(p *trainingPassResult) float64 { return p.Quality }
	rss := func(p *trainingPassResult) float64 { return p.RSS }
	cpu := func(p *trainingPassResult) float64 { return p.CPU }
	res.Tidemill, res.Peer = of(own, speed), of(other, speed)
	res.TidemillQuality, res.PeerQuality = of(own, quality), of(other, quality)
	res.TidemillRSS, res.PeerRSS = of(own, rss), of(other, rss)
	res.TidemillCPU, res.PeerCPU = of(own, cpu), of(other, cpu)
	for _, p := range other {
		if p != nil {
			res.PeerVersion, res.PeerThreads = p.Version, p.Threads
		}
	}
	return res
}

// minMedianMax summarizes values. All results are nil if there are none.
func minMedianMax(v []float64) (least, median, most *float64) {
	return nilIfNaN(report.Quantile(v, 0)), nilIfNaN(report.Median(v)), nilIfNaN(report.Quantile(v, 1))
}

// nilIfNaN returns a pointer to v, or nil if v is NaN.
func nilIfNaN(v float64) *float64 {
	if v != v {
		return nil
	}
	return &v
}

// tidemill runs one pass of Tidemill in a new process. rows is the directory that holds the peers' rows.
func (cfg *PeersConfig) tidemill(ctx context.Context, c *peerTrainingComparison, rows string) (*trainingPassResult, error) {
	if c.source != "" {
		return cfg.goWholeWay(ctx, c, rows)
	}
	cores := fmt.Sprint(runtime.GOMAXPROCS(0))
	precision := cmp.Or(c.job.Precision, tidemill.Float32)
	args := []string{"bench", "train", "--json", "--engine", c.job.Engine, "--model", c.job.Model, "--optimizer", c.job.Optimizer, "--batch", fmt.Sprint(c.job.Batch),
		"--round", fmt.Sprint(2 * c.job.Batch), // two batches per round, so that two are trained in parallel from the first row on
		"--precision", precision, "--staleness", fmt.Sprint(c.job.Staleness), "--rows", fmt.Sprint(cfg.Rows), "--seed", fmt.Sprint(cfg.Seed), "--partitions", "2", "--slots", cores, "--dir", filepath.Join(cfg.Dir, "stream")}
	t, err := cfg.runBenchTrain(ctx, cfg.Rows, args)
	if err != nil {
		return nil, err
	}
	return &trainingPassResult{Speed: t.RowsPerSecond, CPU: t.CPUSeconds, RSS: float64(t.PeakBytes), Quality: t.AUC}, nil
}

// runBenchTrain runs "tidemill bench train --json" with the full argument list args, and checks the number of rows trained.
func (cfg *PeersConfig) runBenchTrain(ctx context.Context, rows int64, args []string) (*TrainResult, error) {
	out, err := process.Run(ctx, cfg.Binary, args...)
	if err != nil {
		return nil, err
	}
	var t TrainResult
	if err := json.Unmarshal([]byte(peerenv.LastLine(string(out))), &t); err != nil || t.Rows != rows {
		return nil, fmt.Errorf("unexpected output %q: %w", peerenv.LastLine(string(out)), tidemill.ErrCorrupt)
	}
	return &t, nil
}

// command returns the command that runs a peer's script. The strings in more are appended to the script's arguments.
func (e *pythonEnv) command(ctx context.Context, p *peerSystem, rows string, more ...string) *exec.Cmd {
	args := slices.Concat([]string{filepath.Join(e.scripts, p.script), "--rows", rows, "--bits", fmt.Sprint(PeerBits)}, p.args, more)
	cmd := exec.CommandContext(ctx, e.python, args...)
	cmd.Env = append(os.Environ(), "TF_CPP_MIN_LOG_LEVEL=2")
	return cmd
}

// runPeerTrainingPass runs one pass of a peer.
func (e *pythonEnv) runPeerTrainingPass(ctx context.Context, p *peerSystem, rows string) (*trainingPassResult, error) {
	cmd := e.command(ctx, p, rows)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("it failed: %s: %w", explainPeerFailure(err, stderr.String()), tidemill.ErrUnavailable)
	}
	var got trainingPassResult
	if err := json.Unmarshal([]byte(peerenv.LastLine(string(out))), &got); err != nil || got.Speed <= 0 {
		return nil, fmt.Errorf("unexpected output %q: %w", peerenv.LastLine(string(out)), tidemill.ErrCorrupt)
	}
	return &got, nil
}

// explainPeerFailure explains why a peer's process failed. Python prints its exception on the last line of stderr, but prints
// nothing if a signal kills it.
func explainPeerFailure(err error, stderr string) string {
	last := peerenv.LastLine(stderr)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() && last != "" {
		return last
	}
	why := err.Error()
	if strings.Contains(why, "killed") {
		why += ", usually for lack of memory; try fewer --rows"
	}
	if last != "" {
		why += "; its last line was: " + last
	}
	return why
}

// compareGEMM compares Tidemill's matrix products with those of OpenBLAS at the same instruction level.
func (cfg *PeersConfig) compareGEMM(ctx context.Context, env *pythonEnv, logf func(string, ...any)) ([]PeerResult, error) {
	var levels []kernel.Level
	for _, l := range kernel.SupportedLevels() {
		if coreTypes[l] != "" {
			levels = append(levels, l)
		}
	}
	missing := env.missing["vw"]
	if missing == nil && len(levels) == 0 {
		missing = tidemill.Invalid("this machine or build has no assembly level to compare", "build for amd64, without the tag noasm")
	}
	if missing != nil {
		return []PeerResult{{Workload: "gemm", Metric: "GFLOP/s", PeerName: "OpenBLAS", Error: missing.Error()}}, nil
	}
	var rounds []*report.Report
	for round := range cfg.Pairs {
		r, err := Kernels(ctx, KernelsConfig{Levels: levels, Runs: 1, Python: env.python})
		if err != nil {
			if ctx.Err() != nil {
				return nil, err
			}
			return []PeerResult{{Workload: "gemm", Metric: "GFLOP/s", PeerName: "OpenBLAS", Error: err.Error()}}, nil
		}
		rounds = append(rounds, r)
		logf("gemm: round %d of %d", round+1, cfg.Pairs)
	}
	var out []PeerResult
	for _, l := range levels {
		for _, p := range Products() {
			var own, other []*trainingPassResult
			for _, r := range rounds {
				for s, to := range map[string]*[]*trainingPassResult{l.String(): &own, "openblas-" + strings.ToLower(coreTypes[l]): &other} {
					if v := nilIfNaN(r.Median(kernelResultName(s, p), "GFLOP/s")); v != nil {
						*to = append(*to, &trainingPassResult{Speed: *v})
					} else {
						*to = append(*to, nil)
					}
				}
			}
			res := compareTrainingPasses(own, other)
			res.Workload, res.Metric, res.PeerName = "gemm/"+kernelResultName(l.String(), p), "GFLOP/s", "OpenBLAS "+coreTypes[l]
			res.TidemillQuality, res.PeerQuality, res.TidemillRSS, res.PeerRSS, res.TidemillCPU, res.PeerCPU = nil, nil, nil, nil, nil, nil
			if res.Pairs == 0 {
				res.Error = "OpenBLAS did not select the kernels of this level"
			}
			out = append(out, res)
		}
	}
	return out, nil
}

// addSpeedRatios adds the speed ratios, and a plot of them, to the report.
func addSpeedRatios(r *report.Report, all []PeerResult) {
	p := report.Plot{Title: "Tidemill's speed relative to the peer's, median", YLabel: "ratio"}
	var s report.Series
	for _, x := range all {
		if x.Error != "" {
			r.Note(fmt.Sprintf("%s: %s was not measured: %s", x.Workload, x.PeerName, x.Error))
		}
		if x.RatioMedian == nil {
			continue
		}
		ratios := map[string]float64{"ratio-min": *x.RatioMin, "ratio-median": *x.RatioMedian, "ratio-max": *x.RatioMax}
		if x.CPURatioMedian != nil {
			ratios["cpu-ratio-median"] = *x.CPURatioMedian
		}
		r.Add(fmt.Sprintf("ratio/work=%s/peer=%s", strings.ReplaceAll(x.Workload, "/", "-"), x.PeerName), int64(x.Pairs), ratios)
		if x.Metric == "rows/s" {
			p.Categories, s.Y = append(p.Categories, x.Workload+" "+x.PeerName), append(s.Y, *x.RatioMedian)
		}
	}
	if len(s.Y) > 0 {
		p.Series = []report.Series{s}
		r.Plots = append(r.Plots, p)
	}
}
