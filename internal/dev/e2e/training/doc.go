// Package training holds the end-to-end tests of training results and their reproducibility. It has no non-test code.
//
//	models_test.go     every architecture learns, passes the gate and serves
//	same_test.go       results do not depend on slots, snapshots or restarts
//	cores_test.go      results do not depend on the number of cores
//	lanes_test.go      results do not depend on the number of partitions
//	processes_test.go  results do not depend on the number of nodes
//	upgrade_test.go    results do not change in a rolling upgrade
//	rebuild_test.go    versions can be rebuilt from the stream
//	from_test.go       warm starts
//	remember_test.go   windowed aggregates are the same in training, evaluation and serving
//
// The other files repeat these checks for one feature each, such as label delays, new classes and pipes.
package training
