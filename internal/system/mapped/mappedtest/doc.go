// Package mappedtest lets tests store small arrays in mapped files, and simulate a disk failure under those files. It affects the whole
// process, so a test that uses it must not run in parallel with other tests.
package mappedtest
