// Package tfs serves clients of TensorFlow Serving and of KServe's V1 protocol. It implements PredictionService and
// ModelService over gRPC, and the REST routes under /v1.
//
// A version has one signature, serving_default. Its inputs are the stream's columns, one tensor each, and its output is
// prediction. Classify and Regress take examples whose features are columns.
//
// rest.go and grpc.go handle the two transports, and request_checks.go has the code that they share. tensor.go and rest_json.go read
// the elements, and rest_rows.go turns rows into columns.
package tfs
