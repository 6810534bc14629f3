// Package doctor diagnoses problems of a node: an unwritable data directory, a slow or full disk,
// ports in use, unreachable nodes, jobs whose owners are gone, a wrong clock.
//
// Examine runs all checks and returns a Finding for each: ok, warn or fail, the observation, and a
// remedy.
//
// It changes no existing file. The temporary file that measures the disk is removed afterwards.
package doctor
