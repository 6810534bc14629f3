// Package mappedtest lets tests map small arrays, and make their disk fail. It affects the whole process, so such a test
// must not run in parallel with others.
package mappedtest
