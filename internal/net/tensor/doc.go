// Package tensor converts between Arrow columns and tensors of the Open Inference Protocol, for
// clients' requests and serving's responses.
//
// A tensor consists of a datatype, binary elements, and the positions of missing values. The
// protocol has no nulls over gRPC, so a parameter lists those positions.
package tensor
