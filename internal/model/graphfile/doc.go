// Package graphfile reads graph files, which hold models that are exported from Keras or PyTorch and computed by TensorFlow. The
// package does not need TensorFlow. It checks every node against a table of allowed ops, so an engine driver can trust
// a decoded file.
//
// Decode reads a file. File.Tables and File.Tensors return its parameters, and File.Fit binds its inputs to the
// features of a job. The format is described in docs/format/graph.md.
package graphfile
