// Package zerofill implements series.missing: zero. It adds a row with the label 0 for each step in which a series has
// no row, so that training, the gate and the windows all see the same complete table. With series.sum it also sums the
// rows of each series and step (sums.go).
//
// A [Filler] is a step function from rows in time order to rows in time order. It does no I/O and reads no clock.
// Package pipe runs it in front of a job; backtests, evaluations and feature tables run it on their own rows.
// filler.go has the reasons.
package zerofill
