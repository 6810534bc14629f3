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
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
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
		Short: "Put rows of files, or of the standard input, into the stream",
		Long: `Put the rows of files into a topic, which is made with their schema when there is none.

Formats are csv, tsv, jsonl (or a list of JSON objects), libsvm, vw, Arrow and Parquet, by the
file's name or --format, packed by gzip, zstd or zip or not; a folder stands for the tables in it. - is the standard input; it needs --id and --format. How a text is written is
told from its first rows: encoding, separator, header, decimal marks, dates, types. --check FILE says what
was decided and what would be refused. What can be read in two ways is refused with the flag that
chooses. An empty field is a missing value, as are NA, NULL, \\N and the like among numbers and times;
--missing names words for all columns.

Interrupted or repeated, it goes on where it was: a file's content is produced once per
topic, unless --id says otherwise. Files are read once before the first row is produced, so that
a malformed row, which is reported with its place, changes nothing; --dead-letter puts such rows
aside instead. On the standard input, rows before a malformed one are produced.

With --kafka the topic is one of a Kafka cluster, in Tidemill's own messages: a job reads it with
stream: {topic: TOPIC, kafka: {brokers: [HOST:PORT]}}. Each row is there once, as in the node's stream.

A schema file has a line NAME: TYPE for a column whose type is not to be inferred, with types int64, int32,
float64, float32, bool, text, timestamp, and skip for one that is left out.`,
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
	dataDirFlag(cmd, &p.dataDir, "data directory of a node on this machine, to find its stream in")
	securityFlags(cmd, &p.security)
	kafka.add(cmd)
	fl.IntVar(&cfg.Partitions, "partitions", 0, "partitions of a topic that has to be made (default 1; see the command topic for more of an existing one)")
	fl.StringVar(&cfg.KeyColumn, "key", "", "column whose equal values go to one partition (default: rows in turn)")
	fl.Float64Var(&cfg.Rate, "rate", 0, "rows per second (default: as fast as the stream takes them)")
	fl.StringVar(&schema, "schema", "", "file that says columns' types, a line NAME: TYPE each")
	fl.StringVar(&format, "format", "", "csv, tsv, jsonl, libsvm, vw, arrow or parquet (default: by the file's name)")
	readFlags(cmd, &cfg.Read)
	fl.BoolVar(&cfg.Read.FillShort, "fill-short", false, "rows of csv and tsv may be short: the fields that they lack at the end are empty")
	fl.StringVar(&cfg.ID, "id", "", "name of the input, to go on by (default: a hash of the content)")
	fl.StringVar(&deadLetter, "dead-letter", "", "file that malformed rows are added to, as JSON lines; reading goes on")
	fl.DurationVar(&cfg.Timeout, "timeout", time.Minute, "how long to wait for a stream that does not answer; 0: for ever")
	fl.BoolVar(&check, "check", false, "say how the files are read and what would be refused, and produce nothing: produce --check FILE…")
	fl.BoolVar(&noCheck, "no-check", false, "do not read files before producing them; rows before a malformed one are then produced")
	fl.IntVar(&cfg.BatchRows, "batch", 0, "most rows of one append (default 4096)")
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
			fmt.Fprintf(w, "  %s: %s\n", c.Name, c.Type)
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
	var path *os.PathError
	if errors.As(err, &path) {
		err = path.Err
	}
	return &tidemill.InputError{Place: tidemill.Place{File: name}, What: err.Error(), Remedy: "check the name"}
}
