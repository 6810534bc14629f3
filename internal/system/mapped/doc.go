// Package mapped allocates large arrays in mapped files, so that the operating system decides how much of them stays in
// memory. The files have no names, and so a crash leaves nothing behind.
//
// A Tidemill node first calls Use with its data directory. Allocate then returns an array and the File that holds it. Without a
// directory, without disk space, or on a system other than Linux, the array is allocated on the heap.
//
// A File is unmapped once it is unreachable, and a slice of its array does not keep it reachable. The code that allocates an array must
// therefore keep the slice private. It may pass the slice to a function, but that function must not keep the slice after it returns.
package mapped
