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

// ClicksModels are the architectures that ClicksJob knows.
func ClicksModels() []string { return []string{tidemill.Logistic, tidemill.DeepFM, tidemill.Auto} }

// ClicksJobConfig says what ClicksJob makes; zero values are the defaults that are named.
type ClicksJobConfig struct {
	Engine    string // native or tensorflow; native
	Device    string // that gradients are computed on, as device; the processor
	Model     string // one of ClicksModels; logistic. auto has no optimizer and takes columns as they are
	Optimizer string // of the sparse tables: ftrl or adagrad; adagrad
	Batch     int    // rows; 1024 for logistic, 512 for deepfm, its own for auto
	Staleness int
	// Lanes is train.lanes; 0: the default for the topic.
	Lanes int
	// Round is the number of rows in every round, from the first on. With 0, rounds begin with one batch and grow.
	Round int
	// FromOneRow leaves out train.first_batch, so that rounds grow from one row as in a default job. It needs a Round of 0.
	FromOneRow bool
	// PS is train.ps; 0 leaves it out.
	PS int
	// Buckets is how many ids each category is hashed to; 0: all 64 bits, so that no two values
	// share a weight.
	Buckets int
	Hidden  []int // widths of DeepFM's layers; 256 and 128
	// Precision of DeepFM's layers, as architecture.precision; float32.
	Precision string
	Snapshots string // train.snapshot.every; 10s
	// Remember adds columns that remember: so many keys, for each so many windows, and in each so many counts, sums and means; nil:
	// none.
	Remember []int
}

// remembered are the categories of workload.Clicks that have about as many values as there are cards or shops, and windows windows.
var (
	remembered = []string{"c10", "c7", "c15", "c18", "c1"}
	windows    = []string{"1h", "1d", "7d", "30d"}
	measures   = []struct{ how, column, of string }{{"count", "*", "rows"}, {"sum", "i1", "i1"}, {"mean", "i1", "i1"}, {"sum", "i2", "i2"}, {"mean", "i2", "i2"}}
)

// memory returns the columns of a job that remember, as YAML, and their names.
func (cfg *ClicksJobConfig) memory() (yaml string, names []string, err error) {
	if cfg.Remember == nil {
		return "", nil, nil
	}
	most := []int{len(remembered), len(windows), len(measures)}
	if len(cfg.Remember) != 3 || slices.ContainsFunc([]int{0, 1, 2}, func(i int) bool { return cfg.Remember[i] < 1 || cfg.Remember[i] > most[i] }) {
		return "", nil, tidemill.Invalid("no %v columns that remember",
			fmt.Sprintf("give up to %d keys, %d windows and %d columns of each, such as 5,4,5", most[0], most[1], most[2]), cfg.Remember)
	}
	var b strings.Builder
	b.WriteString("columns:\n")
	for _, key := range remembered[:cfg.Remember[0]] {
		for w, within := range windows[:cfg.Remember[1]] {
			for m := range cfg.Remember[2] {
				what := measures[(w+m)%len(measures)] // with one column of each window the first is a count, the next a sum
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
	memory, names, err := cfg.memory()
	if err != nil {
		return nil, err
	}
	if cfg.Model == tidemill.Auto {
		return autoJob(cfg, memory, names), nil
	}
	cfg.Optimizer = cmp.Or(cfg.Optimizer, tidemill.Adagrad)
	if cfg.Batch == 0 {
		cfg.Batch = 512
		if cfg.Model == tidemill.Logistic {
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
		return nil, tidemill.Invalid("the precision %q of %s", "use float32, or bfloat16 or tf32 for deepfm", cfg.Precision, cfg.Model)
	}
	architecture := map[string]string{
		tidemill.Logistic: "{kind: logistic}",
		tidemill.DeepFM:   fmt.Sprintf("{kind: deepfm, dim: 16, hidden: %s, init: uniform, precision: %s}", strings.ReplaceAll(fmt.Sprint(cfg.Hidden), " ", ", "), cfg.Precision),
	}[cfg.Model]
	if architecture == "" {
		return nil, tidemill.Invalid("no benchmark trains %q", "use "+strings.Join(ClicksModels(), " or "), cfg.Model)
	}
	var sparse, dense string
	switch cfg.Optimizer {
	case tidemill.FTRL:
		sparse, dense = "{ftrl: {alpha: 0.1, beta: 1}}", "{adagrad: {lr: 0.05}}"
	case tidemill.Adagrad:
		sparse, dense = "{adagrad: {lr: 0.1, initial: 1}}", "{adagrad: {lr: 0.05}}"
	default:
		return nil, tidemill.Invalid("the optimizer %q", "use ftrl or adagrad", cfg.Optimizer)
	}
	if cfg.Model == tidemill.DeepFM {
		// A first step of an id's weight by about 0.02 of its gradient: more, or an accumulator that
		// begins smaller, fits embeddings to the one row that an id occurs in.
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
		fmt.Fprintf(&b, "  - {column: %s, log1p: %t, standardize: false}\n", name, !strings.HasSuffix(name, "_mean")) // means are small
	}
	for i := range workload.Numbers {
		// A number that is missing is one like most: its logarithm is 1+0.3·i in the middle.
		fmt.Fprintf(&b, "  - {name: i%d, column: i%[1]d, impute: %.3g, log1p: true, standardize: false}\n", i+1, math.Exp(1+0.3*float64(i))-1)
	}
	hash := "{}"
	if cfg.Buckets > 0 {
		hash = fmt.Sprintf("{buckets: %d}", cfg.Buckets)
	}
	for i := range workload.Categories {
		fmt.Fprintf(&b, "  - {name: c%d, column: c%[1]d, hash: %s}\n", i+1, hash)
	}
	fmt.Fprintf(&b, "architecture: %s\noptimizer: {sparse: %s, dense: %s}\n", architecture, sparse, dense)
	// A row counts the same in batches of any size; Adam takes gradients of any size alike.
	rounds := cfg.rounds()
	if cfg.Round == 0 && !cfg.FromOneRow {
		rounds += fmt.Sprintf(", first_batch: %d", cfg.Batch)
	}
	fmt.Fprintf(&b, "train: {batch: %d%s, reduction: sum, staleness: %d, snapshot: {every: %s}}\ngate: {mode: off}\n", cfg.Batch, rounds, cfg.Staleness, cfg.Snapshots)
	return []byte(b.String()), nil
}

// rounds returns the keys of train that Lanes, Round and PS set, each after a comma.
func (cfg *ClicksJobConfig) rounds() (keys string) {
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

// autoJob names the columns and leaves the rest to the architecture.
func autoJob(cfg ClicksJobConfig, memory string, names []string) []byte {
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
	fmt.Fprintf(&b, "architecture: {kind: auto}\ntrain: {staleness: %d, snapshot: {every: %s}%s", cfg.Staleness, every, cfg.rounds())
	if cfg.Batch > 0 {
		fmt.Fprintf(&b, ", batch: %d", cfg.Batch)
	}
	b.WriteString("}\ngate: {mode: off}\n")
	return []byte(b.String())
}
