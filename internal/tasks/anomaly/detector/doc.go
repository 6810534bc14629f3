// Package detector is the engine of a job that finds anomalies. It counts the values that the rows usually hold, and scores how unusual
// each row is. docs/design/anomalies.md has the formulas and their reasons.
//
// # Editions
//
// A job keeps the rules of the edition in which it was submitted, so this package has three generations of rules:
//
//   - The oldest jobs score a whole batch, and then count it (stepper.go).
//   - With edition.Incidents (edition 5), each row is scored and then counted (sequence.go). A number is also compared with the range of
//     its key's earlier values (ranges.go), and a row in a burst scores higher (edition5_*.go).
//   - With edition.UsualPeaks (edition 6), a simpler rule finds bursts (activity.go, bursts.go), and time series have a rule of their own
//     (metrics.go). A row is an alert if it opens an incident or doubles the incident's number of rows (open_incident.go).
//     Edition 7 adds to these rules: bursts of a few seconds (short_bursts.go), one incident for many keys (shared_incidents.go), and
//     unusual values that a key repeats (repeated_values.go).
//
// # Scores
//
// Each feature adds four terms to a row's score (score.go). They measure:
//
//  1. how rare the value is in combination with the values of other features;
//  2. how far a number lies from the median;
//  3. whether the value was hardly ever seen;
//  4. whether the value is less likely for the row's key than for all rows.
//
// The sum of the first two terms is the feature's raw score, which the design calls its shape. The raw score is standardized before the
// other terms are added. A histogram of recent scores turns a score into its tail probability, or tail: the share of rows that score at
// least as high.
//
// # Counts
//
// Values are counted in the bins of histograms. A number is first quantized to one of feature.Steps levels (steps), and has four histograms
// with different bins. A categorical feature has one histogram, with a bin for each value. A feature subset combines one histogram each of
// up to four features, and counts how often their bins occur together. The design calls a histogram a part, a bin a cell, and a feature
// subset a view.
//
// A substream is a set of rows whose rate is watched for bursts: the rows of one key, the rows with one category value, or the whole
// stream.
//
// The counts are stored in the rows of tables with the rule engine.DecayingCountRule. All other state is one engine.Learned.
package detector
