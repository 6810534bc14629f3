// Package oip implements the Open Inference Protocol (KServe V2, also used by Triton and MLServer) over gRPC and HTTP,
// with the Triton extensions that Triton's tools need. A request has one tensor for each column of the stream. The
// response has the output `prediction` and names the version that answered.
//
// oip.go declares the routes and methods, grpc.go and http.go convert messages, and infer_json.go reads and writes JSON with
// binary tensors.
package oip
