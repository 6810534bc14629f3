package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/patherr"
	"github.com/tidemill/tidemill/internal/produce"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/file/parquet"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// column is one column of a topic, for people and JSON.
type column struct {
	Name string `json:"name"`
	Type string `json:"type"`
}

// produced is what produce prints.
type produced struct {
	produce.Result
	Schema     []column `json:"schema"`
	Partitions int      `json:"partitions"`
	Seconds    float64  `json:"seconds"`
}

func newProduce(a *app) *cobra.Command {
	var (
		p                               peer
		cfg                             produce.Config
		kafka                           kafkaFlags
		url, schema, format, deadLetter string
		noCheck, check                  bool
	)
	cmd := &cobra.Command{
		Use:   "produce TOPIC FILE…",
		Short: "Append rows from files or standard input to a topic",
		Long: `Append the rows of files to a topic. If the topic does not exist, it is created with the files'
schema.

The formats are csv, tsv, jsonl (or a JSON array of objects), libsvm, vw, Arrow and Parquet,
selected by the file name or --format. Files may be compressed with gzip, zstd or zip. A folder
stands for the tables in it. The file name - means standard input and requires --id and --format.

Encoding, separator, header, decimal marks, dates and types of a text file are detected from its
first rows. --check FILE prints the detected settings and the rows that would be refused. Ambiguous
input is refused, and the error names the flag that resolves it. An empty field is a missing value.
So are NA, NULL, \N and similar words in numeric and time columns; --missing names such words for
all columns.

The command is idempotent: a file's content is appended once per topic, unless --id gives it another
identity. An interrupted run continues where it stopped.

Files are validated before the first row is appended. A malformed row is reported with its position,
and nothing is appended; with --dead-letter such rows are written to a file instead. On standard
input, the rows before a malformed row are appended.

With --kafka the rows go to a Kafka topic in Tidemill's message format, also exactly once. A job
reads that topic with stream: {topic: TOPIC, kafka: {brokers: [HOST:PORT]}}.

A schema file overrides inferred types, with one NAME: TYPE per line. The types are int64, int32,
float64, float32, bool, text, timestamp, and skip, which drops the column.`,
		Example: `  tidemill produce --check elec2.csv
  tidemill produce elec2 elec2.csv
  tidemill produce clicks day1.tsv day2.tsv --partitions 4 --key user
  tidemill produce clicks day1.tsv --kafka broker1:9092,broker2:9092
  zcat events.jsonl.gz | tidemill produce events - --id events-2026 --format jsonl`,
		Args: func(cmd *cobra.Command, given []string) error {
			if check {
				return args(1, -1, "FILE")(cmd, given)
			}
			return args(2, -1, "TOPIC", "FILE")(cmd, given)
		},
		RunE: func(cmd *cobra.Command, given []string) (err error) {
			cfg.Read.Format = file.Format(format)
			cfg.Read.Parquet = parquet.Open
			if check {
				if schema != "" {
					if cfg.Read.Columns, err = readSchema(schema); err != nil {
						return err
					}
				}
				return a.checkOnly(cmd.Context(), given, cfg.Read)
			}
			cfg.Topic = given[0]
			if given[1] == "-" {
				if len(given) > 2 {
					return tidemill.Invalid("- and files at once", "give one or the other")
				}
				cfg.Stdin = a.in
			} else if cfg.Files, err = inputFiles(given[1:]); err != nil {
				return err
			}
			if schema != "" {
				if cfg.Read.Columns, err = readSchema(schema); err != nil {
					return err
				}
			}
			if err := checkInputs(cfg.Files); err != nil {
				return err
			}
			if deadLetter != "" {
				f, err := os.OpenFile(deadLetter, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
				if err != nil {
					return inputFile(deadLetter, err)
				}
				w := bufio.NewWriter(f)
				cfg.DeadLetter = w
				defer func() { err = errors.Join(err, w.Flush(), f.Close()) }()
			}
			if p.server != "" && (url != "" || len(p.onlyRights()) == 0) {
				return tidemill.Invalid("--server is for certificates with rights, and replaces --stream-url", "with other certificates, or none, give --stream-url or --data-dir")
			}
			p.waits = dialTimeout
			if cmd.Flags().Changed("timeout") {
				p.waits = cmp.Or(cfg.Timeout, math.MaxInt64)
			}
			stream, closeStream, err := openProduce(cmd.Context(), &p, url, &kafka)
			if err != nil {
				return err
			}
			defer closeStream()
			return a.produce(cmd.Context(), stream, cfg, !noCheck)
		},
	}
	fl := cmd.Flags()
	p.streamFlags(cmd, &url)
	dataDirFlag(cmd, &p.dataDir, "data directory of a local node, from which its stream's address is read")
	securityFlags(cmd, &p.security)
	fl.StringVar(&p.server, "server", "", "RPC address of a trainer or stream node, HOST:PORT; a certificate with rights sends its rows there")
	kafka.add(cmd)
	cmd.Flags().IntVar(&kafka.replicas, "kafka-replicas", 0, "replication factor if the Kafka topic has to be created (default: the brokers' setting)")
	fl.IntVar(&cfg.Partitions, "partitions", 0, "partitions if the topic has to be created (default 1; tidemill topic adds partitions to an existing one)")
	fl.StringVar(&cfg.KeyColumn, "key", "", "column to partition by (default: round robin)")
	fl.Float64Var(&cfg.Rate, "rate", 0, "rows per second (default: as fast as the stream takes them)")
	fl.StringVar(&schema, "schema", "", "file of column types, one NAME: TYPE per line")
	fl.StringVar(&format, "format", "", "csv, tsv, jsonl, libsvm, vw, arrow or parquet (default: by the file's name)")
	readFlags(cmd, &cfg.Read)
	fl.BoolVar(&cfg.Read.FillShort, "fill-short", false, "accept csv and tsv rows with too few fields; the missing last fields are empty")
	fl.StringVar(&cfg.ID, "id", "", "identity of the input, used to resume and to skip duplicates (default: a hash of the content)")
	fl.StringVar(&deadLetter, "dead-letter", "", "append malformed rows to this file as JSON lines, and continue")
	fl.DurationVar(&cfg.Timeout, "timeout", time.Minute, "how long to wait for an unresponsive stream; 0 waits forever")
	fl.BoolVar(&check, "check", false, "only print how the files are parsed and which rows would be refused: produce --check FILE…")
	fl.BoolVar(&noCheck, "no-check", false, "do not validate files first; the rows before a malformed row are then appended")
	fl.IntVar(&cfg.BatchRows, "batch", 0, "maximum rows per append (default 4096)")
	_ = cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions([]string{"csv", "tsv", "jsonl", "libsvm", "vw", "arrow", "parquet"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("key", cobra.NoFileCompletions)
	return cmd
}

// produce runs cfg against the stream, after a check of its files, and prints what came of it.
func (a *app) produce(ctx context.Context, stream source.Stream, cfg produce.Config, check bool) error {
	if check && cfg.Stdin == nil {
		if err := a.checkFiles(ctx, stream, cfg); err != nil {
			return err
		}
	}
	b := newBar(a.err)
	began := time.Now()
	cfg.Progress = func(p produce.Progress) {
		part := -1.0
		if p.Size > 0 && p.Read > 0 {
			part = float64(p.Read) / float64(p.Size)
		}
		b.show(part, fmt.Sprintf("%s rows, %s/s", count(p.Rows+p.Skipped), count(int64(float64(p.Rows)/time.Since(began).Seconds()))))
	}
	cfg.Warn = func(file, what string) { a.say("%s: %s", file, what) }
	cfg.Waiting = func() {
		if cfg.Timeout > 0 {
			a.say("the stream does not answer; waiting for %v at most", cfg.Timeout)
		} else {
			a.say("the stream does not answer; waiting")
		}
	}
	res, err := untilStopped(ctx, func() (produce.Result, error) { return produce.Run(ctx, stream, cfg) })
	b.done()
	if err != nil {
		if res.Rows > 0 {
			a.say("%s rows are in %s; the same command goes on from there", count(res.Rows+res.Skipped), cfg.Topic)
		}
		return err
	}
	if res.Skipped > 0 && !a.json {
		a.say("%s rows were left out: they are in %s already, as the first rows of the same input; --id NAME adds them again", count(res.Skipped), cfg.Topic)
	}
	if flags := valueFlags(&cfg.Read); res.Skipped > 0 && len(flags) > 0 {
		a.say("warning: %s had no effect on the %s rows that the topic holds already. To read them differently, produce into a new topic",
			strings.Join(flags, ", "), count(res.Skipped))
	}
	out := produced{Result: res, Seconds: time.Since(began).Seconds(), Partitions: len(res.Next)}
	if t, err := stream.Open(ctx, cfg.Topic); err == nil {
		if info, err := t.Info(ctx); err == nil {
			out.Schema = columns(info.Schema)
		}
		t.Close()
	}
	return a.result(out, func(w io.Writer) {
		fmt.Fprintf(w, "topic %s, partitions: %d\n", out.Topic, out.Partitions)
		for _, c := range out.Schema {
			fmt.Fprintf(w, "  %s: %s\n", cell(c.Name), cell(c.Type))
		}
		fmt.Fprintf(w, "%s rows produced, %s were there already, %s malformed, in %.1f s\n", count(res.Rows), count(res.Skipped), count(res.Bad), out.Seconds)
	})
}

// untilStopped returns what run does, or ctx's error two seconds after ctx has ended: who reads from a pipe that nobody
// writes to does not notice. Then run is left behind, and the process is about to end.
func untilStopped(ctx context.Context, run func() (produce.Result, error)) (produce.Result, error) {
	type outcome struct {
		res produce.Result
		err error
	}
	done := make(chan outcome, 1)
	go func() {
		res, err := run()
		done <- outcome{res, err}
	}()
	select {
	case o := <-done:
		return o.res, o.err
	case <-ctx.Done():
	}
	const grace = 2 * time.Second
	select {
	case o := <-done:
		return o.res, o.err
	case <-time.After(grace):
		return produce.Result{}, ctx.Err()
	}
}

// columns lists a schema.
func columns(s *arrow.Schema) []column {
	out := []column{}
	for _, f := range s.Fields() {
		out = append(out, column{f.Name, rows.TypeName(f.Type)})
	}
	return out
}

// checkInputs finds files that cannot be read before anything is produced.
func checkInputs(files []string) error {
	for _, name := range files {
		if name == "-" {
			return tidemill.Invalid("- and files at once", "give one or the other")
		}
		st, err := os.Stat(name)
		if err != nil {
			return inputFile(name, err)
		}
		if st.IsDir() {
			return &tidemill.InputError{Place: tidemill.Place{File: name}, What: "this is a directory", Remedy: "name files"}
		}
		if st.Mode().IsRegular() && st.Size() == 0 {
			return &tidemill.InputError{Place: tidemill.Place{File: name}, What: "the file is empty", Remedy: "give one with rows"}
		}
	}
	return nil
}

// inputFile says why a file that was named on the command line cannot be used.
func inputFile(name string, err error) error {
	return &tidemill.InputError{Place: tidemill.Place{File: name}, What: patherr.Cause(err).Error(), Remedy: "check the name"}
}
