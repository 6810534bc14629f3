package bench

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
)

// ClicksModels returns the architectures that ClicksJob supports.
func ClicksModels() []string { return []string{tidemill.Logistic, tidemill.DeepFM, tidemill.Auto} }

// ClicksJobConfig configures ClicksJob. A zero field selects the stated default.
type ClicksJobConfig struct {
	Engine    string // engine of the job, native or tensorflow; default native
	Device    string // the job's device key, which selects where gradients are computed; default the CPU
	Model     string // architecture, one of ClicksModels; default logistic. auto ignores Optimizer and uses untransformed columns
	Optimizer string // optimizer of the sparse tables, ftrl or adagrad; default adagrad. See also defaultOptimizer
	Batch     int    // rows per batch; default 1024 for logistic, 512 for deepfm, and the job's default for auto
	Staleness int
	// Lanes is the value of train.lanes; 0 selects the default for the topic.
	Lanes int
	// Round is the number of rows in every round, from the first on. With 0, rounds begin with one batch and grow.
	Round int
	// FromOneRow leaves out train.first_batch, so that rounds grow from one row as in a default job. It needs a Round of 0.
	FromOneRow bool
	// PS is the value of train.ps; with 0 the job omits that key.
	PS int
	// Buckets is the number of ids into which each categorical column is hashed. 0 uses all 64 bits, so that no two
	// values share a weight.
	Buckets int
	Hidden  []int // widths of DeepFM's hidden layers; default 256 and 128
	// Precision is the architecture.precision of DeepFM's layers; default float32.
	Precision string
	Snapshots string // value of train.snapshot.every; default 10s
	// Remember adds windowed aggregates to the job; nil adds none. It holds three counts: of keys, of windows per key,
	// and of aggregates (counts, sums and means) per window.
	Remember []int
}

// defaultOptimizer is the value of ClicksJobConfig.Optimizer for a job that sets no optimizer. Its batches also have the
// default sizes, unless Batch or Round is set.
const defaultOptimizer = "default"

// These are the keys, window lengths and aggregates that ClicksJobConfig.Remember selects from. The keys are columns of
// workload.Clicks with about as many distinct values as there are cards or shops in real data.
var (
	windowKeys = []string{"c10", "c7", "c15", "c18", "c1"}
	windows    = []string{"1h", "1d", "7d", "30d"}
	measures   = []struct{ how, column, of string }{{"count", "*", "rows"}, {"sum", "i1", "i1"}, {"mean", "i1", "i1"}, {"sum", "i2", "i2"}, {"mean", "i2", "i2"}}
)

// windowedAggregatesYAML returns the job's windowed aggregates as YAML, and their names.
func (cfg *ClicksJobConfig) windowedAggregatesYAML() (yaml string, names []string, err error) {
	if cfg.Remember == nil {
		return "", nil, nil
	}
	most := []int{len(windowKeys), len(windows), len(measures)}
	if len(cfg.Remember) != 3 || slices.ContainsFunc([]int{0, 1, 2}, func(i int) bool { return cfg.Remember[i] < 1 || cfg.Remember[i] > most[i] }) {
		return "", nil, tidemill.Invalid("invalid numbers of windowed aggregates: %v",
			fmt.Sprintf("give up to %d keys, %d windows and %d columns of each, such as 5,4,5", most[0], most[1], most[2]), cfg.Remember)
	}
	var b strings.Builder
	b.WriteString("columns:\n")
	for _, key := range windowKeys[:cfg.Remember[0]] {
		for w, within := range windows[:cfg.Remember[1]] {
			for m := range cfg.Remember[2] {
				what := measures[(w+m)%len(measures)] // rotate by window, so that even one aggregate per window gives a mix of kinds
				name := fmt.Sprintf("%s_%s_%s_%s", key, within, what.of, what.how)
				fmt.Fprintf(&b, "  - {name: %s, %s: %q, by: [%s], within: %s}\n", name, what.how, what.column, key, within)
				names = append(names, name)
			}
		}
	}
	return b.String(), names, nil
}

// ClicksJob returns the YAML of a job over workload.Clicks: logarithms of the numbers, hashed
// categories, and hyper-parameters that suit one pass.
func ClicksJob(cfg ClicksJobConfig) ([]byte, error) {
	cfg.Model = cmp.Or(cfg.Model, tidemill.Logistic)
	memory, names, err := cfg.windowedAggregatesYAML()
	if err != nil {
		return nil, err
	}
	if cfg.Model == tidemill.Auto {
		return autoArchitectureJob(cfg, memory, names), nil
	}
	cfg.Optimizer = cmp.Or(cfg.Optimizer, tidemill.Adagrad)
	if cfg.Batch == 0 {
		cfg.Batch = 512
		if cfg.Model == tidemill.Logistic && cfg.Optimizer != defaultOptimizer {
			cfg.Batch = 1024
		}
	}
	if cfg.Batch < 1 || cfg.Buckets < 0 {
		return nil, tidemill.Invalid("a batch of %d rows and %d buckets", "give at least one row", cfg.Batch, cfg.Buckets)
	}
	if cfg.Hidden == nil {
		cfg.Hidden = []int{256, 128}
	}
	cfg.Snapshots = cmp.Or(cfg.Snapshots, "10s")
	cfg.Precision = cmp.Or(cfg.Precision, tidemill.Float32)
	if cfg.Precision != tidemill.Float32 && (cfg.Precision != tidemill.BFloat16 && cfg.Precision != tidemill.TF32 || cfg.Model != tidemill.DeepFM) {
		return nil, tidemill.Invalid("the precision %q is not supported for %s", "use float32, or bfloat16 or tf32 for deepfm", cfg.Precision, cfg.Model)
	}
	architecture := map[string]string{
		tidemill.Logistic: "{kind: logistic}",
		tidemill.DeepFM:   fmt.Sprintf("{kind: deepfm, dim: 16, hidden: %s, init: uniform, precision: %s}", strings.ReplaceAll(fmt.Sprint(cfg.Hidden), " ", ", "), cfg.Precision),
	}[cfg.Model]
	if architecture == "" {
		return nil, tidemill.Invalid("unknown model %q", "use "+strings.Join(ClicksModels(), " or "), cfg.Model)
	}
	var sparse, dense string
	switch cfg.Optimizer {
	case tidemill.FTRL:
		sparse, dense = "{ftrl: {alpha: 0.1, beta: 1}}", "{adagrad: {lr: 0.05}}"
	case tidemill.Adagrad:
		sparse, dense = "{adagrad: {lr: 0.1, initial: 1}}", "{adagrad: {lr: 0.05}}"
	case defaultOptimizer:
		cfg.FromOneRow = true
	default:
		return nil, tidemill.Invalid("unknown optimizer %q", "use ftrl, adagrad or default", cfg.Optimizer)
	}
	if cfg.Model == tidemill.DeepFM {
		// The first step changes an id's weight by about 0.02 times its gradient. A larger rate, or a smaller initial
		// accumulator, overfits the embeddings of ids that occur in only one row.
		dense = "{adam: {lr: 0.0005}}"
		if cfg.Optimizer == tidemill.Adagrad {
			sparse = "{adagrad: {lr: 0.02, initial: 1}}"
		}
	}
	var b strings.Builder
	if cfg.Device != "" {
		fmt.Fprintf(&b, "device: %s\n", cfg.Device)
	}
	if cfg.Engine != "" {
		fmt.Fprintf(&b, "engine: %s\n", cfg.Engine)
	}
	fmt.Fprintf(&b, "model: clicks\nstream: {topic: %s, from: earliest}\nlabel: {column: clicked, positive: 1}\ntime: {column: ts}\n%sfeatures:\n", topicName, memory)
	for _, name := range names {
		// means are small, so they need no logarithm
		fmt.Fprintf(&b, "  - {column: %s, log1p: %t, standardize: false}\n", name, !strings.HasSuffix(name, "_mean"))
	}
	// The jobs with Adagrad, and DeepFM, get the same unstandardized numbers as TensorFlow and PyTorch (WritePeerRows).
	standardize := ", standardize: false"
	if cfg.Model == tidemill.Logistic && cfg.Optimizer != tidemill.Adagrad {
		standardize = ""
	}
	for i := range workload.Numbers {
		// Replace a missing number with a typical value, whose log1p is 1+0.3·i.
		fmt.Fprintf(&b, "  - {name: i%d, column: i%[1]d, impute: %.3g, log1p: true%[3]s}\n", i+1, math.Exp(1+0.3*float64(i))-1, standardize)
	}
	hash := "{}"
	if cfg.Buckets > 0 {
		hash = fmt.Sprintf("{buckets: %d}", cfg.Buckets)
	}
	for i := range workload.Categories {
		fmt.Fprintf(&b, "  - {name: c%d, column: c%[1]d, hash: %s}\n", i+1, hash)
	}
	fmt.Fprintf(&b, "architecture: %s\n", architecture)
	if cfg.Optimizer != defaultOptimizer {
		fmt.Fprintf(&b, "optimizer: {sparse: %s, dense: %s}\n", sparse, dense)
	}
	// With reduction: sum, a row has the same weight at any batch size. Adam is insensitive to the scale of the
	// gradients.
	rounds := cfg.lanesRoundAndPSYAML()
	if cfg.Round == 0 && !cfg.FromOneRow {
		rounds += fmt.Sprintf(", first_batch: %d", cfg.Batch)
	}
	fmt.Fprintf(&b, "train: {batch: %d%s, reduction: sum, staleness: %d, snapshot: {every: %s}}\ngate: {mode: off}\n", cfg.Batch, rounds, cfg.Staleness, cfg.Snapshots)
	return []byte(b.String()), nil
}

// lanesRoundAndPSYAML returns the YAML settings of the train section that come from the fields Lanes, Round and PS. Each setting is
// preceded by a comma.
func (cfg *ClicksJobConfig) lanesRoundAndPSYAML() (keys string) {
	if cfg.Lanes != 0 {
		keys = fmt.Sprintf(", lanes: %d", cfg.Lanes)
	}
	if cfg.Round != 0 {
		keys += fmt.Sprintf(", round: %d, first_batch: %[1]d", cfg.Round)
	}
	if cfg.PS != 0 {
		keys += fmt.Sprintf(", ps: %d", cfg.PS)
	}
	return keys
}

// autoArchitectureJob returns a job with the architecture auto. It only lists the columns, and uses the default transforms and
// optimizer.
func autoArchitectureJob(cfg ClicksJobConfig, memory string, names []string) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "model: clicks\nstream: {topic: %s, from: earliest}\nlabel: {column: clicked, positive: 1}\ntime: {column: ts}\n%sfeatures:\n", topicName, memory)
	for _, name := range names {
		fmt.Fprintf(&b, "  - {column: %s}\n", name)
	}
	for i := range workload.Numbers {
		fmt.Fprintf(&b, "  - {column: i%d}\n", i+1)
	}
	for i := range workload.Categories {
		fmt.Fprintf(&b, "  - {column: c%d, hash: {}}\n", i+1)
	}
	every := cmp.Or(cfg.Snapshots, "10s")
	fmt.Fprintf(&b, "architecture: {kind: auto}\ntrain: {staleness: %d, snapshot: {every: %s}%s", cfg.Staleness, every, cfg.lanesRoundAndPSYAML())
	if cfg.Batch > 0 {
		fmt.Fprintf(&b, ", batch: %d", cfg.Batch)
	}
	b.WriteString("}\ngate: {mode: off}\n")
	return []byte(b.String())
}
