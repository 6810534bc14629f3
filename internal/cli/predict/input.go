package predict

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// openInput opens the rows that the options name, and sets their format in q.opts.
func (q *modelSession) openInput() (err error) {
	switch {
	case len(q.Rows) > 0:
		q.name = "--row"
		q.in, q.opts.Format, err = encodeRowFlagValues(q.Rows)
		q.opts.NoHeader, q.opts.Header = false, q.opts.Format == file.CSV
		return err
	case q.Path != "" && q.Path != "-":
		if err := input.Check([]string{q.Path}); err != nil {
			return err
		}
		f, err := os.Open(q.Path)
		if err != nil {
			return input.WrapFileError(q.Path, err)
		}
		q.name, q.in, q.closers = q.Path, f, append(q.closers, func() { _ = f.Close() })
		return nil
	case q.Format == "":
		q.opts.Format = file.CSV
	}
	q.name, q.in = "standard input", q.Stdin
	return nil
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

func looksLikeJSONObject(row string) bool { return strings.HasPrefix(strings.TrimSpace(row), "{") }
