// Package metric defines log loss and AUC for every part of the program that reports them.
//
// Engines compute their training loss from logits instead (kernel.LogLoss), and the benchmarks keep an independent
// implementation as a cross-check.
package metric
