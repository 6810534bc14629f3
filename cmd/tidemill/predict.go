package main

import (
	"bytes"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/metadata"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/exported"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/oipclient"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/file/parquet"
)

// predicted is the answer to one row.
type predicted struct {
	Row     int64 `json:"row"` // from 0
	Version int64 `json:"version"`
	// Cut is what was learned, as offsets by partition, where that is more than the version of that number knows.
	Cut string `json:"cut,omitempty"`
	// Prediction is a probability or value, or one per class.
	Prediction any `json:"prediction"`
}

func newPredict(a *app) *cobra.Command {
	var (
		p peer
		r rowFlags
	)
	cmd := &cobra.Command{
		Use:   "predict MODEL[@V]",
		Short: "Request predictions for rows from flags, a file or standard input",
		Long: `Send rows to a serving node and print each prediction with the version that made it.

Rows have the same columns as the topic; columns that the model does not use are ignored. They are
read from --row, --file or standard input (csv with a header, unless --format says otherwise).

V is a version number, previous, or a version label; the default is the serving version. If the node
requires a token, set $TIDEMILL_TOKEN.

MODEL may also be a file that tidemill export wrote. No node is needed then. If that model has
windows, give the aggregates as columns, or use --replay.

One stored version answers all rows of a file, without live updates, and V may be any version whose
files are retained. Rows from --row or standard input go to the model as it serves at that moment.

Each row is an independent request. Its windowed aggregates cover the topic as it is now, and not the
other rows of the input. With --replay they are computed along the input instead, starting from the
topic's rows before it, as tidemill evaluate does.`,
		Example: `  tidemill predict elec2 --row nswprice=0.06,nswdemand=0.44,period=0.02,vicprice=0.003,vicdemand=0.42,transfer=0.41
  tidemill predict clicks --file new.csv --json
  tidemill predict clicks --file new.csv --output scored.parquet
  tidemill predict fraud --file yesterday.csv --replay
  tail -n 5 events.jsonl | tidemill predict clicks@7 --format jsonl`,
		Args: args(1, 1, "MODEL[@V]"),
		RunE: func(cmd *cobra.Command, given []string) error { return a.about(cmd.Context(), &p, &r, given[0], false) },
	}
	p.flags(cmd)
	p.streamFlags(cmd, &r.streamURL)
	cmd.Flags().BoolVar(&r.replay, "replay", false, "compute windowed aggregates along the rows, so that each row counts the earlier ones")
	r.flags(cmd)
	readFlags(cmd, &r.read)
	cmd.Flags().StringVar(&r.output, "output", "", "write the rows with their predictions to this table instead: .csv, .parquet or .arrow")
	_ = cmd.MarkFlagFilename("output", "csv", "parquet", "arrow")
	cmd.ValidArgsFunction = p.completeModel
	return cmd
}

// rowFlags are those of commands that ask serving about rows.
type rowFlags struct {
	serving, path, format string
	typed                 []string
	output                string // a table for the rows with their predictions; "": none
	read                  file.Options
	replay                bool
	streamURL             string
}

func (r *rowFlags) flags(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.StringVar(&r.serving, "serving", "", "gRPC address of a serving node, HOST:PORT (default: that of the node in --data-dir, else "+node.DefaultGRPC+")")
	fl.StringArrayVar(&r.typed, "row", nil, "a row, COLUMN=VALUE,… or a JSON object (repeatable; quote values with commas as in csv)")
	fl.StringVar(&r.path, "file", "", "file with rows; - is the standard input")
	fl.StringVar(&r.format, "format", "", "csv, tsv, jsonl, libsvm, vw, arrow or parquet (default: by the file's name)")
}

// newQuestion connects to a serving node, and returns the context for requests to it. The caller closes the question.
func (p *peer) newQuestion(ctx context.Context, r *rowFlags, of string) (context.Context, question, error) {
	if exported.IsFile(of) {
		q, err := fileQuestion(ctx, r, of)
		return ctx, q, err
	}
	model, version, err := parseAnswering(of)
	if err != nil {
		return ctx, question{}, err
	}
	addr := r.serving
	if addr == "" {
		if addr, err = p.serving(); err != nil {
			return ctx, question{}, err
		}
	}
	conn, err := p.dial(addr)
	if err != nil {
		return ctx, question{}, err
	}
	q := question{client: oipclient.New(conn), hangUp: func() { _ = conn.Close() }, model: model, version: version, addr: addr, opts: r.read, peer: p, streamURL: r.streamURL}
	q.opts.Format, q.opts.Parquet = file.Format(r.format), parquet.Open
	if r.serving == "" {
		q.why = func(ctx context.Context) error { return p.unserved(ctx, model) }
	}
	if token := os.Getenv("TIDEMILL_TOKEN"); token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
	}
	return ctx, q, nil
}

// fileQuestion is newQuestion for an exported model, which this process serves to itself.
func fileQuestion(ctx context.Context, r *rowFlags, path string) (question, error) {
	f, err := exported.Open(ctx, path)
	if err != nil {
		return question{}, err
	}
	defer f.Close()
	conn, hangUp, err := node.DialFile(ctx, f)
	if err != nil {
		return question{}, fmt.Errorf("%s: %w", path, err)
	}
	q := question{client: oipclient.New(conn), hangUp: hangUp, file: f, model: f.Version.Model, opts: r.read}
	q.opts.Format, q.opts.Parquet = file.Format(r.format), parquet.Open
	return q, nil
}

// input opens the rows that r names, and sets their format in q. The caller calls done.
func (a *app) input(r *rowFlags, q *question) (name string, in io.Reader, done func(), err error) {
	switch {
	case len(r.typed) > 0:
		in, q.opts.Format, err = typedRows(r.typed)
		q.opts.NoHeader, q.opts.Header = false, q.opts.Format == file.CSV
		return "--row", in, func() {}, err
	case r.path != "" && r.path != "-":
		if err := checkInputs([]string{r.path}); err != nil {
			return "", nil, nil, err
		}
		f, err := os.Open(r.path)
		if err != nil {
			return "", nil, nil, inputFile(r.path, err)
		}
		return r.path, f, func() { _ = f.Close() }, nil
	case r.format == "":
		q.opts.Format = file.CSV
	}
	return "standard input", a.in, func() {}, nil
}

// about prints or writes the predictions of a version for the rows that r names. With shows it prints their explanations.
func (a *app) about(ctx context.Context, p *peer, r *rowFlags, of string, shows bool) error {
	if len(r.typed) > 0 && r.path != "" {
		return tidemill.Invalid("--row and --file at once", "give one or the other")
	}
	ctx, q, err := p.newQuestion(ctx, r, of)
	if err != nil {
		return err
	}
	defer q.hangUp()
	name, in, done, err := a.input(r, &q)
	if err != nil {
		return err
	}
	defer done()
	q.shows, q.replays, q.pins = shows, r.replay, r.replay || r.path != "" && r.path != "-"
	if r.output == "" {
		return a.predict(ctx, q, name, in)
	}
	if q.to, err = newScored(r.output); err != nil {
		return err
	}
	if err := q.to.close(a.predict(ctx, q, name, in)); err != nil {
		return err
	}
	return a.tellScored(q.to)
}

// serving returns the gRPC address of the node in the data directory.
func (p *peer) serving() (string, error) {
	info, err := p.info()
	if err != nil {
		return "", err
	}
	if info.ID != "" && info.GRPC == "" {
		return "", tidemill.Invalid("the node in the data directory does not serve", "name one that does with --serving")
	}
	if info.GRPC == "" {
		return node.DefaultGRPC, nil
	}
	return info.GRPC, nil
}

// typedRows turns --row flags into csv, or into lines of JSON where they are objects.
func typedRows(typed []string) (io.Reader, file.Format, error) {
	if objects := slices.IndexFunc(typed, isObject); objects >= 0 {
		if other := slices.IndexFunc(typed, func(t string) bool { return !isObject(t) }); other >= 0 {
			return nil, "", tidemill.Invalid("--row %d is a JSON object, and --row %d is not", "write all rows in the same way", objects+1, other+1)
		}
		var lines strings.Builder
		for i, t := range typed {
			var line bytes.Buffer
			if err := json.Compact(&line, []byte(t)); err != nil {
				return nil, "", tidemill.Invalid("--row %d is malformed: %v", `write {"COLUMN": VALUE, …}`, i+1, err)
			}
			lines.Write(append(line.Bytes(), '\n'))
		}
		return strings.NewReader(lines.String()), file.JSONL, nil
	}
	var header []string
	var rows []map[string]string
	for i, t := range typed {
		fields, err := csv.NewReader(strings.NewReader(t)).Read()
		if err != nil {
			return nil, "", tidemill.Invalid("--row %d is malformed: %v", "write COLUMN=VALUE,COLUMN=VALUE", i+1, err)
		}
		row := map[string]string{}
		for _, f := range fields {
			name, value, ok := strings.Cut(f, "=")
			name = strings.TrimSpace(name)
			if !ok || name == "" {
				return nil, "", tidemill.Invalid("--row %d: %q has no column", "write COLUMN=VALUE,COLUMN=VALUE", i+1, f)
			}
			if _, twice := row[name]; twice {
				return nil, "", tidemill.Invalid("--row %d has column %q twice", "give each column once", i+1, name)
			}
			row[name] = value
			if !slices.Contains(header, name) {
				header = append(header, name)
			}
		}
		rows = append(rows, row)
	}
	var b strings.Builder
	w := csv.NewWriter(&b)
	_ = w.Write(header)
	for _, row := range rows {
		line := make([]string, len(header))
		for i, name := range header {
			line[i] = row[name]
		}
		_ = w.Write(line)
	}
	w.Flush()
	return strings.NewReader(b.String()), file.CSV, nil
}

func isObject(row string) bool { return strings.HasPrefix(strings.TrimSpace(row), "{") }

// question is a serving node, a version of a model, and the way to ask it about rows.
type question struct {
	client  *oipclient.Client
	hangUp  func()         // closes the client's connection
	file    *exported.File // the exported model that answers; nil if a node does
	model   string
	version string
	addr    string
	opts    file.Options
	shows   bool    // explanations are printed too
	to      *scored // the table for rows and their predictions; nil: the predictions are printed
	// why explains why no version answers. It returns ErrNotReady if waiting helps, and nil if the reason is unknown.
	why func(ctx context.Context) error

	pins   bool                  // one stored version answers all rows
	pinned *oipclient.Pinned     // that version; set by describe
	takes  oipclient.Description // set by describe

	// With replays, windows are computed along the rows. peer and streamURL reach the job and its topic.
	replays   bool
	peer      *peer
	streamURL string
}

// arrowTypes maps datatypes of tensors to the columns that are read for them. The others are
// inferred: a whole number may also be a moment, written as a date.
var arrowTypes = map[string]arrow.DataType{
	"FP64": arrow.PrimitiveTypes.Float64, "FP32": arrow.PrimitiveTypes.Float32, "FP16": arrow.PrimitiveTypes.Float32,
	"BOOL": arrow.FixedWidthTypes.Boolean, "BYTES": arrow.BinaryTypes.String,
}

// describe finds the columns that a version takes, and sets their types in q.opts. If q.pins is set, it pins the version; the caller
// then closes q.pinned.
func (a *app) describe(ctx context.Context, q *question) error {
	told := false
	takes, err := whileNotReady(ctx, readyTimeout, func() (takes oipclient.Description, err error) {
		if !q.pins {
			takes, err = q.client.Describe(ctx, q.model, q.version)
		} else if q.pinned, err = q.client.Pin(ctx, q.model, q.version); err == nil {
			takes = q.pinned.Description
		}
		if !errors.Is(err, tidemill.ErrNotReady) && (q.version != "" || !errors.Is(err, tidemill.ErrNotFound)) {
			return takes, err
		}
		if q.why != nil && q.version == "" {
			if why := q.why(ctx); why != nil {
				err = why
			}
		}
		if errors.Is(err, tidemill.ErrNotReady) && !told {
			told = true
			a.say("%v; waiting for at most %v", err, readyTimeout)
		}
		return takes, err
	})
	if err != nil {
		return q.explain(ctx, err)
	}
	q.takes, q.opts.Types, q.opts.Names = takes, map[string]arrow.DataType{}, nil
	for _, i := range takes.Wants {
		q.opts.Names = append(q.opts.Names, i.Name)
		t := arrowTypes[i.Datatype]
		if i.List {
			if t == nil {
				t = arrow.PrimitiveTypes.Int64
			}
			t = arrow.ListOf(t)
		}
		if t != nil {
			q.opts.Types[i.Name] = t
		}
	}
	for _, i := range takes.Fills {
		q.opts.Names = append(q.opts.Names, i.Name)
		if t := arrowTypes[i.Datatype]; t != nil && !i.List {
			q.opts.Types[i.Name] = t
		}
	}
	return nil
}

// openRows opens an input, and prints the warnings about how it is read.
func (a *app) openRows(name string, in io.Reader, opts file.Options) (file.Rows, error) {
	rows, err := file.OpenRows(name, in, opts)
	if err != nil {
		return nil, err
	}
	for _, d := range file.Describe(rows).Warnings {
		a.say("%s: %s", name, d)
	}
	return rows, nil
}

// eachChunk calls f with all rows, at most n at a time. f does not release them.
func eachChunk(ctx context.Context, rows file.Rows, n int, f func(file.Chunk) error) error {
	for ctx.Err() == nil {
		c, err := rows.Next(n)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		err = f(c)
		if c.Rows.Release(); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// predict reads all rows from in, and prints or writes their predictions.
func (a *app) predict(ctx context.Context, q question, name string, in io.Reader) error {
	if err := a.describe(ctx, &q); err != nil {
		return err
	}
	if q.pins {
		defer q.pinned.Close()
	}
	ask, header := a.ask, func() {}
	switch {
	case q.shows:
		ask = a.shower(q.takes.Makes)
	case q.to != nil:
		ask = a.score(q.to)
	case !a.json:
		header = sync.OnceFunc(func() { fmt.Fprintln(a.out, "PREDICTION  VERSION") })
	}
	each := func(c file.Chunk) error {
		header()
		return ask(ctx, &q, q.takes.Columns(c.Rows.Schema()), c)
	}
	if q.replays {
		return a.replayed(ctx, &q, name, in, each)
	}
	rows, err := a.openRows(name, in, q.opts)
	if err != nil {
		return err
	}
	defer rows.Close()
	if windows := q.takes.Windows(rows.Schema()); len(windows) > 0 && name != "--row" && !q.shows && q.file == nil {
		a.say("the rows are sent as independent requests, so they do not count in each other's windows (%s); add --replay to count them", clip(strings.Join(windows, ", "), 80))
	}
	if at := q.takes.Time; at != "" && !rows.Schema().HasField(at) && name != "--row" {
		a.say("%s has no column %s, so its rows get the present time", name, at)
	}
	header()
	return eachChunk(ctx, rows, q.takes.RequestRows(), each)
}

// answers returns the predictions of one chunk of rows.
func (a *app) answers(ctx context.Context, q *question, columns []string, c file.Chunk) (oipclient.Answer, error) {
	if q.pins {
		ans, err := q.pinned.Predict(ctx, c.Rows)
		return ans, q.explain(ctx, err)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ans, err := whileNotReady(ctx, readyTimeout, func() (oipclient.Answer, error) {
		return q.client.Predict(ctx, q.model, q.version, columns, c.Rows)
	})
	if err != nil {
		return ans, q.explain(ctx, err)
	}
	return ans, whole(ans, c)
}

// ask prints the predictions of one chunk of rows.
func (a *app) ask(ctx context.Context, q *question, columns []string, c file.Chunk) error {
	ans, err := a.answers(ctx, q, columns, c)
	if err != nil {
		return err
	}
	for i := range int(c.Rows.NumRows()) {
		if a.json {
			if err := a.line(predicted{Row: c.First + int64(i), Version: ans.Version, Cut: ans.Cut, Prediction: value(ans, i)}); err != nil {
				return err
			}
			continue
		}
		fmt.Fprintf(a.out, "%-10s  %d\n", words(ans, i), ans.Version)
	}
	return nil
}

// whole returns an error unless each row of a chunk has its prediction.
func whole(ans oipclient.Answer, c file.Chunk) error {
	if n := int(c.Rows.NumRows()); ans.Outputs < 1 || len(ans.Predictions) != n*ans.Outputs {
		return fmt.Errorf("%d predictions for %d rows: %w", len(ans.Predictions), n, tidemill.ErrCorrupt)
	}
	return nil
}

// value is the prediction of row i for JSON.
func value(ans oipclient.Answer, i int) any {
	if ans.Wide != nil {
		return ans.Wide[i]
	}
	if ans.Outputs == 1 {
		return ans.Predictions[i]
	}
	return ans.Predictions[i*ans.Outputs : (i+1)*ans.Outputs]
}

// words is the prediction of row i for people.
func words(ans oipclient.Answer, i int) string {
	if ans.Wide != nil {
		return fmt.Sprintf("%.15g", ans.Wide[i])
	}
	var words []string
	for _, x := range ans.Predictions[i*ans.Outputs : (i+1)*ans.Outputs] {
		words = append(words, fmt.Sprintf("%.4g", x))
	}
	return strings.Join(words, " ")
}

func (q question) explain(ctx context.Context, err error) error {
	return unreachable(ctx, err, "serving node", q.addr, "--serving")
}
