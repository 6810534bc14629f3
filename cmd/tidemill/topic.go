package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/cli/topicctl"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

func newTopicCommand(a *app) *cobra.Command {
	var (
		o          topicctl.Options
		partitions int
		head, tail int
		kept       string
		inKafka    kafkaFlags
	)
	cmd := &cobra.Command{
		Use:   "topic NAME",
		Short: "Show a topic or some of its rows, add partitions, or set its retention",
		Long: `Show a topic's partitions, offsets, columns and refused appends. --head N prints its first N rows
as stored, taken from the partitions in turn, and --tail N its newest rows. With --json each row is
one object.

A topic in Kafka is found if a job of the cluster reads it. Otherwise name its brokers with --kafka,
or a job file with --job. Its partitions and retention are changed with Kafka's own tools.

Use --partitions N to raise the number of partitions; it cannot be lowered. Running unbounded jobs
read the new partitions from their beginning. An input that produce has already begun stays on its
original partitions, even if it is interrupted and resumed. Later inputs are spread over all
partitions, so a --key value may map to a different partition than before. The rows of one key are
then ordered before the change and after it, but not across it.

Use --keep to set the retention. Rows that an active job has yet to train on are always kept.

  7d        delete rows older than this
  10GiB     delete the oldest rows beyond this size
  7d,10GiB  apply both limits
  room      delete the oldest rows when the stream needs space, even if no job has read them;
            otherwise unread rows are kept, and a full stream refuses new rows
  all       remove these settings`,
		Example: `  tidemill topic clicks
  tidemill topic clicks --head 3 --json
  tidemill topic clicks --tail 10
  tidemill topic shop.orders --kafka broker:9092 --registry http://registry:8081 --head 3
  tidemill topic clicks --partitions 8
  tidemill topic clicks --keep 7d,10GiB
  tidemill topic clicks --keep room`,
		Args: argCountValidator(1, 1, "NAME"),
		RunE: func(cmd *cobra.Command, given []string) error {
			if cmd.Flags().Changed("partitions") && partitions < 1 {
				return tidemill.Invalid("--partitions %d is too small", "give the new number of partitions", partitions)
			}
			if cmd.Flags().Changed("head") && (head < 1 || partitions > 0) {
				return tidemill.Invalid("--head %d cannot be used", "give at least 1, and do not combine it with --partitions", head)
			}
			if cmd.Flags().Changed("tail") && (tail < 1 || partitions > 0 || head > 0) {
				return tidemill.Invalid("--tail %d cannot be used", "give at least 1, and do not combine it with --head or --partitions", tail)
			}
			if cmd.Flags().Changed("keep") {
				k, err := parse.Keep(kept)
				if err != nil {
					return err
				}
				o.Change.Keep = &k
			}
			var err error
			if o.Kafka, err = inKafka.check(); err != nil {
				return err
			}
			o.Name, o.Change.Partitions, o.Stdin, o.Console = given[0], partitions, a.in, a.console()
			t, err := topicctl.Open(cmd.Context(), o)
			if err != nil {
				return err
			}
			defer t.Close()
			if head > 0 {
				return a.printRows(cmd.Context(), t.Info.Schema, t.Head, head)
			}
			if tail > 0 {
				return a.printRows(cmd.Context(), t.Info.Schema, t.Tail, tail)
			}
			return a.printResult(t.Describe(), func(w io.Writer) {
				showTopic(w, t.Info, t.Keep)
				for _, c := range t.Refused {
					fmt.Fprintf(w, "  %s\n", topicctl.DescribeRefusal(c))
				}
			})
		},
	}
	fl := cmd.Flags()
	addStreamClientFlags(cmd, &o.Target, &o.StreamURL)
	inKafka.add(cmd)
	fl.StringVar(&o.Registry, "registry", "", "with --kafka, URL of the schema registry (default: that of the node in --data-dir)")
	fl.StringVar(&o.Job, "job", "", "read the topic in Kafka as this job file, or this job of the cluster, does")
	fl.IntVar(&partitions, "partitions", 0, "raise the number of partitions to this")
	fl.IntVar(&head, "head", 0, "show this many of the first rows")
	fl.IntVar(&tail, "tail", 0, "show this many of the newest rows")
	fl.StringVar(&kept, "keep", "", "retention: an age (7d), a size (10GiB), both (7d,10GiB), room (delete old rows when space is needed), or all")
	setFlagHelpGroup(cmd, kafkaGroup, "registry", "job")
	return cmd
}

// printRows prints the n rows of a topic that read yields.
func (a *app) printRows(ctx context.Context, schema *arrow.Schema, read func(context.Context, int, func(arrow.RecordBatch, int) error) error, n int) error {
	if a.json {
		return read(ctx, n, func(rec arrow.RecordBatch, i int) error {
			_, err := a.out.Write(append(rows.AppendJSON(nil, rec, i), '\n'))
			return err
		})
	}
	var shown [][]string
	err := read(ctx, n, func(rec arrow.RecordBatch, i int) error {
		shown = append(shown, formatRow(rec, i))
		return nil
	})
	if err != nil {
		return err
	}
	var names []string
	for _, f := range schema.Fields() {
		names = append(names, f.Name)
	}
	display.PrintTable(a.out, names, shown)
	if len(shown) == 0 {
		fmt.Fprintln(a.out, "no rows")
	}
	return nil
}

// formatRow formats the values of row i as text.
func formatRow(rec arrow.RecordBatch, i int) []string {
	out := make([]string, 0, rec.NumCols())
	for _, col := range rec.Columns() {
		out = append(out, display.Value(col, i))
	}
	return out
}

func showTopic(w io.Writer, info source.Info, kept source.Keep) {
	fmt.Fprintf(w, "topic %s, partitions: %d", info.Name, info.Partitions)
	if len(info.Former) > 0 {
		fmt.Fprintf(w, " (before: %s)", strings.Trim(fmt.Sprint(info.Former), "[]"))
	}
	fmt.Fprintln(w)
	for i := range info.Next {
		fmt.Fprintf(w, "  partition %-4d offsets %d to %d\n", i, info.First[i], info.Next[i])
	}
	if kept.Age > 0 {
		fmt.Fprintf(w, "  keeps rows for %v\n", kept.Age)
	}
	if kept.Bytes > 0 {
		fmt.Fprintf(w, "  keeps the newest %s bytes\n", display.Count(kept.Bytes))
	}
	if kept.Room {
		fmt.Fprintln(w, "  its oldest rows are deleted when the stream needs space")
	}
	for _, c := range topicctl.Columns(info.Schema) {
		fmt.Fprintf(w, "  column %s: %s\n", display.EscapeCell(c.Name), columnTypeName(c.Type))
	}
}
