// Package history assembles a model's history for charts: the served loss of each version, and the
// progressive validation loss over the rows.
//
// All of it comes from records that the gate and the parameter servers keep anyway, so no process
// has to monitor a model for it.
//
// [Service] also evaluates a recent version on request, and lists the versions and jobs that compete to serve a model.
// grpc.go has its gRPC server, and client.go its client.
package history
