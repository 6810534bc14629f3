// Package follow reads a job's topic with the state of its windowed aggregates. Serving replicas, the judge, replays,
// warm starts and pipes all use it, so they give a row the same aggregates.
//
//	log, err := follow.Open(ctx, stream, spec)
//	f, err := log.RestoreFollower(ctx, plan, follow.Start{Store: store, Job: job, At: cut})
//	err = f.CatchUp(ctx, cut)              // f.Pages now holds the rows before cut
//	for piece, err := range f.Read(ctx, end, 4096) { … }
//
// [JobTopic.RestoreFollower] starts from the job's newest snapshot at or before the cut. Without one it starts a window earlier, by the
// event times in the rows, if necessary in the topic of the job's history.
// [OpenEventTopic] opens the topic that replicas follow instead, and applies the job's pipes to it.
package follow

// # Why serving follows the log
//
// Aggregates must be current. On synthetic payments, the AUC was 0.926 with current aggregates, 0.781 with aggregates 10 to 20 minutes old,
// and 0.700 with none. A replica therefore loads the pages of the newest snapshot and reads the topic from there. This also works while
// training is paused or behind.
//
// Rejected:
//
//   - Asking the parameter servers. It adds a call per request, and gives old values whenever training lags.
//   - Pages in versions. They take up to 7 kB per example in each of a hundred versions, and are stale on arrival.
