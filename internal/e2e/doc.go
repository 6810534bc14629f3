// Package e2e holds end-to-end tests of jobs. Each test starts a node with all roles in this process, fills a topic,
// submits a spec, and reads the results as an operator would. The package has no non-test code.
//
//	ratings_test.go   the example job on MovieLens reaches its expected AUC
//	same_test.go      results do not depend on slots, partitions, snapshots, crashes or processes
//	learned_test.go   the same check for transforms with learned state
//	models_test.go    every architecture learns, passes the gate and serves
//	bad_test.go       unusable rows are skipped, listed and counted
package e2e
