// Package parse parses the values of arguments and flags: model versions, sizes, ages, retention settings and gossip keys.
//
// Every error wraps tidemill.ErrInvalid and has a remedy.
package parse
