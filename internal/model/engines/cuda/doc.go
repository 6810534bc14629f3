// Package cuda computes the gradients of the native engine's architectures on NVIDIA GPUs. A job does not name it as an
// engine. Instead, the job specifies the devices on which it may train, and workers offer the GPUs that they have.
// Prediction, evaluation and serving run on the CPU.
//
// The kernels are written in CUDA C (package kernels) and compiled to PTX, which the program embeds. Package driver
// calls NVIDIA's driver library in a separate process. Each Stepper has a thread in that process, a stream, and buffers
// on both host and device. A batch is uploaded in one copy together with its table rows, all kernels are launched in
// one round trip, and the gradients are downloaded. Each batch goes to the least busy GPU. Batches on the same GPU
// overlap: one is copied while another is computed. Dense parameters stay on the device, and only tensors that have
// changed are uploaded again.
//
// Invariant: equal batches give equal bits on GPUs of the same kind with the same driver, regardless of earlier
// batches. There are no floating-point atomics: ids that share a row are grouped on the CPU, and their gradients are
// added in batch order.
//
// If a device fails or runs out of memory, the error wraps engine.ErrDevice.
package cuda
