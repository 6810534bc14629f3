// Package ram reports how much memory this process can still allocate, so that callers can refuse
// work with a reason before the system kills the process. It also paces the garbage collector.
package ram
