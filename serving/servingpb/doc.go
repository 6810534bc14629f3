// Package servingpb is the generated gRPC surface of the Open Inference Protocol, version 2.
// serving converts it to its own types at the edge; nothing else uses it.
package servingpb

//go:generate protoc --go_out=. --go_opt=paths=source_relative --go-grpc_out=. --go-grpc_opt=paths=source_relative inference.proto

// ParamNulls is a parameter of an input or an output over gRPC, where the protocol has no nulls: the positions of
// its missing elements, such as "0,5". What stands in their place does not matter.
const ParamNulls = "nulls"

// ParamLengths is a parameter of an input whose rows are lists of different lengths: the length of each row, or -1 for a
// missing list, such as "2,0,-1". The shape is [rows, the greatest length], and the data has no padding.
const ParamLengths = "lengths"
