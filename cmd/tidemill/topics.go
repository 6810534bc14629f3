package main

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/topicctl"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

func newTopicsCommand(a *app) *cobra.Command {
	var (
		p   connect.Target
		url string
	)
	cmd := &cobra.Command{
		Use:   "topics",
		Short: "List all topics with their sizes and the reasons their rows are retained",
		Long: `List all topics, starting with the one that holds the most space that cannot be freed.

When the stream needs space, it deletes old rows that jobs have already trained on. The column RETAINED
shows how much of a topic cannot be deleted, and why: a job still needs the rows for training or for
the gate, or no job has read them. To let unread rows be deleted too, run: tidemill topic
NAME --keep room`,
		Example: `  tidemill topics
  tidemill topics --json | jq 'select(.stay > 1e9) | .topic'`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := topicctl.List(cmd.Context(), &p, url)
			if err != nil {
				return err
			}
			if a.json {
				return printJSONLines(a, all)
			}
			listTopics(a.textWriter(), all, time.Now())
			return nil
		},
	}
	addStreamClientFlags(cmd, &p, &url)
	return cmd
}

func listTopics(w io.Writer, all []diskspace.TopicUsage, now time.Time) {
	if len(all) == 0 {
		fmt.Fprintln(w, "no topics yet; create one with: tidemill produce NAME FILE")
		return
	}
	var rows [][]string
	for _, t := range all {
		since := "–"
		if !t.Oldest.IsZero() {
			since = now.Sub(t.Oldest).Round(time.Second).String()
		}
		rows = append(rows, []string{
			t.Topic, fmt.Sprint(t.Partitions), display.Count(t.Rows), display.Size(t.Bytes), since, display.Size(t.Stay), t.Why(),
		})
	}
	display.Table(w, "TOPIC PARTITIONS ROWS SIZE OLDEST RETAINED REASON", rows)
}
