// Package page serves a node's read-only web page: an overview of models, pipes and nodes, and a
// page for each model with its problems, incidents, charts, versions and a form for trying a prediction.
//
// static/ holds the page, which document.go joins into one response, and which polls /page/state every two seconds.
// state_response.go assembles that state from the leading trainer and this node's serving, and problems.go detects
// problems. Charts and versions have their own routes, which only a model's page requests.
package page
