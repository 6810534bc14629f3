// Package relay passes a model's deltas, the live updates between its stored versions, from the trainer to serving replicas.
//
// It runs in the process that leads the job. Each delta is applied to a copy of the model and checked first. While the job's newest
// version does not serve, deltas are buffered, and replicas get them with the first one that may serve. If the deltas begin after the serving
// version, the relay reads the rows in between from the job's snapshots.
//
// The judge scores each row with the state that answered it, or that would have answered it if the newest version had served.
package relay
