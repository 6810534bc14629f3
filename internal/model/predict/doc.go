// Package predict computes predictions with a version: it applies the feature transforms, looks up parameter rows, and
// runs the forward pass. The judge and the replicas both use it, so a version serves exactly as it was evaluated.
//
// Load turns a version's files into a Model, which is immutable and safe for concurrent use. Each goroutine takes a
// Scorer and calls Predict, or Losses if labels are known. A Scorer reuses its buffers, so that a batch of any size
// allocates nothing in the steady state.
//
// Invariant: a version predicts exactly as the snapshot that it was made from would. An id without a parameter row gets
// the initial values that training would have given it, or its shard's fallback row if that shard was full.
package predict
