// Package examples embeds the example jobs and the real data that the demo replays. Each folder has a job file and a
// README.md with the commands to run it. The file NOTICE in the repository's root gives the terms of the data.
package examples

import "embed"

// FS holds the embedded example folders.
//
//go:embed intrusion power
var FS embed.FS
