// Package cli has no code. Its folders hold the logic of the commands, which cmd/tidemill calls after parsing flags.
//
// Tests that use only the exported names of these packages are in this folder. They share one test binary, because
// linking a binary takes far longer than they run.
package cli
