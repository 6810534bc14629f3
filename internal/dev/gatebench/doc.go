// Package gatebench measures gate.Line, the default gate that decides which version of a model serves, on simulated
// losses. The command "tidemill bench gate" prints the results.
//
// Steady runs streams that never change, on which the gate should do nothing. Replay runs a small online learner on real and
// simulated streams that do change, and measures the loss that clients get. Situations does the same for jobs
// with live updates, label delays, backlogs and outages. All give the same results on every run.
package gatebench
