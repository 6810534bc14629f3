// Package drift detects columns whose recent values differ from earlier ones, and a rising loss. It
// is a step function from rows to alarms.
//
// Rows are processed in blocks. For each block and column it computes the share of rows that are
// missing, that fall in each decile, that have each frequent word, and that have a new word. Each
// share is compared with its moving average, in units of its past deviation: at least the sampling
// error, and at least two thirds of the largest deviation seen. Each comparison gives an e-value
// against the hypothesis of no change. The e-values are multiplied over the blocks since each
// possible change point, and these products are summed.
//
// This is the e-detector of Shin, Ramdas and Rinaldo (2022). Without a change, the average rate of
// false alarms stays within the bound, for any stream length and however often it is checked. The
// bound grows with the number of columns. An alarm means that new rows differ from those of the
// last hours or days, on which the model was trained. Slow changes, which online training follows,
// raise no alarm.
package drift
