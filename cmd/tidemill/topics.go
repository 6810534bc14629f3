package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/diskspace"
)

func newTopics(a *app) *cobra.Command {
	var (
		p   peer
		url string
	)
	cmd := &cobra.Command{
		Use:   "topics",
		Short: "List all topics with their sizes and the reasons their rows are retained",
		Long: `List all topics, starting with the one that holds the most space that cannot be freed.

When the stream needs space, it deletes old rows that jobs have already trained on. The column STAYS
shows how much of a topic cannot be deleted, and why: a job still needs the rows for training or for
the gate, or no job has read them. To let unread rows be deleted too, run: tidemill topic
NAME --keep room`,
		Example: `  tidemill topics
  tidemill topics --json | jq 'select(.stay > 1e9) | .topic'`,
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			stream, hangUp, err := p.openStream(cmd.Context(), url)
			if err != nil {
				return err
			}
			defer hangUp()
			parts, err := stream.(interface {
				Use(ctx context.Context, least int64) ([]diskspace.Part, error)
			}).Use(cmd.Context(), 0)
			if err != nil {
				return err
			}
			all := diskspace.Topics(parts)
			if a.json {
				for _, t := range all {
					if err := a.line(t); err != nil {
						return err
					}
				}
				return nil
			}
			listTopics(a.text(), all, time.Now())
			return nil
		},
	}
	p.streamFlags(cmd, &url)
	dataDirFlag(cmd, &p.dataDir, "data directory of a local node, from which its stream's address is read")
	securityFlags(cmd, &p.security)
	return cmd
}

func listTopics(w io.Writer, all []diskspace.Topic, now time.Time) {
	if len(all) == 0 {
		fmt.Fprintln(w, "no topics yet; make one with: tidemill produce NAME FILE")
		return
	}
	var rows [][]string
	for _, t := range all {
		since := "–"
		if !t.Oldest.IsZero() {
			since = now.Sub(t.Oldest).Round(time.Second).String()
		}
		rows = append(rows, []string{
			t.Topic, fmt.Sprint(t.Partitions), count(t.Rows), size(t.Bytes), since, size(t.Stay), t.Why(),
		})
	}
	table(w, "TOPIC PARTITIONS ROWS SIZE OLDEST STAYS SINCE", rows)
}
