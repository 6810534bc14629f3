package optim

// # Batch norm statistics
//
// Moving means and variances change without a gradient, yet need the same guarantees as weights. They are stored as ordinary dense tensors.
// The graph outputs each batch's contribution, which does not depend on the statistic. The worker pushes it like a gradient, and the server
// computes v ← momentum·v + contribution.
//
// Contributions are applied exactly once. The contributions of a round's lanes are averaged by their rows. A batch below train.min_batch
// contributes nothing: one row has the variance 0, and no gradient passes through its normalization. Such a batch takes a second set of
// gradients from the file, which uses the stored statistics. A file of format 1 has none, so the batch is only scored. Learning rate,
// reduction and clipping do not apply. Weight averaging does, because averaged weights need averaged statistics.
//
// Rejected:
//   - Weighting a small batch by its rows. That protects the statistics, but the gradient is still wrong.
//   - Pushing differences. Two partitions in one round would both decay the same old value.
//   - Sending statistics to the home shard. It is correct, but adds a second path for tensors through pulls, snapshots and versions.
//   - Synchronised batch norm. It differs from the exported model, and needs a second exchange per round.
//
// Limits. Only a BatchNormalization layer that is used once and not synchronised is supported. Any other variable update in training is
// refused.

// Moving is a Rule for moving statistics. The pushed value g is a batch's contribution, not a gradient: v becomes
// Momentum·v + g. The result depends neither on the learning rate nor on the value that v had when g was computed.
// Moving replaces the update of the embedded Rule and leaves that rule's state unchanged.
type Moving struct {
	Rule
	Momentum float32
}

// Apply implements Rule.
func (r Moving) Apply(w, _, g []float32, _ float32) {
	for i, v := range w {
		w[i] = float32(r.Momentum*v) + g[i]
	}
}
