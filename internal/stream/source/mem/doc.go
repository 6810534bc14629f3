// Package mem implements a stream in memory, for tests and simulation. It is also the smallest complete example of a
// driver. No data outlives the process.
//
// A Stream holds topics. A partition is a slice of pieces, each with the rows of one append. Readers wait on a channel
// that an append closes. The driver is deterministic: it reads the time only from Config.Now, and topic identities come
// from a counter.
package mem
