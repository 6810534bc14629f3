// Package topicspb has the messages and methods of topics.proto.
package topicspb

//go:generate protoc --go_out=. --go_opt=paths=source_relative --go-grpc_out=. --go-grpc_opt=paths=source_relative topics.proto
