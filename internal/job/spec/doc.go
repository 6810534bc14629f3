// Package spec parses a job's YAML into a tidemill.Spec. It reports all problems at once, each with its file, line and
// column, and with the nearest valid name.
//
// Parse reads the file, fills in the defaults that model.go documents, and runs the checks that do not need the stream.
// Document.Check then checks the columns against the topic's schema. For a spec that was built in Go or stored as JSON,
// use ApplyDefaults and Check instead.
//
// The keys are the yaml tags of tidemill.Spec. Three kinds of value have a special syntax. An optimizer is a mapping
// with its kind as the only key, as in {ftrl: {alpha: 0.1}}. A snapshot interval is every: 2s or every: 500 rows. A
// duration is a number with a unit.
//
// A zero in a Spec means "the default". An explicit zero for a key with another default is therefore rejected, not
// silently replaced.
//
// No other package parses YAML. Package internal/input/feature validates features, labels and columns; this package adds file
// positions to its problems.
package spec
