// Package timetext formats the times that commands print, and parses the times and durations that users write.
//
// Parse accepts everything that Format returns, and every time in JSON output. The text names its
// offset from UTC, so it means the same moment on every machine.
package timetext
