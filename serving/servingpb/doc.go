// Package servingpb holds the generated gRPC code of the Open Inference Protocol, version 2. Package serving/oip
// converts its messages to the types of package serving.
package servingpb

//go:generate protoc --go_out=. --go_opt=paths=source_relative --go-grpc_out=. --go-grpc_opt=paths=source_relative inference.proto

// ParamNulls is a parameter of an input or output over gRPC, which has no null values. It lists the positions of the
// missing elements, such as "0,5". The values at those positions are ignored.
const ParamNulls = "nulls"

// ParamLengths is a parameter of an input whose rows are lists of different lengths: the length of each row, or -1 for a
// missing list, such as "2,0,-1". The shape is [rows, the greatest length], and the data has no padding.
const ParamLengths = "lengths"
