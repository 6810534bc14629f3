// Package e2e is the harness of the end-to-end tests of jobs. Such a test starts a node with all roles in its own
// process, fills a topic, submits a spec, and reads the results as an operator would. The tests are in these packages:
//
//	training   training results and their reproducibility
//	versions   the gate, serving, live updates, imported models and damaged files
//	streams    bad rows, event time, Kafka, external NATS servers and full disks
//	fleet      real processes that are killed and partitioned; it has its own harness
//
// The tests are limited by CPU time. Give OnlyFirstAndLastVersions to a job whose versions the test does not read, and leave large
// sizes and further variants to the slow tier (see package testrun). Only tests that mostly wait are parallel. No
// default test may depend on how fast a job runs.
package e2e
