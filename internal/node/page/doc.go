// Package page serves a node's web page. The page shows the status of models, versions and the
// cluster, lists problems with their remedies, and has a form for trying a prediction.
//
// static/ holds the page, which polls /page/state every two seconds. state.go assembles that state
// from the leading trainer and this node's serving, and advice.go detects problems. The page is
// read-only.
package page
