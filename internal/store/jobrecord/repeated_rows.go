package jobrecord

import (
	"context"
	"log/slog"
	"slices"

	"gocloud.dev/blob"
)

// This file stores the warning that a job's topic has duplicate rows, as events in the job's history.

// Kinds of the events in a job's history that raise and withdraw the warning of duplicate rows.
const (
	eventRepeats = "repeats" // the topic has duplicate rows; Event.What holds the text of the warning
	eventUnique  = "unique"  // the warning no longer holds
)

// RecordRepeats records a warning that the job's topic has duplicate rows. An empty warning withdraws the previous one.
func RecordRepeats(ctx context.Context, log *slog.Logger, b *blob.Bucket, job, warning string) {
	if warning == "" {
		LogAndAppendEvent(ctx, log, b, job, eventUnique, "few of the topic's rows are repeated now")
		return
	}
	LogAndAppendEvent(ctx, log, b, job, eventRepeats, warning)
}

// RecordedRepeats returns the last warning of duplicate rows since the job was submitted. It returns "" if there is none, or
// if it was withdrawn.
func RecordedRepeats(ctx context.Context, b *blob.Bucket, job string) (string, error) {
	events, err := Events(ctx, b, job)
	for _, e := range slices.Backward(events) {
		switch e.Kind {
		case eventRepeats:
			return e.What, nil
		case eventUnique, "submitted":
			return "", nil
		}
	}
	return "", err
}
