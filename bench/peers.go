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
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/kernel"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/process"
	"github.com/tidemill/tidemill/internal/source/file"
)

// PeersConfig says what Peers compares. Binary, Dir and Venv are required.
type PeersConfig struct {
	Binary string // the program; each of its runs is a process
	Dir    string // for rows, stream and scripts
	Venv   string // Python environment of the peers; made when missing, and kept
	Python string // that makes it; "": the first that fits
	Seed   uint64
	Rows   int64    // default DefaultPeerRows
	Pairs  int      // default DefaultPeerPairs
	Models []string // some of PeerModels; default all
	// Batches of DeepFM; default DefaultPeerBatch.
	Batches []int
	// Ratings is the CSV file of MovieLens ratings that the model history needs, as examples/ratings describes it.
	Ratings string
	// BFloat16 compares DeepFM once more, with Tidemill's layers in that precision.
	BFloat16 bool
	// Sources are some of prepared (a filled topic for Tidemill, the peers' own formats for them) and parquet (one file of raw values
	// for Tidemill, TensorFlow and PyTorch). The default is both, or prepared without NewParquet.
	Sources []string
	// NewParquet begins a Parquet file.
	NewParquet func(io.Writer, *arrow.Schema) (file.Writer, error)
	// Only are the peers to run, by their names in PeerNames; default all.
	Only   []string
	Events func(Event)
	// Compared, if set, gets the results of each comparison as soon as it has ended.
	Compared func([]PeerResult)
}

// The default size of a comparison, chosen so that it takes about ten minutes on two cores with the installation.
const (
	DefaultPeerRows  = 500_000
	DefaultPeerPairs = 3
	DefaultPeerBatch = 512
)

// engineModel is DeepFM on the engine tensorflow.
const engineModel = "deepfm-tensorflow"

// Values of PeersConfig.Sources. fromParquet is also the name of the lock file with pyarrow.
const (
	fromPrepared = "prepared"
	fromParquet  = "parquet"
)

// PeerModels are what can be compared.
func PeerModels() []string {
	return []string{tidemill.Logistic, tidemill.DeepFM, engineModel, historyModel, predictModel, "gemm"}
}

// PeerNames are the peers.
func PeerNames() []string { return []string{"vw", "tensorflow", "torch", "onnx", "openblas"} }

// PeerResult compares Tidemill and one peer at one thing. Figures that are nil were not measured;
// Error then says why.
type PeerResult struct {
	Workload string   `json:"workload"`
	Metric   string   `json:"metric"`
	Tidemill *float64 `json:"tidemill"` // median
	Peer     *float64 `json:"peer"`     // median
	PeerName string   `json:"peer_name"`
	// Ratios of Tidemill's metric to the peer's, pair by pair.
	RatioMin        *float64 `json:"ratio_min"`
	RatioMedian     *float64 `json:"ratio_median"`
	RatioMax        *float64 `json:"ratio_max"`
	Pairs           int      `json:"pairs"`
	QualityMetric   string   `json:"quality_metric,omitempty"`
	TidemillQuality *float64 `json:"tidemill_quality"`
	PeerQuality     *float64 `json:"peer_quality"`
	// Most memory that was resident, in bytes, and processor time of the pass, in seconds; medians.
	TidemillRSS *float64 `json:"tidemill_max_rss_bytes"`
	PeerRSS     *float64 `json:"peer_max_rss_bytes"`
	TidemillCPU *float64 `json:"tidemill_cpu_seconds"`
	PeerCPU     *float64 `json:"peer_cpu_seconds"`
	PeerVersion string   `json:"peer_version,omitempty"`
	PeerThreads int      `json:"peer_threads,omitempty"`
	Error       string   `json:"error,omitempty"`
}

// pass is what one pass of one system was.
type pass struct {
	Speed   float64 `json:"rows_per_second"`
	CPU     float64 `json:"cpu_seconds"`
	RSS     float64 `json:"max_rss_bytes"`
	Quality float64 `json:"quality"`
	Threads int     `json:"threads"`
	Version string  `json:"version"`
	// Bytes passed the delay proxies, in Network only.
	Bytes float64 `json:"-"`
}

// contest is one job of Tidemill's and the peers that do the same.
type contest struct {
	name  string
	job   ClicksJobConfig
	peers []rival
	// parquet is set if all systems start from the Parquet file.
	parquet bool
}

// fromFile returns the contest from the Parquet file, with the peers that can read it.
func (c *contest) fromFile() contest {
	out := contest{name: c.name + "/" + fromParquet, job: c.job, parquet: true}
	for _, p := range c.peers {
		if p.script == "tf.py" || p.script == "torch_peer.py" {
			p.args = slices.Concat(p.args, []string{"--source", fromParquet})
			out.peers = append(out.peers, p)
		}
	}
	return out
}

// rival is a peer with its settings.
type rival struct {
	name   string // as printed
	lock   string // that it needs, one of PeerNames
	script string
	args   []string
}

// qualityMetric is what passes are judged by.
const qualityMetric = "AUC over the last tenth, predicted before learned"

// contests are those of a configuration.
func (cfg *PeersConfig) contests() []contest {
	var out []contest
	threads := fmt.Sprint(runtime.GOMAXPROCS(0))
	if slices.Contains(cfg.Models, tidemill.Logistic) {
		vw := func(model, source string) rival {
			return rival{fmt.Sprintf("VW %s, from %s", model, source), "vw", "vw.py", []string{"--model", model, "--source", source}}
		}
		out = append(out,
			contest{name: "logistic/ftrl", job: ClicksJobConfig{Model: tidemill.Logistic, Optimizer: tidemill.FTRL, Batch: 1536}, peers: []rival{vw("ftrl", "cache"), vw("ftrl", "text")}},
			contest{name: "logistic/adagrad", job: ClicksJobConfig{Model: tidemill.Logistic, Optimizer: tidemill.Adagrad, Batch: 1536}, peers: []rival{
				vw("adaptive", "cache"), vw("adaptive", "text"),
				{"TensorFlow, batches of 512", "tensorflow", "tf.py", []string{"--model", "logistic", "--batch", "512", "--threads", threads}},
				{"PyTorch, batches of 512", "torch", "torch_peer.py", []string{"--model", "logistic", "--batch", "512", "--threads", threads}},
			}})
	}
	if slices.Contains(cfg.Models, tidemill.DeepFM) {
		for _, b := range cfg.Batches {
			// A batch may begin before the one before it is in the tables: the processors need not wait for each
			// other. Large batches have little to gain, and a quality that suffers.
			staleness := 0
			if b < 1024 {
				staleness = 1
			}
			args := []string{"--model", "deepfm", "--batch", fmt.Sprint(b), "--threads", threads}
			precisions := []string{""}
			if cfg.BFloat16 {
				precisions = append(precisions, tidemill.BFloat16) // the peers compute in float32 in both
			}
			for _, precision := range precisions {
				name := fmt.Sprintf("deepfm/batch=%d", b)
				if precision != "" {
					name += "/" + precision
				}
				out = append(out, contest{name: name, job: ClicksJobConfig{Model: tidemill.DeepFM, Optimizer: tidemill.Adagrad, Batch: b, Precision: precision, Staleness: staleness}, peers: []rival{
					{"TensorFlow, XLA", "tensorflow", "tf.py", args}, {"PyTorch, compiled", "torch", "torch_peer.py", args},
				}})
			}
		}
	}
	if slices.Contains(cfg.Models, engineModel) {
		// What the system around it costs: the same library in both.
		for _, b := range cfg.Batches {
			out = append(out, contest{name: fmt.Sprintf("%s/batch=%d", engineModel, b), job: ClicksJobConfig{Engine: "tensorflow", Model: tidemill.DeepFM, Optimizer: tidemill.Adagrad, Batch: b}, peers: []rival{
				{"TensorFlow, a bare tf.function loop", "tensorflow", "tf_bare.py", []string{"--batch", fmt.Sprint(b), "--threads", threads}},
			}})
		}
	}
	var chosen []contest
	for _, c := range out {
		c.peers = slices.DeleteFunc(c.peers, func(p rival) bool { return !slices.Contains(cfg.Only, p.lock) })
		if slices.Contains(cfg.Sources, fromPrepared) {
			chosen = append(chosen, c)
		}
		if slices.Contains(cfg.Sources, fromParquet) {
			chosen = append(chosen, c.fromFile())
		}
	}
	return slices.DeleteFunc(chosen, func(c contest) bool { return len(c.peers) == 0 })
}

// Peers runs Tidemill and other systems on the same rows, each run a process of its own, in turns,
// and compares speed, quality, memory and processor time. A peer that cannot be set up or run is
// in the results with its error; only what keeps all of them away is an error.
func Peers(ctx context.Context, cfg PeersConfig) ([]PeerResult, *report.Report, error) {
	if err := cfg.complete(); err != nil {
		return nil, nil, err
	}
	r := report.New("peers", fmt.Sprintf("One pass over the same %d rows of clicks by Tidemill and by others, in turns, %d times; each run is a process of its own.", cfg.Rows, cfg.Pairs))
	say := func(format string, args ...any) {
		if cfg.Events != nil {
			cfg.Events(Event{time.Since(r.Began), fmt.Sprintf(format, args...)})
		}
	}
	contests := cfg.contests()
	var locks []string
	for _, c := range contests {
		for _, p := range c.peers {
			if !slices.Contains(locks, p.lock) {
				locks = append(locks, p.lock)
			}
		}
	}
	parquet := slices.ContainsFunc(contests, func(c contest) bool { return c.parquet })
	if parquet {
		locks = append(locks, fromParquet)
	}
	gemm := slices.Contains(cfg.Models, "gemm") && slices.Contains(cfg.Only, "openblas")
	if gemm && !slices.Contains(locks, "vw") {
		locks = append(locks, "vw") // the smallest that brings numpy, and with it OpenBLAS
	}
	if cfg.predicts() {
		locks = append(locks, "onnx")
	}
	if cfg.ranks() && cfg.Ratings != "" && !slices.Contains(locks, "torch") {
		locks = append(locks, "torch")
	}
	env, err := setUp(ctx, cfg.Venv, cfg.Python, filepath.Join(cfg.Dir, "scripts"), locks, func(s string) { say("%s", s) })
	if err != nil {
		return nil, nil, err
	}
	rows := filepath.Join(cfg.Dir, "rows")
	if len(contests) > 0 && len(env.missing) < len(locks) {
		say("writes %d rows for the peers", cfg.Rows)
		if err := WritePeerRows(ctx, rows, &workload.Clicks{Seed: cfg.Seed}, cfg.Rows, nil); err != nil {
			return nil, nil, err
		}
		if parquet {
			if err := cfg.writeParquet(ctx, filepath.Join(rows, parquetName)); err != nil {
				return nil, nil, fmt.Errorf("the Parquet file for peers cannot be written: %w", err)
			}
		}
	}
	var out []PeerResult
	add := func(results []PeerResult) {
		if out = append(out, results...); cfg.Compared != nil {
			cfg.Compared(results)
		}
	}
	for _, c := range contests {
		results, err := c.run(ctx, r, env, turns{
			pairs: cfg.Pairs, rows: cfg.Rows, say: say,
			own:  func() (*pass, error) { return cfg.tidemill(ctx, &c, rows) },
			peer: func(p *rival) (*pass, error) { return env.run(ctx, p, rows) },
		})
		if err != nil {
			return nil, nil, err
		}
		add(results)
	}
	if cfg.ranks() {
		results, err := cfg.histories(ctx, r, env, say)
		if err != nil {
			return nil, nil, err
		}
		add(results)
	}
	if cfg.predicts() {
		results, err := cfg.predictions(ctx, env, say)
		if err != nil {
			return nil, nil, err
		}
		add(results)
	}
	if gemm {
		results, err := cfg.gemm(ctx, env, say)
		if err != nil {
			return nil, nil, err
		}
		add(results)
	}
	addRatios(r, out)
	r.Note("A ratio is Tidemill's rows a second by the peer's in the same turn. Tidemill reads a durable stream, transforms, keeps count of every row and writes a snapshot every 10 s; VW reads text or its own cache; TensorFlow and PyTorch have hashed arrays in memory. Peers have 2^22 weights or rows, Tidemill one for each value. Its job is synchronous, but for DeepFM on its own engine in batches of fewer than 1,024, which has staleness 1.")
	if parquet {
		r.Note("In the comparisons named parquet, all systems start from one Parquet file of raw values. The peers read and hash it in a thread while they train. Tidemill first appends it to a durable topic and then trains, and both are timed.")
	}
	if !slices.ContainsFunc(out, func(p PeerResult) bool { return p.Error == "" }) {
		return out, r.Done(), fmt.Errorf("no peer could be compared: %s: %w", out[0].Error, tidemill.ErrUnavailable)
	}
	return out, r.Done(), nil
}

func (cfg *PeersConfig) complete() error {
	if cfg.Binary == "" || cfg.Dir == "" || cfg.Venv == "" {
		return tidemill.Invalid("a comparison without program, directory or environment", "set Binary, Dir and Venv")
	}
	or(&cfg.Rows, DefaultPeerRows)
	or(&cfg.Pairs, DefaultPeerPairs)
	if len(cfg.Models) == 0 {
		cfg.Models = PeerModels()
	}
	if len(cfg.Batches) == 0 {
		cfg.Batches = []int{DefaultPeerBatch}
	}
	if len(cfg.Only) == 0 {
		cfg.Only = PeerNames()
	}
	sources := []string{fromPrepared}
	if cfg.NewParquet != nil {
		sources = append(sources, fromParquet)
	}
	orAll(&cfg.Sources, sources...)
	for _, s := range cfg.Sources {
		if !slices.Contains(sources, s) {
			return tidemill.Invalid("unknown source %q", "use "+strings.Join(sources, ", "), s)
		}
	}
	for _, m := range cfg.Models {
		if !slices.Contains(PeerModels(), m) {
			return tidemill.Invalid("nothing to compare is called %q", "use "+strings.Join(PeerModels(), ", "), m)
		}
	}
	for _, p := range cfg.Only {
		if !slices.Contains(PeerNames(), p) {
			return tidemill.Invalid("no peer is called %q", "use "+strings.Join(PeerNames(), ", "), p)
		}
	}
	for _, b := range cfg.Batches {
		if b < 1 || int64(b) > cfg.Rows {
			return tidemill.Invalid("batches of %d of %d rows", "give fewer, and at least 1", b, cfg.Rows)
		}
	}
	if cfg.Rows < 1000 || cfg.Pairs < 1 {
		return tidemill.Invalid("%d pairs over %d rows", "give at least 1, and 1000", cfg.Pairs, cfg.Rows)
	}
	if len(cfg.contests()) == 0 && !(slices.Contains(cfg.Models, "gemm") && slices.Contains(cfg.Only, "openblas")) && !cfg.predicts() && !cfg.ranks() {
		return tidemill.Invalid("no peer of those that are named does %s", "name others", strings.Join(cfg.Models, " or "))
	}
	return nil
}

// turns holds the size of a contest and the functions that run one pass of each system.
type turns struct {
	pairs int   // passes of each system
	rows  int64 // rows per pass
	own   func() (*pass, error)
	peer  func(*rival) (*pass, error)
	say   func(format string, args ...any)
}

// run runs all systems of a contest, each round beginning with the next of them.
func (c *contest) run(ctx context.Context, r *report.Report, env *environment, t turns) ([]PeerResult, error) {
	n := 1 + len(c.peers)
	passes := make([][]*pass, n) // by system, Tidemill first; nil where one failed
	failed := make([]error, n)
	for i, p := range c.peers {
		if failed[i+1] = env.missing[p.lock]; c.parquet {
			failed[i+1] = cmp.Or(failed[i+1], env.missing[fromParquet])
		}
	}
	rounds := t.pairs
	if _, err := model.Driver(&tidemill.Spec{Engine: c.job.Engine}); err != nil {
		rounds = 0 // there is nothing to compare the peers with
		for i := range c.peers {
			failed[i+1] = cmp.Or(failed[i+1], err)
		}
	}
	for round := range rounds {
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
			var p *pass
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
				t.say("%s: %s: %v", c.name, name, err)
			} else {
				m := map[string]float64{"rows/s": p.Speed, "AUC": p.Quality, "max-rss-MB": p.RSS / 1e6, "cpu-s/Mrow": p.CPU / float64(t.rows) * 1e6}
				if p.Bytes > 0 {
					m["B/row"] = p.Bytes / float64(t.rows)
				}
				r.Add(fmt.Sprintf("work=%s/system=%s", strings.ReplaceAll(c.name, "/", "-"), name), t.rows, m)
				t.say("%s: %-28s %8.0f rows/s, AUC %.4f, %5.2f s of processor", c.name, name, p.Speed, p.Quality, p.CPU)
			}
			passes[i] = append(passes[i], p)
		}
	}
	var out []PeerResult
	for i, p := range c.peers {
		res := compare(passes[0], passes[i+1])
		res.Workload, res.Metric, res.PeerName, res.QualityMetric = c.name, "rows/s", p.name, qualityMetric
		if failed[i+1] != nil {
			res.Error = failed[i+1].Error()
		}
		out = append(out, res)
	}
	return out, nil
}

// compare compares passes of equal rounds. Rounds in which either is missing have no ratio.
func compare(own, other []*pass) PeerResult {
	var ratios []float64
	for k := range own {
		if own[k] != nil && other[k] != nil && other[k].Speed > 0 {
			ratios = append(ratios, own[k].Speed/other[k].Speed)
		}
	}
	res := PeerResult{Pairs: len(ratios), RatioMin: some(report.Quantile(ratios, 0)), RatioMedian: some(report.Median(ratios)), RatioMax: some(report.Quantile(ratios, 1))}
	of := func(passes []*pass, figure func(*pass) float64) *float64 {
		var v []float64
		for _, p := range passes {
			if p != nil {
				v = append(v, figure(p))
			}
		}
		return some(report.Median(v))
	}
	speed := func(p *pass) float64 { return p.Speed }
	quality := func(p *pass) float64 { return p.Quality }
	rss := func(p *pass) float64 { return p.RSS }
	cpu := func(p *pass) float64 { return p.CPU }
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

// some is a figure, or nil for none.
func some(v float64) *float64 {
	if v != v {
		return nil
	}
	return &v
}

// tidemill runs one pass by a process of this program. rows is the folder of the peers' rows.
func (cfg *PeersConfig) tidemill(ctx context.Context, c *contest, rows string) (*pass, error) {
	cores := fmt.Sprint(runtime.GOMAXPROCS(0))
	precision := cmp.Or(c.job.Precision, tidemill.Float32)
	args := []string{"bench", "train", "--json", "--engine", c.job.Engine, "--model", c.job.Model, "--optimizer", c.job.Optimizer, "--batch", fmt.Sprint(c.job.Batch),
		"--round", fmt.Sprint(2 * c.job.Batch), // two lanes compute from the first row on
		"--precision", precision, "--staleness", fmt.Sprint(c.job.Staleness), "--rows", fmt.Sprint(cfg.Rows), "--seed", fmt.Sprint(cfg.Seed), "--partitions", "2", "--slots", cores, "--dir", filepath.Join(cfg.Dir, "stream")}
	if c.parquet {
		args = append(args, "--data", filepath.Join(rows, parquetName))
	}
	t, err := cfg.train(ctx, cfg.Rows, args)
	if err != nil {
		return nil, err
	}
	return &pass{Speed: t.RowsPerSecond, CPU: t.CPUSeconds, RSS: float64(t.PeakBytes), Quality: t.AUC}, nil
}

// train runs this program with the arguments of a bench train that prints JSON, and checks the number of rows.
func (cfg *PeersConfig) train(ctx context.Context, rows int64, args []string) (*TrainResult, error) {
	out, err := process.Run(ctx, cfg.Binary, args...)
	if err != nil {
		return nil, err
	}
	var t TrainResult
	if err := json.Unmarshal([]byte(lastLine(string(out))), &t); err != nil || t.Rows != rows {
		return nil, fmt.Errorf("it said %q: %w", lastLine(string(out)), tidemill.ErrCorrupt)
	}
	return &t, nil
}

// command returns the command of a peer's script, with more arguments if any are given.
func (e *environment) command(ctx context.Context, p *rival, rows string, more ...string) *exec.Cmd {
	args := slices.Concat([]string{filepath.Join(e.scripts, p.script), "--rows", rows, "--bits", fmt.Sprint(PeerBits)}, p.args, more)
	cmd := exec.CommandContext(ctx, e.python, args...)
	cmd.Env = append(os.Environ(), "TF_CPP_MIN_LOG_LEVEL=2")
	return cmd
}

// run runs one pass of a peer.
func (e *environment) run(ctx context.Context, p *rival, rows string) (*pass, error) {
	cmd := e.command(ctx, p, rows)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("it failed: %s: %w", whyFailed(err, stderr.String()), tidemill.ErrUnavailable)
	}
	var got pass
	if err := json.Unmarshal([]byte(lastLine(string(out))), &got); err != nil || got.Speed <= 0 {
		return nil, fmt.Errorf("it said %q: %w", lastLine(string(out)), tidemill.ErrCorrupt)
	}
	return &got, nil
}

// whyFailed explains the end of a peer's process. Python's last line names its exception, but a signal leaves none.
func whyFailed(err error, stderr string) string {
	last := lastLine(stderr)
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

// gemm compares matrix products with OpenBLAS's, told to take the kernels of the same instructions.
func (cfg *PeersConfig) gemm(ctx context.Context, env *environment, say func(string, ...any)) ([]PeerResult, error) {
	var levels []kernel.Level
	for _, l := range kernel.Levels() {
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
		say("gemm: round %d of %d", round+1, cfg.Pairs)
	}
	var out []PeerResult
	for _, l := range levels {
		for _, p := range Products() {
			var own, other []*pass
			for _, r := range rounds {
				for s, to := range map[string]*[]*pass{l.String(): &own, "openblas-" + strings.ToLower(coreTypes[l]): &other} {
					if v := some(r.Median(kernelName(s, p), "GFLOP/s")); v != nil {
						*to = append(*to, &pass{Speed: *v})
					} else {
						*to = append(*to, nil)
					}
				}
			}
			res := compare(own, other)
			res.Workload, res.Metric, res.PeerName = "gemm/"+kernelName(l.String(), p), "GFLOP/s", "OpenBLAS "+coreTypes[l]
			res.TidemillQuality, res.PeerQuality, res.TidemillRSS, res.PeerRSS, res.TidemillCPU, res.PeerCPU = nil, nil, nil, nil, nil, nil
			if res.Pairs == 0 {
				res.Error = "OpenBLAS did not take the kernels of this level"
			}
			out = append(out, res)
		}
	}
	return out, nil
}

// addRatios puts the comparison into the report.
func addRatios(r *report.Report, all []PeerResult) {
	p := report.Plot{Title: "Tidemill's speed by the peer's, median", YLabel: "ratio"}
	var s report.Series
	for _, x := range all {
		if x.Error != "" {
			r.Note(fmt.Sprintf("%s: %s was not measured: %s", x.Workload, x.PeerName, x.Error))
		}
		if x.RatioMedian == nil {
			continue
		}
		r.Add(fmt.Sprintf("ratio/work=%s/peer=%s", strings.ReplaceAll(x.Workload, "/", "-"), x.PeerName), int64(x.Pairs), map[string]float64{
			"ratio-min": *x.RatioMin, "ratio-median": *x.RatioMedian, "ratio-max": *x.RatioMax,
		})
		if x.Metric == "rows/s" {
			p.Categories, s.Y = append(p.Categories, x.Workload+" "+x.PeerName), append(s.Y, *x.RatioMedian)
		}
	}
	if len(s.Y) > 0 {
		p.Series = []report.Series{s}
		r.Plots = append(r.Plots, p)
	}
}
