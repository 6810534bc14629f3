// Package worker turns the rows of a stream into gradients. It reads a batch, transforms it, and pulls the parameters
// that the batch needs. It then predicts (before the label is used), computes the gradient and pushes it.
//
// A Worker runs one loop for each partition or lane that is assigned to it. A lane is a share of the rows of all
// partitions, which the trainer grants in the order of event time. A Core (package core) decides what the loop does
// and when. The Core is a step function that the simulator runs too, and effects.go carries out its effects. A batch is
// read ahead (read_ahead.go), converted to inputs (batch_inputs.go), and cleared of unusable rows (bad_rows.go,
// nonfinite_rows.go), in the order of batch_steps.go. pull_push.go and combined_pulls.go communicate with the parameter servers. slots.go limits how
// many batches are computed at once.
//
// A worker holds no state that must survive it. The next owner of a partition gets everything that it needs from the
// parameter servers and the trainer.
package worker
