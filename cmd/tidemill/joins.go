package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/jobs"
)

// Help texts of the flag --join.
const (
	joinHelp      = `table to look columns up in or to aggregate, as of each row's time: FILE, or "FILE AS t ON t.id = key AND ts >= t.changed" (repeatable)`
	joinTopicHelp = `file to read in place of the joined topic of its name, or "FILE AS TOPIC" (repeatable)`
)

func addJoinFlag(cmd *cobra.Command, to *[]string, help string) {
	cmd.Flags().StringArrayVar(to, "join", nil, help)
}

// showJoin prints the status of a table or a stream that a pipe joins.
func showJoin(row func(name, format string, args ...any), j *jobs.JoinStatus) {
	text := fmt.Sprintf("%s from topic %s: %s keys in %s", j.Name, j.Topic, display.Count(j.Keys), display.Size(j.Bytes))
	if j.NewestMillis != 0 {
		text += fmt.Sprintf(", newest row of %s", time.UnixMilli(j.NewestMillis).UTC().Format(time.RFC3339))
	}
	if j.Unusable > 0 {
		text += fmt.Sprintf(", %s rows without a key or a time", display.Count(j.Unusable))
	}
	row("joins", "%s", text)
	if j.Events() == 0 {
		return
	}
	percent := func(n int64) float64 { return 100 * float64(n) / float64(j.Events()) }
	row("", "of the events, %.1f %% found a row, %.1f %% were too early, and %.1f %% had an unknown key", percent(j.Found), percent(j.TooEarly), percent(j.Unknown))
	if j.SameTime > 0 {
		row("", "%.1f %% got a row with their own time; if events cause these rows, write > instead of >=", percent(j.SameTime))
	}
	switch seconds := (j.LatestMillis + 999) / 1000; {
	case j.Missed > 0 && seconds > 0:
		row("", "%s events arrived before a row that was for them, and did not see it. Such rows came up to %v late; subtract INTERVAL '%d' SECOND from the event's time to treat history alike",
			display.Count(j.Missed), time.Duration(seconds)*time.Second, seconds)
	case j.Missed > 0:
		row("", "%s events arrived before a change of their row, and did not see it", display.Count(j.Missed))
	}
}
