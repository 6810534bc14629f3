package spec

import (
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// minAutoBatch is the lower bound on the default train.batch of architecture auto, for topics with many partitions.
const minAutoBatch = 8

// DivideBatchAmongPartitions divides the default batch sizes of architecture auto among the partitions, down to minAutoBatch. This
// keeps a round, one batch from each partition, small. That matters because all rows of a round are computed on the
// same parameters, so none benefits from the others.
func DivideBatchAmongPartitions(t *tidemill.TrainSpec, partitions int) {
	t.Batch = max(minAutoBatch, t.Batch/partitions)
	t.Rest = max(minAutoBatch, t.Rest/partitions)
}

// Defaults of architecture auto.
const (
	autoRest  = 32  // the batch size grows by one row at a time up to this size, and then doubles (default of TrainSpec.Rest)
	AutoBatch = 128 // batch size in later training
	// autoGrowth is the number of learned rows after which a batch grows by one row. The first rows are thus learned
	// one at a time.
	autoGrowth = 32
	autoRows   = 1 << 22 // maximum rows per table, which bounds memory when new ids keep arriving
	// autoExpiry is the number of examples within which a value must recur, or else its table row is evicted.
	autoExpiry = 1 << 20
)

// autoArchitectureDefaults fills in the defaults that are specific to architecture auto.
func autoArchitectureDefaults(s *tidemill.Spec) {
	setIfZero(&s.Train.Batch, AutoBatch)
	setIfZero(&s.Train.FirstBatch, 1)
	setIfZero(&s.Train.Growth, autoGrowth)
	setIfZero(&s.Train.Rest, autoRest)
	setIfZero(&s.Train.MaxRows, autoRows)
	if s.Tables == nil {
		forget := tidemill.TableChoice{Expire: tidemill.Expiry{Every: autoExpiry}}
		s.Tables = map[string]tidemill.TableChoice{"values": forget, "pairs": forget}
	}
}

// rejectKeysChosenByAuto reports a problem for each key that the spec sets although the architecture "auto" chooses its value.
func (c *checker) rejectKeysChosenByAuto() {
	s := c.s
	for _, p := range []struct {
		path string
		set  bool
	}{
		{"architecture.dim", s.Architecture.Dim != 0}, {"architecture.hidden", s.Architecture.Hidden != nil}, {"architecture.init", s.Architecture.Init != ""},
		{"architecture.init_scale", s.Architecture.InitScale != 0}, {"architecture.bottom", s.Architecture.Bottom != nil}, {"architecture.file", s.Architecture.File != ""},
		{"architecture.cross_layers", s.Architecture.CrossLayers != 0}, {"architecture.rank", s.Architecture.Rank != 0}, {"architecture.layer_norm", s.Architecture.LayerNorm},
		{"architecture.dropout", s.Architecture.Dropout != 0}, {"architecture.precision", s.Architecture.Precision != ""},
		{"architecture.loss", s.Architecture.Loss == lossHuber || s.Architecture.Loss == lossSquared && s.Label.Type == tidemill.Binary},
		{"optimizer.sparse", s.Optimizer.Sparse != (tidemill.OptimizerChoice{})}, {"optimizer.dense", s.Optimizer.Dense != (tidemill.OptimizerChoice{})},
		{"optimizer.tables", len(s.Optimizer.Tables) > 0}, {"optimizer.clip_norm", s.Optimizer.ClipNorm != 0}, {"optimizer.average", s.Optimizer.Average != nil},
		{"train.reduction", s.Train.Reduction != ""}, {"train.hot_rows", s.Train.HotRows != 0},
	} {
		if p.set {
			c.addProblem(p.path, "leave it out, or choose another architecture", "architecture auto has no %s: it chooses by itself", p.path)
		}
	}
	if e, known := engine.CapabilitiesOf(s.Engine); known && !slices.Contains(e.Kinds, tidemill.Auto) {
		c.addProblem("engine", "leave it out, or choose another architecture", "engine %s does not support architecture auto", e.Name)
	}
	for name, t := range s.Tables {
		if t.Values != "" && t.Values != tidemill.ValuesFloat32 {
			c.addProblem("tables."+name+".values", "leave it out", "architecture auto stores counts in its tables, so their values must be float32")
		}
	}
	for i, f := range s.Features {
		at := fmt.Sprintf("features[%d].", i)
		if f.Standardize != nil {
			c.addProblem(at+"standardize", "leave it out", "architecture auto standardizes numbers by itself")
		}
		if f.Bucketize != nil && f.Bucketize.Quantiles != 0 {
			c.addProblem(at+"bucketize", "leave it out, or give edges", "architecture auto learns quantiles by itself")
		}
		if f.Vocabulary != nil && f.Vocabulary.LearnRows != 0 {
			c.addProblem(at+"vocabulary", "write hash: {}, or give values", "architecture auto needs no learned vocabulary, because it already gives rare values little weight")
		}
	}
}
