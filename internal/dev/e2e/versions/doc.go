// Package versions holds the end-to-end tests of a model's versions: how they are made, judged, served and deleted. It
// has no non-test code.
//
//	few_test.go      a short job gets a version that serves
//	rival_test.go    a better job takes over serving
//	import_test.go   model files of other libraries become versions
//	export_test.go   exported files predict the same bits as a node
//	delta_test.go    live updates lead to the next version
//	thin_test.go     the versions of a large model share files
//	damage_test.go   damaged snapshots and versions are detected
//	jobs_test.go     the typed calls that control a job
//	example_test.go  the examples of docs/guide/export.md#from-go, which use only public packages
//
// The long run also trains the fraud and ratings examples at full size.
package versions
