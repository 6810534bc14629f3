// Package forecast holds the code that only jobs with series need: the search for series (infer_series.go,
// series_sample.go, loose_steps.go, best_key.go), their evaluation (meter.go), their baselines in a backtest (baselines.go) and their
// charts (charts.go).
//
// The simple forecasts that such a job reads are windowed aggregates, and are in internal/input/series.
package forecast

// Task implements the interfaces of package tasks.
type Task struct{}
