// Package detector is the engine of a job that finds anomalies. It counts what the rows usually hold, and scores how unusual
// each row is. docs/design/anomalies.md has the formulas and their reasons.
//
// Each feature adds four terms to the score: how rare its value is together with other features' values, how far a number
// lies from the median, whether the value was hardly ever seen, and whether it is less likely for the row's key than for
// all rows (score.go). The first two together are the feature's joint rarity, which the design calls its shape. With
// edition.Incidents, a number is also compared with its key's range (ranges.go), and a row in a burst gets a further term
// (bursts.go). A histogram of recent scores turns a score into its tail probability, or tail: the share of rows that score as high.
//
// Values are counted in the bins of histograms; the design calls a histogram a part, and a bin a cell. A number is first quantized to
// one of feature.Steps levels (steps), and has four histograms with different bins. A category has one, with a bin for each value. A
// feature subset (in the design, a view) combines one histogram each of up to four features, and counts how often their bins occur together.
//
// A substream is a set of rows whose rate is watched: the rows of one key, those with one value of a category, or the whole stream.
// With edition.UsualPeaks, one rule finds bursts (activity.go), time series have a rule of their own (metrics.go), and a row is an alert
// if it opens or doubles an incident (open_incident.go). The files edition5_*.go have the earlier rules.
//
// The counts of values are rows of tables with the rule engine.DecayingCountRule. All other state is one engine.Learned. With
// edition.Incidents, each row is scored and then counted (sequence.go). In older jobs, a whole batch is scored first (stepper.go).
package detector
