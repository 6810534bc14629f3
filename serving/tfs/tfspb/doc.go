// Package tfspb holds the generated gRPC code of TensorFlow Serving and the TensorFlow messages that it needs. Package
// serving/tfs converts them to the types of package serving.
package tfspb

//go:generate protoc -I.. --go_out=.. --go_opt=paths=source_relative --go-grpc_out=.. --go-grpc_opt=paths=source_relative tfspb/tensorflow.proto tfspb/serving.proto
