// Package backtestinput finds the jobs, model files and rows that the arguments of tidemill backtest name.
//
// It connects to the cluster only if one of them is not a file.
package backtestinput
