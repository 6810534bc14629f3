// Package native is the engine written in Go. It computes the architectures of engine.Plan with the kernels of
// internal/compute/kernel, on any platform and without cgo. It is the reference against which other engines are compared.
//
// Compile turns a spec into a Model. Each goroutine creates its own Stepper and calls Predict or Step with batches. A
// Stepper's buffers grow to the largest batch seen and are then reused, so the steady state allocates nothing. A batch
// of one example has little overhead beyond its ids and layers.
//
// Invariant: the order of every float32 sum depends only on the batch, not on the number of goroutines. Equal batches
// therefore give equal bits on every machine with the same Profile. Sums run over examples, then ids, then factors, in
// ascending order. (Products in bfloat16 swap adjacent terms; see kernel.BFloat16.) The result of Predict or Evaluate
// for a row does not depend on the other rows in the batch.
//
// If ids repeat within a batch, Step first sums over the examples that share an id (distinct_id_layer.go), and skips hidden units
// that are 0 for all examples (active_units.go). Its results then agree with those of Predict and Evaluate except in the last
// few bits.
//
// Non-finite numbers propagate and cause no panic. A NaN parameter or an out-of-range class gives the example a NaN
// loss, and NaN gradients for the parameters that it used. The exception is a weight connected only to skipped units,
// which is skipped too. The code that pushes gradients checks them. Slices with inconsistent lengths are programming
// errors and cause a panic.
package native
