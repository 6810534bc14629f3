// Package graphfile reads graph files, which hold models that are exported from Keras or PyTorch and computed by TensorFlow. The
// package does not need TensorFlow. It checks every node against a table of allowed ops, so an engine driver can trust
// a decoded file.
//
// Decode reads a file. File.Tables and File.Tensors return its parameters, and File.Fit binds its inputs to the
// features of a job. The format is described in docs/format/graph.md.
package graphfile

// # Graphs from PyTorch
//
// The export records the ops of a real forward and backward pass, so a custom backward pass is kept. PyTorch's decompositions reduce them
// to about 150 that have a translation. Two batch sizes are traced, and constants that differ become formulas of the size. Random ids show
// which column and offset each lookup reads. The export then follows ids through the trace (torch/_ids.py), because no test rows would
// reveal a rule for one rare id. It depends on PyTorch to record, and on TensorFlow to write and check the graph.
//
// Rejected:
//   - A Python child process for each worker. torch.export.load unpickles, so a job's file could run code. It also loses custom backward
//     passes, and its files depend on PyTorch's version.
//   - AOTInductor. Go cannot validate a native library, which has no gradients either.
//   - ONNX. The reader took 1 of 10 public models.
