// Package protomap converts between Go values and protobuf messages whose fields have the names of the values' JSON
// fields.
//
// Protobuf has no list of lists, and no field that can hold a value of any type. Two kinds of message stand in for them.
// A message whose only field is named "items" corresponds to a JSON array. A message with a oneof named "any"
// corresponds to the JSON value of the field that is set, or to null if none is.
package protomap
