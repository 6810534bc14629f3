package main

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/ingest"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// formatHelp describes the flag --format of the commands that read files.
const formatHelp = "one of " + file.FormatNames + " (default: by the file's name; a log by its content)"

func newProduceCommand(a *app) *cobra.Command {
	var (
		o      ingest.Options
		cfg    = &o.Config
		kafka  kafkaFlags
		format string
		check  bool
	)
	cmd := &cobra.Command{
		Use:   "produce TOPIC FILE…",
		Short: "Append rows from files or standard input to a topic",
		Long: `Append the rows of files to a topic. If the topic does not exist, it is created with the files'
schema.

The formats are csv, tsv, jsonl (or a JSON array of objects), libsvm, vw, Arrow and Parquet,
selected by the file name or --format. Logs whose lines have a time are recognized by their
content. Files may be compressed with gzip, zstd or zip. The file name - means standard input. It
requires --id, and --format unless it is a log or JSON lines.

A folder is one table, also in a bucket (s3://BUCKET/PREFIX). Subfolders such as country=DE become
columns. --time COLUMN sorts the rows, and appends those that the topic lacks.

Separator, header, decimal marks, dates and types of a text file are detected from its
first rows. --check FILE prints the detected settings and the rows that would be refused. Ambiguous
input is refused, and the error names the flag that resolves it. An empty field is a missing value.
So are NA, NULL, \N and similar words in numeric and time columns; --missing names such words for
all columns.

The command is idempotent: a file's content is appended once per topic, unless --id gives it another
identity. An interrupted run continues where it stopped.

Files are validated before the first row is appended. A malformed row is reported with its position,
and nothing is appended; with --dead-letter such rows are written to a file instead. On standard
input, the rows before a malformed row are appended. A log's malformed line is skipped with a note.

With --kafka the rows go to a Kafka topic in Tidemill's message format, also exactly once. A job
reads that topic with stream: {topic: TOPIC, kafka: {brokers: [HOST:PORT]}}.

A schema file overrides inferred types, with one NAME: TYPE per line. The types are int64, int32,
float64, float32, bool, text, timestamp, and skip, which drops the column.`,
		Example: `  tidemill produce --check elec2.csv
  tidemill produce elec2 elec2.csv
  tidemill produce clicks day1.tsv day2.tsv --partitions 4 --key user
  tidemill produce history s3://lake/clicks --time ts
  tidemill produce clicks day1.tsv --kafka broker1:9092,broker2:9092
  zcat events.jsonl.gz | tidemill produce events - --id events-2026 --format jsonl`,
		Args: func(cmd *cobra.Command, given []string) error {
			if check {
				return argCountValidator(1, -1, "FILE")(cmd, given)
			}
			return argCountValidator(2, -1, "TOPIC", "FILE")(cmd, given)
		},
		RunE: func(cmd *cobra.Command, given []string) (err error) {
			cfg.Read.Format = file.Format(format)

			if check {
				return a.previewFileParsing(cmd.Context(), given, cfg.Read)
			}
			cfg.Topic = given[0]
			if given[1] == "-" {
				if len(given) > 2 {
					return tidemill.Invalid("standard input (-) and files cannot be combined", "give one or the other")
				}
				cfg.Stdin = a.in
			} else {
				cfg.Files = given[1:]
			}
			o.Target.StreamWait = connect.DialTimeout
			if cmd.Flags().Changed("timeout") {
				o.Target.StreamWait = cmp.Or(cfg.Timeout, math.MaxInt64)
			}
			if o.Kafka, err = kafka.check(); err != nil {
				return err
			}
			o.KafkaReplicas, o.Console = kafka.replicas, a.console()
			r, err := ingest.Produce(cmd.Context(), o)
			if err != nil {
				return err
			}
			return a.printProduceResult(r, cfg)
		},
	}
	fl := cmd.Flags()
	addStreamClientFlags(cmd, &o.Target, &o.StreamURL)
	fl.StringVar(&o.Target.Server, "server", "", "RPC address of a trainer or stream node, HOST:PORT; a certificate with rights sends its rows there")
	kafka.add(cmd)
	cmd.Flags().IntVar(&kafka.replicas, "kafka-replicas", 0, "replication factor if the Kafka topic has to be created (default: the brokers' setting)")
	fl.IntVar(&cfg.Partitions, "partitions", 0, "partitions if the topic has to be created (default 1; tidemill topic adds partitions to an existing one)")
	fl.StringVar(&cfg.KeyColumn, "key", "", "column to partition by (default: round robin)")
	fl.StringVar(&o.Time, "time", "", "append the rows in the order of this column (default: the order of the files, or the topic's last --time)")
	fl.Float64Var(&cfg.Rate, "rate", 0, "rows per second (default: as fast as the stream takes them)")
	fl.StringVar(&format, "format", "", formatHelp)
	addTextLayoutFlags(cmd, &cfg.Read)
	fl.StringVar(&cfg.ID, "id", "", "identity of the input, used to resume and to skip duplicates (default: a hash of the content)")
	fl.StringVar(&o.DeadLetter, "dead-letter", "", "append malformed rows to this file as JSON lines, and continue")
	fl.DurationVar(&cfg.Timeout, "timeout", time.Minute, "how long to wait for an unresponsive stream; 0 waits forever")
	fl.BoolVar(&check, "check", false, "only print how the files are parsed and which rows would be refused: produce --check FILE…")
	fl.BoolVar(&o.NoCheck, "no-check", false, "do not validate files first; the rows before a malformed row are then appended")
	fl.IntVar(&cfg.BatchRows, "batch", 0, "maximum rows per append (default 4096)")
	_ = cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(strings.Split(file.FormatNames, ", "), cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("key", cobra.NoFileCompletions)
	_ = cmd.RegisterFlagCompletionFunc("time", cobra.NoFileCompletions)
	setFlagHelpGroup(cmd, inputGroup, "format")
	setFlagHelpGroup(cmd, serverGroup, "server")
	setFlagHelpGroup(cmd, kafkaGroup, "kafka-replicas")
	return cmd
}

// printProduceResult prints the result of produce, and notes on the rows that the topic already had.
func (a *app) printProduceResult(res *ingest.Result, cfg *produce.Config) error {
	if res.Skipped > 0 && !a.json {
		a.notef("%s rows were skipped: they are in %s already, from an earlier run on the same input; --id NAME adds them again", display.Count(res.Skipped), cfg.Topic)
	}
	if flags := ingest.GivenValueParsingFlagNames(&cfg.Read); res.Skipped > 0 && len(flags) > 0 {
		a.notef("warning: %s had no effect on the %s rows that the topic holds already. To read them differently, produce into a new topic",
			strings.Join(flags, ", "), display.Count(res.Skipped))
	}
	return a.printResult(res, func(w io.Writer) {
		fmt.Fprintf(w, "topic %s, partitions: %d\n", res.Topic, res.Partitions)
		for _, c := range res.Schema {
			fmt.Fprintf(w, "  %s: %s\n", display.EscapeCell(c.Name), columnTypeName(c.Type))
		}
		fmt.Fprintf(w, "%s rows produced, %s were there already, %s malformed, in %.1f s\n", display.Count(res.Rows), display.Count(res.Skipped), display.Count(res.Bad), res.Seconds)
	})
}
