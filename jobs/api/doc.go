// Package api is the client for jobs: it submits, watches, pauses and ends them through any node of a cluster.
//
// The requests and responses are the types of package jobs. The package links no engine and no part of a server.
package api
