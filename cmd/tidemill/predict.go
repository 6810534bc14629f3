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
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/metadata"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/oipclient"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/file/parquet"
)

// predictRows is how many rows one request carries; a model may allow fewer than its default
// of 1024.
const predictRows = 256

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
requires a token, set $TIDEMILL_TOKEN.`,
		Example: `  tidemill predict elec2 --row nswprice=0.06,nswdemand=0.44,period=0.02,vicprice=0.003,vicdemand=0.42,transfer=0.41
  tidemill predict clicks --file new.csv --json
  tidemill predict clicks --file new.csv --output scored.parquet
  tail -n 5 events.jsonl | tidemill predict clicks@7 --format jsonl`,
		Args: args(1, 1, "MODEL[@V]"),
		RunE: func(cmd *cobra.Command, given []string) error { return a.about(cmd.Context(), &p, &r, given[0], false) },
	}
	dataDirFlag(cmd, &p.dataDir, "data directory of a local node, from which its address is read")
	securityFlags(cmd, &p.security)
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

	arrow io.Reader // rows from elsewhere, as an Arrow stream; nil: those that are named above
	asks  asker     // what becomes of them; nil: their predictions are printed
	// then is called after all rows were asked about; nil: that was all.
	then func(ctx context.Context, q question) error
}

// asker asks about a chunk of rows, of which the model wants the named columns.
type asker func(ctx context.Context, q *question, columns []string, c file.Chunk) error

func (r *rowFlags) flags(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.StringVar(&r.serving, "serving", "", "gRPC address of a serving node, HOST:PORT (default: that of the node in --data-dir, else "+node.DefaultGRPC+")")
	fl.StringArrayVar(&r.typed, "row", nil, "a row, COLUMN=VALUE,… or a JSON object (repeatable; quote values with commas as in csv)")
	fl.StringVar(&r.path, "file", "", "file with rows; - is the standard input")
	fl.StringVar(&r.format, "format", "", "csv, tsv, jsonl, libsvm, vw, arrow or parquet (default: by the file's name)")
}

// about asks serving about the rows that r names, of the version that of does.
func (a *app) about(ctx context.Context, p *peer, r *rowFlags, of string, shows bool) error {
	model, version, err := parseAnswering(of)
	if err != nil {
		return err
	}
	if len(r.typed) > 0 && r.path != "" {
		return tidemill.Invalid("--row and --file at once", "give one or the other")
	}
	addr := r.serving
	if addr == "" {
		if addr, err = p.serving(); err != nil {
			return err
		}
	}
	conn, err := p.dial(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	r.read.Format, r.read.Parquet = file.Format(r.format), parquet.Open
	q := question{client: oipclient.New(conn), model: model, version: version, addr: addr, opts: r.read, shows: shows, asks: r.asks}
	var in io.Reader = a.in
	name := "standard input"
	switch {
	case len(r.typed) > 0:
		if in, q.opts.Format, err = typedRows(r.typed); err != nil {
			return err
		}
		name, q.opts.NoHeader, q.opts.Header = "--row", false, q.opts.Format == file.CSV
	case r.arrow != nil:
		in, name, q.opts.Format, q.once = r.arrow, r.path, file.Arrow, version == ""
	case r.path != "" && r.path != "-":
		if err := checkInputs([]string{r.path}); err != nil {
			return err
		}
		f, err := os.Open(r.path)
		if err != nil {
			return inputFile(r.path, err)
		}
		defer f.Close()
		in, name, q.once = f, r.path, version == ""
	case r.format == "":
		q.opts.Format = file.CSV
	}
	if r.serving == "" {
		q.why = func(ctx context.Context) error { return p.unserved(ctx, model) }
	}
	if token := os.Getenv("TIDEMILL_TOKEN"); token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
	}
	if r.output == "" {
		if err := a.predict(ctx, q, name, in); err != nil || r.then == nil {
			return err
		}
		return r.then(ctx, q)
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

// question is what is asked, and whom.
type question struct {
	client  *oipclient.Client
	model   string
	version string
	addr    string
	opts    file.Options
	shows   bool    // what the model makes of a row, too
	asks    asker   // nil: predictions are printed, or written
	to      *scored // where rows are written with their predictions; nil: the predictions are printed
	once    bool    // all rows are to be answered by one state of the model
	// why says why nothing answers. The error is ErrNotReady where waiting helps, and nil where nobody can tell.
	why func(ctx context.Context) error
}

// arrowTypes maps datatypes of tensors to the columns that are read for them. The others are
// inferred: a whole number may also be a moment, written as a date.
var arrowTypes = map[string]arrow.DataType{
	"FP64": arrow.PrimitiveTypes.Float64, "FP32": arrow.PrimitiveTypes.Float32, "FP16": arrow.PrimitiveTypes.Float32,
	"BOOL": arrow.FixedWidthTypes.Boolean, "BYTES": arrow.BinaryTypes.String,
}

// predict reads all rows from in and prints their predictions.
func (a *app) predict(ctx context.Context, q question, name string, in io.Reader) error {
	told := false
	takes, err := whileNotReady(ctx, readyTimeout, func() (oipclient.Description, error) {
		takes, err := q.client.Describe(ctx, q.model, q.version)
		if !errors.Is(err, tidemill.ErrNotReady) && (q.version != "" || !errors.Is(err, tidemill.ErrNotFound)) {
			return takes, err
		}
		if q.why != nil {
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
	q.opts.Types = map[string]arrow.DataType{}
	var columns []string
	atOnce := predictRows
	for _, i := range takes.Wants {
		columns = append(columns, i.Name)
		t := arrowTypes[i.Datatype]
		if i.List {
			atOnce = 1 // the lists of one request have to be equally long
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
		if t := arrowTypes[i.Datatype]; t != nil && !i.List {
			q.opts.Types[i.Name] = t
		}
	}
	q.opts.Names = columns
	rows, err := file.OpenRows(name, in, q.opts)
	if err != nil {
		return err
	}
	defer rows.Close()
	for _, i := range takes.Fills {
		if rows.Schema().HasField(i.Name) {
			columns = append(columns, i.Name)
		}
	}
	for _, d := range file.Describe(rows).Warnings {
		a.say("%s: %s", name, d)
	}
	ask := a.ask
	switch {
	case q.asks != nil:
		ask = q.asks
	case q.shows:
		ask = a.shower(takes.Makes)
	case q.to != nil:
		ask = a.score(q.to)
	case !a.json:
		fmt.Fprintln(a.out, "PREDICTION  VERSION")
	}
	next, err := rows.Next(atOnce)
	for err == nil {
		c := next
		// What was learned since the last version changes all the time. Who asks more than once asks the version.
		if next = (file.Chunk{}); q.once {
			next, err = rows.Next(atOnce)
		}
		if q.once && err == nil && q.version == "" {
			q.version = "champion"
		}
		asked := ask(ctx, &q, columns, c)
		c.Rows.Release()
		if asked != nil {
			if next.Rows != nil {
				next.Rows.Release()
			}
			return asked
		}
		if !q.once {
			next, err = rows.Next(atOnce)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// answers returns the predictions of one chunk of rows.
func (a *app) answers(ctx context.Context, q *question, columns []string, c file.Chunk) (oipclient.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ans, err := whileNotReady(ctx, readyTimeout, func() (oipclient.Answer, error) {
		ans, err := q.client.Predict(ctx, q.model, q.version, columns, c.Rows)
		if q.once && q.version != "" && q.version != "champion" && errors.Is(rpc.FromStatus(err), tidemill.ErrNotFound) {
			a.say("version %s has been replaced and is no longer loaded; row %d and those after it are answered by its successor", q.version, c.First)
			q.version = "champion"
			return q.client.Predict(ctx, q.model, q.version, columns, c.Rows)
		}
		return ans, err
	})
	if err != nil {
		return ans, q.explain(ctx, err)
	}
	if q.once && q.version != "" && ans.Version > 0 { // a constant has no number
		q.version = strconv.FormatInt(ans.Version, 10)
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
