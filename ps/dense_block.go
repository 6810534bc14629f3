package ps

import (
	"slices"

	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/ps/optim"
)

// denseBlock holds up to tidemill.BlockSize values of a dense tensor.
type denseBlock struct {
	snapshot.Block
	shared  bool   // a snapshot in progress references the slices, so they must be copied before they change
	checked uint64 // sequence number (job.checked) of the last push that included this block; it reveals duplicates in a push
}

func newDenseBlock(m *model.Model, tensor, index int) *denseBlock {
	l, rule := m.Layout.Tensors[tensor], m.TensorRule(tensor)
	n := l.BlockLen(index)
	b := &denseBlock{Block: snapshot.Block{Tensor: tensor, Block: index, Weight: make([]float32, n), State: make([]float32, rule.StateLen(n))}}
	m.Begin(tensor, l.BlockStart(index), b.Weight)
	rule.Init(b.State, b.Weight)
	if l.Average {
		b.Average = slices.Clone(b.Weight)
	}
	return b
}

// apply updates the block with the gradient of a batch of k examples. before is the number of examples that the job
// trained before the batch.
func (b *denseBlock) apply(rule optim.Rule, grad []float32, scale float32, decay float64, before, k int64) {
	if b.shared {
		b.Weight, b.State, b.Average = slices.Clone(b.Weight), slices.Clone(b.State), slices.Clone(b.Average)
		b.shared = false
	}
	if b.Average == nil {
		rule.Apply(b.Weight, b.State, grad, scale)
		return
	}
	advanceIdleWeightAverage(b.Average, b.Weight, decay, before-int64(b.At))
	rule.Apply(b.Weight, b.State, grad, scale)
	advanceIdleWeightAverage(b.Average, b.Weight, decay, k)
	b.At = uint64(before + k)
}
