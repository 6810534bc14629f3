// Package history assembles a model's history for charts: the served loss of each version, and the
// progressive validation loss over the rows.
//
// All of it comes from records that the gate and the parameter servers keep anyway, so no process
// has to monitor a model for it.
//
// [Service] also measures a recent version on request, and lists a model's rivals. grpc.go serves it,
// and client.go calls it.
package history
