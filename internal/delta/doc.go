// Package delta holds the parameter rows that changed between two numbered versions, so that a
// replica can serve recent updates without reading a whole version.
//
// A Delta has values, not differences. It covers the cuts from From to Cut and can be applied to
// the state at any cut between them, because rows that it lacks did not change in that time. So
// consecutive deltas can be merged (Then), and applying one twice is harmless.
//
// Parameter servers produce its parts, the trainer joins them, the judge checks the result, and
// replicas apply it to the serving version. Deltas are never stored. The format is in
// docs/format/delta.md.
package delta
