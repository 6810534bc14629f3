// Package chart draws a model's metrics as SVG lines, bars and points, each chart with a table of
// its values. The output needs no scripts or external resources. The node's page and reports use
// it.
//
// figures.go turns a history.Model into Figures over time, and evaluation_figures.go turns an evaluation into
// curves. line_plot.go, bars.go and histogram.go draw Figures, and figure_grid_html.go writes them with their
// tables. Colours are classes of chart.css, so one chart works in light and dark themes.
package chart
