package tidemill

// Job states. Submitted → validating → running ⇄ paused → finished, failed or cancelled.
const (
	JobSubmitted  = "submitted"
	JobValidating = "validating"
	JobRunning    = "running"
	JobPaused     = "paused"
	JobFinished   = "finished"
	JobFailed     = "failed"
	JobCancelled  = "cancelled"
)

// JobOver reports whether a job in this state has ended. Only a failed job can run again, when it is resumed.
func JobOver(state string) bool {
	return state == JobFinished || state == JobFailed || state == JobCancelled
}
