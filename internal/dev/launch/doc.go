// Package launch starts nodes for tests and benchmarks. [Start] runs a node in this process, and [StartChild] runs one
// as a child process. Both kinds have the methods Ready, Submit, Await, AwaitRows and Stop.
//
// A node listens on free loopback ports unless the caller chooses its addresses. The benchmarks are part of the
// program, so this package does not import package testing. Package launchtest ties a node to the life of a test.
package launch
