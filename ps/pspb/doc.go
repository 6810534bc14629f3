// Package pspb holds the gRPC messages of the parameter servers. Only the client and the server of package ps use them,
// and convert them to other types. docs/format/rpc.md describes them.
package pspb

//go:generate protoc --go_out=. --go_opt=paths=source_relative --go-grpc_out=. --go-grpc_opt=paths=source_relative ps.proto
