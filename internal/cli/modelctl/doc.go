// Package modelctl implements the commands that work on the versions of a model: import, export, label, rebuild and report.
package modelctl
