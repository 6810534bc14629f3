// Package benchrun prepares and cleans up the runs of package bench for the command bench: their directories, the program that their
// processes execute, and their HTML report.
package benchrun
