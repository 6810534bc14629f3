// Command tidemill trains models on event streams and serves the versions that pass a quality gate.
//
//	tidemill demo                    run a demo in one process
//	tidemill start                   start a node
//	tidemill produce TOPIC FILE…     append rows to a topic
//	tidemill submit JOB.yaml         train a model on the topic
//	tidemill explain MODEL           explain the gate's decision on a version
//
// Each subcommand is one file: its help, its flags, and one call of the package that does the
// work. run is the whole program as a function of its arguments and streams.
//
// Exit code 0 means success. 1 means a failure that a retry, here or elsewhere, may fix. 2 means
// that the input (flags, a spec, rows) is invalid and nothing was changed. With --json, standard
// output carries only JSON: one object, or one per line.
package main
