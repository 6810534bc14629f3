// Package gate is the former name of the rules that decide which version serves.
//
// Deprecated: Use package judge/gate.
package gate
