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
