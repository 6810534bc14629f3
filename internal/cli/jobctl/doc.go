// Package jobctl submits, controls and follows jobs for the commands submit, job and nodes.
//
// [PrepareSubmission] checks a job without a cluster, and [Submission.Send] starts it. [Wait] blocks until a [WaitCondition] holds or can no longer
// hold. [Watch] reports every change until the job ends.
package jobctl
