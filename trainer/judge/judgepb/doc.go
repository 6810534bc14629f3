// Package judgepb holds the protobuf messages of the judge's service. Only the client and the server in package judge
// use them.
package judgepb

//go:generate protoc --go_out=. --go_opt=paths=source_relative --go-grpc_out=. --go-grpc_opt=paths=source_relative judge.proto
