package input

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// ChunkRows is the number of rows that are read at a time.
const ChunkRows = 4096

// OpenRows opens an input, and passes the warnings about its detected settings to con.
func OpenRows(con display.Console, name string, in io.Reader, opts file.Options) (file.Rows, error) {
	opts.Warn = func(note string) { con.Notef("%s: %s", name, note) }
	rows, err := file.OpenRows(name, in, opts)
	if err != nil {
		return nil, err
	}
	for _, d := range file.DetectedLayoutOf(rows).Warnings {
		opts.Warn(d)
	}
	return rows, nil
}

// ForEachRowChunk calls f with all rows, at most n at a time. f does not release them.
func ForEachRowChunk(ctx context.Context, rows file.Rows, n int, f func(file.Chunk) error) error {
	for ctx.Err() == nil {
		c, err := rows.Next(n)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		err = f(c)
		c.Rows.Release()
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// OutputFormat returns the format that the name of an output table implies: CSV, Arrow or Parquet. Compressed files and
// workbooks cannot be written.
func OutputFormat(name string) (file.Format, error) {
	format, err := file.FormatFromExtension(name)
	plain := !slices.Contains([]string{".gz", ".zst", ".zip", ".xlsx", ".xlsm"}, strings.ToLower(filepath.Ext(name)))
	if err != nil || !plain || !slices.Contains([]file.Format{file.CSV, file.Arrow, file.Parquet}, format) {
		return "", tidemill.Invalid("--output %q has no known extension", "use .parquet, .arrow or .csv", name)
	}
	return format, nil
}

// NewParquetWriterFunc creates a Parquet writer. The command passes it in, so that these packages do not depend on the Parquet library.
type NewParquetWriterFunc = func(io.Writer, *arrow.Schema) (file.Writer, error)
