// Package trainerpb holds the protobuf messages of the trainer's service. Only the gRPC clients and servers use them.
// docs/format/rpc.md describes them.
package trainerpb

//go:generate protoc --go_out=. --go_opt=paths=source_relative --go-grpc_out=. --go-grpc_opt=paths=source_relative trainer.proto
