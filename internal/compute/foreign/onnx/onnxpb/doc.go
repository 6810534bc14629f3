// Package onnxpb holds the messages of an ONNX model file, as far as inference reads them.
package onnxpb

//go:generate protoc --go_out=. --go_opt=paths=source_relative tidemill_onnx.proto
