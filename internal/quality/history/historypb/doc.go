// Package historypb has the messages and methods of history.proto.
package historypb

//go:generate protoc --go_out=. --go_opt=paths=source_relative --go-grpc_out=. --go-grpc_opt=paths=source_relative history.proto
