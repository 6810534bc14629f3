// Package process runs programs as child processes. [Start] starts one, [Process.Ready] waits until it reports
// readiness, and [Scrape] reads its metrics. [Process.Kill] simulates a crash, and [Process.Stop] shuts it down
// gracefully.
//
// Invariant: no child outlives this process, however this process ends. On Linux the kernel enforces that.
package process
