// Package api is the gRPC API for jobs: submit, watch, pause, finish, delete.
//
// Every node serves it (Register, in grpc.go); a node whose trainer is not the leader forwards calls to the leader. A
// Client (client.go) makes the calls. The protobuf messages mirror the Go types of the responses, and their fields have
// the JSON names of those types (internal/net/protomap).
package api
