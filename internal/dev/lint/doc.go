// Package lint enforces, as tests, the rules of this repository that neither the compiler nor a general linter checks:
//   - allowed imports (imports_test.go)
//   - the order of the groups under internal (groups_test.go)
//   - few tests for a particular task (tasks_test.go)
//   - banned calls, and statements hidden in an if, in Go code (code_test.go)
//   - one way for tests and benchmarks to start a node (nodes_test.go)
//   - the steps of .ci/run, and its runner (ci_test.go)
//   - valid links and complete indexes (links_test.go)
//   - names in brackets that resolve, in Go comments (doc_links_test.go)
//   - banned words (words_test.go)
//
// Each rule is a table entry with its reason, and a violation prints both. The tests check the files that git tracks,
// or the whole tree outside a git checkout.
package lint
