package model

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/ps/optim"
)

// CompileFromStore compiles a spec with options, after reading the files that the spec refers to from the object store.
func CompileFromStore(ctx context.Context, b *blob.Bucket, spec *tidemill.Spec, schema *arrow.Schema, o engine.Options) (*Model, error) {
	if sum := spec.Architecture.Graph; sum != "" {
		var err error
		if o.Graph, err = snapshot.ReadGraphFile(ctx, b, sum); err != nil {
			return nil, err
		}
	}
	if err := foreign.CacheModelsUsedBySpec(ctx, spec, func(ctx context.Context, sum string) ([]byte, error) { return snapshot.ReadGraphFile(ctx, b, sum) }); err != nil {
		return nil, err
	}
	return CompileWithOptions(spec, schema, o)
}

// Keyed reports whether a training step needs a key for each example (engine.Inputs.Keys), as dropout does.
func (m *Model) Keyed() bool {
	if x, ok := m.Engine.(engine.Exported); ok {
		return x.Keyed()
	}
	return m.Spec.Architecture.Dropout > 0
}

// RowCost estimates the number of multiplications in a graph's prediction of one row. It is positive for a graph, and 0
// for any other model.
func (m *Model) RowCost() int64 {
	if c, ok := m.Engine.(engine.Costed); ok {
		return c.RowCost()
	}
	return 0
}

// TensorRule returns the update rule of a dense tensor. An engine that implements engine.StatefulModel supplies its own rule.
// A moving statistic of an exported graph is updated with its momentum. All other tensors use the optimizer m.Dense.
func (m *Model) TensorRule(tensor int) optim.Rule {
	if l := m.statefulEngine(); l != nil {
		return l.TensorRule(tensor)
	}
	if x, ok := m.Engine.(engine.Exported); ok {
		if momentum, moving := x.Momentum(tensor); moving {
			return optim.Moving{Rule: m.Dense.Rule, Momentum: momentum}
		}
		if rate, decay := x.Group(tensor); rate != 1 || decay != 1 {
			return ruleOfGroup(m.Spec.Optimizer.Dense, rate, decay)
		}
	}
	return m.Dense.Rule
}

// ruleOfGroup returns the rule of a valid optimizer, with factors from 0 to 1 for its rate and its decay.
func ruleOfGroup(c tidemill.OptimizerChoice, rate, decay float64) optim.Rule {
	c.WeightDecay, c.L2 = decay*c.WeightDecay, decay*c.L2
	rule, _ := optim.New(c)
	return optim.Rescaled{Rule: rule, Factor: float32(rate)}
}

// Begin writes the initial values of a dense tensor to dst, starting at position from.
func (m *Model) Begin(tensor, from int, dst []float32) {
	if x, ok := m.Engine.(engine.Exported); ok {
		copy(dst, x.Begin()[tensor][from:])
		return
	}
	l := m.Layout.Tensors[tensor]
	l.Init.Fill(dst, m.Spec.Seed, tidemill.Hash(l.Name), 0, from)
}
