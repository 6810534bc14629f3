// Package gatebench measures gate.Line, the default gate that decides which version of a model serves, on simulated
// losses. The command "tidemill bench gate" prints the results.
//
// Steady runs streams that never change, on which the gate should do nothing. Replay runs a small online learner on real and
// simulated streams that do change, and measures the loss that clients get. Both give the same results on every run.
package gatebench
