// Package delta holds the parameter rows that changed since a version was made, so that a replica can serve recent
// updates without loading a whole version.
//
// A Delta contains values, not differences. It covers the cuts from From to Cut, and can be applied to the state at any
// cut in that range, because the rows that it omits did not change. So consecutive deltas can be merged (see Delta.Then), and
// applying a delta twice is harmless.
//
// Parameter servers produce the parts of a delta, the trainer joins them, the judge checks the result, and replicas
// apply it to the serving version. Deltas are never stored. The format is in encoding.go.
package delta
