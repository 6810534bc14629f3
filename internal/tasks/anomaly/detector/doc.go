// Package detector is the engine of a job that finds anomalies. It counts the values that the rows usually hold, and scores how unusual
// each row is. model.go, score.go, ranges.go and bursts.go have the formulas and their reasons.
//
// # Rules
//
// Each row is scored and then counted (sequence.go). A number is also compared with the range of its key's earlier values (ranges.go), and
// a value stays unusual when its key repeats it (repeated_values.go). A row in a burst scores higher (activity.go, bursts.go,
// short_bursts.go), and time series have a rule of their own (metrics.go). A row is an alert if it opens an incident or doubles the
// incident's number of rows (open_incident.go). Many keys may share one incident (shared_incidents.go).
//
// These are the rules of format 4 of the state (task.AnomalyFormat), which every new job has. A stored detector learns when it replays
// rows, so the rules of the earlier formats stay, and must not change:
//
//   - Format 3 lacks short bursts, shared incidents and repeated values.
//   - Format 2 finds bursts and incidents in another way (format2_*.go), and has no rule for time series.
//   - Format 1 scores a whole batch, and then counts it (stepper.go). It has no ranges, bursts or incidents.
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
// The sum of the first two terms is the feature's raw score. It is standardized before the other terms are added. A histogram of recent
// scores turns a score into its tail probability, or tail: the share of rows that score at least as high.
//
// # Counts
//
// Values are counted in the bins of histograms. A number is first quantized to one of feature.Steps levels (steps), and has four histograms
// with different bins. A categorical feature has one histogram, with a bin for each value. A feature subset combines one histogram each of
// up to four features, and counts how often their bins occur together.
//
// A substream is a set of rows whose rate is watched for bursts: the rows of one key, the rows with one category value, or the whole
// stream.
//
// The counts are stored in the rows of tables with the rule engine.DecayingCountRule. All other state is one engine.Learned.
package detector
