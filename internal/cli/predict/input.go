package predict

import (
	"bytes"
	"context"
	"encoding/csv"
	"encoding/json"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// openInput finds the rows that the options name, and sets their format in q.opts.
func (q *modelSession) openInput() (err error) {
	switch {
	case len(q.Rows) > 0:
		q.name = "--row"
		q.in, q.opts.Format, err = encodeRowFlagValues(q.Rows)
		q.opts.NoHeader, q.opts.Header = false, q.opts.Format == file.CSV
		return err
	case q.Path != "" && q.Path != "-":
		if err := input.CheckTable(q.Path); err != nil {
			return err
		}
		q.name = input.WithoutOptions(q.Path)
		if info, err := os.Stat(q.Path); err != nil || info.IsDir() || info.Mode().IsRegular() {
			return nil
		}
		pipe, err := os.Open(q.Path)
		if err != nil {
			return input.WrapFileError(q.Path, err)
		}
		q.in, q.closers = pipe, append(q.closers, func() { _ = pipe.Close() })
		return nil
	case q.Format == "":
		q.opts.Format = file.CSV
	}
	q.name, q.in = "standard input", q.Stdin
	return nil
}

// readTable reads the whole input. The rows are valid until the session is closed.
func (q *modelSession) readTable(ctx context.Context, opts file.Options) (rowset.Set, error) {
	cfg := tableload.Config{Files: []string{q.Path}, Input: q.in, Read: opts, Joined: len(q.Join) > 0, KeepOrder: true}
	if q.in != nil {
		cfg.Files[0] = q.name
	}
	table, err := tableload.Read(ctx, cfg)
	if err != nil {
		return rowset.Set{}, err
	}
	q.closers = append(q.closers, table.Close)
	q.Console.NoteAll(table.Notes)
	q.readsJSON = table.IsJSON
	return table.Set(), nil
}

// openRequests returns the input for a single scan. Unlike readTable, it passes on the rows of a pipe as they arrive.
func (q *modelSession) openRequests(ctx context.Context) (rowset.Set, error) {
	size := q.signature.RowsPerRequest()
	if q.in == nil {
		table, err := q.readTable(ctx, q.opts)
		return table.InBatchesOf(int64(size)), err
	}
	rows, err := input.OpenRows(q.Console, q.name, q.in, q.opts)
	if err != nil {
		return rowset.Set{}, err
	}
	q.closers = append(q.closers, func() { _ = rows.Close() })
	q.readsJSON = file.DetectedLayoutOf(rows).Format == file.JSONL
	return rowset.Set{Name: q.name, Schema: rows.Schema(), Scan: func(ctx context.Context, f rowset.Visitor) error {
		return input.ForEachRowChunk(ctx, rows, size, func(c file.Chunk) error { return f(c.Rows) })
	}}, nil
}

// numberRows returns a visitor that passes each batch to send, with the index of its first row.
func numberRows(send func(file.Chunk) error) rowset.Visitor {
	var next int64
	return func(rows arrow.RecordBatch) error {
		next += rows.NumRows()
		return send(file.Chunk{First: next - rows.NumRows(), Rows: rows})
	}
}

// encodeRowFlagValues converts the values of --row to CSV, or to JSON lines if they are JSON objects.
func encodeRowFlagValues(typed []string) (io.Reader, file.Format, error) {
	if objects := slices.IndexFunc(typed, looksLikeJSONObject); objects >= 0 {
		if other := slices.IndexFunc(typed, func(t string) bool { return !looksLikeJSONObject(t) }); other >= 0 {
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
		names, row, err := parseRowFlag(i+1, t)
		if err != nil {
			return nil, "", err
		}
		for _, name := range names {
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

// parseRowFlag returns the columns and the values of the n-th --row, which is written as COLUMN=VALUE,….
func parseRowFlag(n int, typed string) (names []string, row map[string]string, err error) {
	fields, err := csv.NewReader(strings.NewReader(typed)).Read()
	if err != nil {
		return nil, nil, tidemill.Invalid("--row %d is malformed: %v", "write COLUMN=VALUE,COLUMN=VALUE", n, err)
	}
	row = map[string]string{}
	for _, f := range fields {
		name, value, ok := strings.Cut(f, "=")
		name = strings.TrimSpace(name)
		if !ok || name == "" {
			return nil, nil, tidemill.Invalid("--row %d: %q has no column", "write COLUMN=VALUE,COLUMN=VALUE", n, f)
		}
		if _, twice := row[name]; twice {
			return nil, nil, tidemill.Invalid("--row %d has column %q twice", "give each column once", n, name)
		}
		row[name] = value
		names = append(names, name)
	}
	return names, row, nil
}

// requiredColumns returns the columns that a request to the session's version must have.
func (q *modelSession) requiredColumns() (names []string) {
	for _, in := range q.signature.Wants {
		names = append(names, in.Name)
	}
	return names
}

// refuseOmittedInputs refuses a row of a forecast that omits an input, which would be sent as a missing value if other rows
// have it. It checks the rows of --row, and makes q.opts check those in JSON.
func (q *modelSession) refuseOmittedInputs() error {
	if !q.signature.HasHorizon() {
		return nil
	}
	required := q.requiredColumns()
	q.opts.Required = map[string]string{}
	for _, name := range required {
		q.opts.Required[name] = task.OmittedInputAdvice
	}
	if q.opts.Format == file.JSONL {
		return nil
	}
	known := colname.NewSet(required...)
	for i, typed := range q.Rows {
		given, _, err := parseRowFlag(i+1, typed)
		if err != nil {
			return err
		}
		for k := range given {
			given[k], _ = known.Find(given[k])
		}
		for _, name := range required {
			if !slices.Contains(given, name) {
				return tidemill.Invalid("--row %d omits %q", "a forecast needs the key and the planned columns; write COLUMN= for an unknown planned value", i+1, name)
			}
		}
	}
	return nil
}

// refuseUnknownFilters refuses a column whose name is in parentheses, and is not among the filters of a model with a catalogue. It would
// otherwise be ignored, like any column that the model does not use.
func (q *modelSession) refuseUnknownFilters(schema *arrow.Schema) error {
	if !q.signature.HasCatalogue() {
		return nil
	}
	inParentheses := func(name string) bool { return strings.HasPrefix(name, "(") && strings.HasSuffix(name, ")") }
	var filters []string
	for _, in := range q.signature.Fills {
		if inParentheses(in.Name) {
			filters = append(filters, in.Name)
		}
	}
	for _, f := range schema.Fields() {
		if inParentheses(f.Name) && !slices.Contains(filters, f.Name) && !slices.Contains(q.requiredColumns(), f.Name) {
			return tidemill.Invalid("the model has no input %q", "its filters are "+strings.Join(filters, ", "), f.Name)
		}
	}
	return nil
}

func looksLikeJSONObject(row string) bool { return strings.HasPrefix(strings.TrimSpace(row), "{") }
