package ingest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/topicctl"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/refusals"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Result describes the appended rows and their topic.
type Result struct {
	produce.Result
	Schema     []topicctl.Column `json:"schema"`
	Partitions int               `json:"partitions"`
	Seconds    float64           `json:"seconds"`
}

// Options describes rows to append, and the stream to append them to.
type Options struct {
	// Config.Files may also name folders, patterns and buckets.
	Config produce.Config
	// Time names the column in whose order the rows are appended. If it is "", a topic that was loaded by a column keeps that column.
	Time string
	// DeadLetter names a file to which malformed rows are appended. If it is empty, a malformed row is an error.
	DeadLetter string
	// NoCheck skips the validation of files before the first append.
	NoCheck bool

	Target    connect.Target
	StreamURL string // if set, replaces the stream URL that Target finds
	// Kafka, if set, names the brokers to write to instead. KafkaReplicas is the replication factor of a new topic, or 0 for the brokers' default.
	Kafka         *tidemill.KafkaSpec
	KafkaReplicas int

	Console display.Console
}

// Produce appends the rows of files or of standard input to a topic.
func Produce(ctx context.Context, o Options) (_ *Result, err error) {
	if len(o.Config.Files) > 0 {
		table, err := input.FindTable(ctx, o.Config.Files...)
		if err != nil {
			return nil, err
		}
		defer table.Close()
		o.Console.NoteAll(table.Notes)
		o.Config.Table, o.Config.Files = table.Table, nil
	}
	if o.Time != "" && !o.canReadTwice() {
		return nil, tidemill.Invalid("--time cannot sort the rows of a pipe", "write them to a file first")
	}
	if o.DeadLetter != "" {
		f, err := os.OpenFile(o.DeadLetter, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return nil, input.WrapFileError(o.DeadLetter, err)
		}
		w := bufio.NewWriter(f)
		o.Config.DeadLetter = w
		defer func() { err = errors.Join(err, w.Flush(), f.Close()) }()
	}
	switch hasRights := len(o.Target.CertificateRights()) > 0; {
	case o.Target.Server != "" && hasRights:
		o.StreamURL = ""
	case o.Target.Server != "" && o.StreamURL == "":
		return nil, tidemill.Invalid("--server is for certificates with rights, and replaces --stream-url", "with other certificates, or none, give --stream-url or --data-dir")
	}
	stream, closeStream, err := openStream(ctx, &o)
	if err != nil {
		return nil, err
	}
	defer closeStream()
	res, err := appendRows(ctx, stream, &o)
	countRefusal(ctx, stream, o.Config.Topic, err)
	return res, err
}

// countRefusal adds a run that ended with err to the stream's counts of refused appends. A stream that does not answer
// is not asked again.
func countRefusal(ctx context.Context, stream source.Stream, topic string, err error) {
	store, keepsCounts := stream.(refusals.Store)
	c, refused := refusals.OfError(topic, err, 0, time.Now())
	if !keepsCounts || !refused || c.Cause == refusals.Unavailable || source.CheckName("topic", topic) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, refusals.WriteTimeout)
	defer cancel()
	_ = store.AddRefusals(ctx, []refusals.Count{c}) // the command reports err in any case
}

func (o *Options) canReadTwice() bool {
	return o.Config.Table != nil && !slices.ContainsFunc(o.Config.Table.Parts, isPipe)
}

// prepareTable checks the files unless the user has declined that, and returns the column to sort them by, or "".
func prepareTable(ctx context.Context, stream source.Stream, o *Options, cfg *produce.Config) (timeColumn string, err error) {
	info, timeColumn, err := existingTopic(ctx, stream, cfg)
	if err != nil {
		return "", err
	}
	if o.Time != "" || cfg.ID != "" || !o.canReadTwice() {
		timeColumn = o.Time
	}
	if o.NoCheck && timeColumn == "" {
		return "", nil
	}
	cfg.Table.Begin(info.Schema)
	cfg.Table.Fits = cfg.Table.Fits || timeColumn != ""
	return timeColumn, checkFiles(ctx, o.Console, cfg)
}

// appendRows appends the rows of o to the stream.
func appendRows(ctx context.Context, stream source.Stream, o *Options) (_ *Result, err error) {
	con, cfg := o.Console, o.Config
	cfg.Read.Growing, cfg.Read.Mem = true, rows.Cleared
	var timeColumn string
	if cfg.Table != nil {
		if !o.NoCheck {
			cfg.Read.Spool = new(file.ParsedRowSpool)
			if o.Kafka == nil && o.Time == "" && cfg.Partitions <= 1 {
				cfg.Read.Spool.Near = connect.DataDir(o.Target.DataDir)
			}
			defer cfg.Read.Spool.Close()
		}
		if timeColumn, err = prepareTable(ctx, stream, o, &cfg); err != nil {
			return nil, err
		}
	}
	b := con.NewBar()
	began := time.Now()
	cfg.Progress = func(p produce.Progress) {
		part := -1.0
		if p.Size > 0 && p.Read > 0 {
			part = float64(p.Read) / float64(p.Size)
		}
		b.Show(part, fmt.Sprintf("%s rows, %s/s", display.Count(p.Rows+p.Skipped), display.Count(int64(float64(p.Rows)/time.Since(began).Seconds()))))
	}
	said := map[string]bool{} // the parts of a folder have the same warnings
	cfg.Warn = func(file, what string) {
		if !said[what] {
			con.Notef("%s: %s", file, what)
		}
		said[what] = true
	}
	cfg.Waiting = func() {
		if cfg.Timeout > 0 {
			con.Notef("the stream does not answer; waiting for %v at most", cfg.Timeout)
		} else {
			con.Notef("the stream does not answer; waiting")
		}
	}
	res, err := runOrAbandonAfterCancel(ctx, func() (produce.Result, error) {
		if timeColumn == "" {
			return produce.Run(ctx, stream, cfg)
		}
		sorted := &sortedTable{cfg: &cfg, column: timeColumn}
		defer sorted.close()
		return produce.RunByTime(ctx, stream, cfg, timeColumn, sorted)
	})
	b.Done()
	if err != nil {
		if res.Rows > 0 {
			con.Notef("%s rows are in %s; the same command continues from there", display.Count(res.Rows+res.Skipped), cfg.Topic)
		}
		return nil, err
	}
	out := Result{Result: res, Seconds: time.Since(began).Seconds(), Partitions: len(res.Next)}
	if t, err := stream.Open(ctx, cfg.Topic); err == nil {
		if info, err := t.Info(ctx); err == nil {
			out.Schema = topicctl.Columns(info.Schema)
		}
		t.Close()
	}
	return &out, nil
}

// openStream opens the stream that produce writes to.
func openStream(ctx context.Context, o *Options) (stream source.Stream, closeStream func(), err error) {
	p, url, settings := &o.Target, o.StreamURL, o.Kafka
	if settings != nil {
		if url != "" {
			return nil, nil, tidemill.Invalid("--kafka and --stream-url cannot be combined", "give one or the other")
		}
		k, err := kafka.New(kafka.Config{Spec: settings, Replicas: o.KafkaReplicas})
		if err != nil {
			return nil, nil, err
		}
		return k, func() { _ = k.Close() }, nil
	}
	return p.OpenStreamForWriting(ctx, url)
}

// runOrAbandonAfterCancel returns the result of run, or ctx's error two seconds after ctx ends. A read from an idle pipe cannot be
// interrupted, so run may be left running; the process is then about to exit.
func runOrAbandonAfterCancel(ctx context.Context, run func() (produce.Result, error)) (produce.Result, error) {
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

// GivenValueParsingFlagNames returns the names of the flags set in o that change how values are parsed. They do not affect the
// detection of an input that was already appended, so they have no effect on the rows that are skipped as repeats.
func GivenValueParsingFlagNames(o *file.Options) (flags []string) {
	for name, set := range map[string]bool{
		"--dates": o.Dates != "", "--decimal": o.Decimal != 0, "--encoding": o.Encoding != "", "--missing": len(o.Missing) > 0, "--schema": len(o.Columns) > 0,
	} {
		if set {
			flags = append(flags, name)
		}
	}
	slices.Sort(flags)
	return flags
}
