// Package native is the engine in Go: the architectures of engine.Plan computed on the loops
// of internal/kernel at one of its instruction levels, on any platform and without cgo. It is the reference that other engines
// are compared with.
//
// Compile turns a spec into a Model; each goroutine takes a Stepper from it and calls Predict
// or Step with batches. A Stepper's buffers grow to the largest batch seen and are then
// reused: nothing is allocated in the steady state, and a batch of one costs about what its
// ids and layers cost.
//
// Invariant: the order of every sum follows from the batch alone, in float32, however many goroutines the sums
// are dealt out to, so equal batches give equal bits on every machine with the same Profile. Sums run over
// examples, then ids, then factors in ascending order. (Of the products of layers in bfloat16, two and two factors
// are exchanged; see kernel.BFloat16.) So what Predict and Evaluate compute of a row does not depend on the rows beside it.
// A Step of a batch whose ids repeat adds up first what examples with the same id have in common (fold.go), leaves out
// units of hidden layers that are 0 for all of them (living.go), and agrees with them to the last few bits.
//
// Numbers that are not finite go through: a NaN parameter or a class out of range gives its
// example a NaN loss and the parameters it touched NaN gradients, and nothing panics. A weight that nothing but such units
// would meet is left out with them.
// Whoever pushes gradients checks them. Slices that do not fit together are programming
// errors, and panic.
package native
