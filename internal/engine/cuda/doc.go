// Package cuda computes the gradients of the native engine's architectures on NVIDIA GPUs. It is no engine that a job names:
// a job says on which device it may be trained, and workers that have one offer it. Whoever predicts, judges or serves
// does so on the processor.
//
// Kernels are CUDA C in kernels, compiled to PTX that the program carries. Package driver calls the driver's library, in a
// process of its own. A Stepper has a thread there, a stream, and memory on both sides: a batch goes over in one copy with
// the rows that it looks up, all kernels are asked for in one turn, and the gradients come back. Each batch goes to the
// least busy GPU, and those on one GPU overlap: one's batch is copied while another's is computed. Dense parameters stay on
// the device; tensors whose values have changed are sent again.
//
// Invariant: equal batches have equal bits on GPUs of one kind with one driver, whatever was computed before. There are no
// floating-point atomics: ids that share a row are grouped on the processor, and their gradients added in the batch's order.
//
// A device that fails, or has no memory left, is an error that wraps engine.ErrDevice.
package cuda
