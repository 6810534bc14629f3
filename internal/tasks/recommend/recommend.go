// Package recommend holds the code that only jobs with the key recommend need: the inference of their settings
// (infer_settings.go, history_window.go) and their evaluation (meter.go).
//
// Package mixture is their engine and computes their outputs.
package recommend

// Task implements the interfaces of package tasks.
type Task struct{}
