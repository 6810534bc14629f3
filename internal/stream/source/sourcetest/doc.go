// Package sourcetest is the conformance suite for stream drivers: a driver conforms if Run passes. The suite uses only
// the interfaces of package source, allocates its rows from a checked allocator, and waits for conditions instead of
// sleeping.
package sourcetest
