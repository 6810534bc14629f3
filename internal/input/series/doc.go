// Package series holds the rules for forecasting regular series. It does no I/O and keeps no labels.
//
// Time is counted in steps of local time (time_steps.go, step_grid.go). The origin of a row is the newest step that lies at least the label
// delay before it. A row gets a few simple forecasts from the labels of its series up to its origin (simple_forecasts.go); package
// windowed stores those labels. A Blend weights the forecasts by their recent errors (forecast_blend.go), and architecture auto
// learns the difference between the label and that base. A row also gets its series' baseline and scale (series_summary.go).
// A row that is nearer to the newest label than the delay gets all these once more, from that label (near_steps.go).
package series
