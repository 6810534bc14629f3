// Package mapped allocates large arrays in mapped files, so that the operating system decides how much of them stays in
// memory. The files have no names, and so a crash leaves nothing behind.
//
// A node calls Use with its data directory. Allocate then returns an array and the File that holds it. Without a
// directory, without disk space, or on a system other than Linux, the array lies in the heap.
//
// A File is unmapped once it is unreachable, and a slice of its array does not keep it reachable. So the code that
// allocates an array must keep the slice private, and lend it only for the length of a call.
package mapped
