// Package gatebench measures the default gate, gate.Line, on simulated losses. tidemill bench gate prints the results.
//
// Steady runs streams that never change, on which the gate should do nothing. Replay runs a small online learner on real and
// simulated streams that do change, and measures the loss that clients get. Both give the same results on every run.
package gatebench
