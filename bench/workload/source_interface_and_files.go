package workload

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// Source provides rows by their number. It is a generator or a file.
type Source interface {
	Schema() *arrow.Schema
	// Rows returns the number of rows, or 0 if the source is endless.
	Rows() int64
	// Read returns the rows [first, first+n), all of which must exist. The caller releases the batch.
	Read(first int64, n int) (arrow.RecordBatch, error)
}

// Names returns the generator names that Find accepts.
func Names() []string { return []string{"clicks", "ratings", "sensor"} }

// Find returns the generator with the given name. Only the generator "clicks" uses the argument drift.
func Find(name string, seed uint64, drift float64) (Source, error) {
	switch name {
	case "clicks":
		return &Clicks{Seed: seed, Drift: drift}, nil
	case "ratings":
		return &Ratings{Seed: seed}, nil
	case "sensor":
		return &Sensor{Seed: seed}, nil
	}
	hint := "one of " + strings.Join(Names(), ", ")
	if n := tidemill.Nearest(name, Names()); n != "" {
		hint = "did you mean " + n + "?"
	}
	return nil, tidemill.Invalid("unknown generator %q", hint, name)
}

// File is a Source that holds the rows of a file in memory.
type File struct {
	table []arrow.RecordBatch
	first []int64 // number of the first row of each batch, ascending
	rows  int64
}

// fileChunk is the maximum number of rows in one batch of a File.
const fileChunk = 16384

// OpenFile reads up to limit rows of a file into memory, or all rows if limit is 0. The file's name determines its
// format. parquet opens Parquet files; if it is nil, they are refused. The caller must close the result.
func OpenFile(path string, limit int64, parquet file.Opener) (*File, error) {
	in, err := os.Open(path)
	if err != nil {
		return nil, tidemill.Invalid("the file %q cannot be opened", "check its name and permissions", filepath.Base(path))
	}
	defer in.Close()
	rows, err := file.OpenRows(filepath.Base(path), in, file.Options{Parquet: parquet})
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	f := &File{}
	for limit == 0 || f.rows < limit {
		most := int64(fileChunk)
		if limit > 0 {
			most = min(most, limit-f.rows)
		}
		c, err := rows.Next(int(most))
		if err == io.EOF {
			break
		}
		if err != nil {
			f.Close()
			return nil, err
		}
		f.table, f.first = append(f.table, c.Rows), append(f.first, f.rows)
		f.rows += c.Rows.NumRows()
	}
	if f.rows == 0 {
		return nil, tidemill.Invalid("the file %q has no rows", "give another one", filepath.Base(path))
	}
	return f, nil
}

// Close frees the rows.
func (f *File) Close() {
	for _, rec := range f.table {
		rec.Release()
	}
	f.table = nil
}

// Schema returns the schema of the file's rows.
func (f *File) Schema() *arrow.Schema { return f.table[0].Schema() }

// Rows returns the number of rows that were read from the file.
func (f *File) Rows() int64 { return f.rows }

// Read returns rows [first, first+n).
func (f *File) Read(first int64, n int) (arrow.RecordBatch, error) {
	if first < 0 || n < 1 || first+int64(n) > f.rows {
		return nil, tidemill.Invalid("rows %d to %d are out of range for a file of %d rows", "request rows that exist", first, first+int64(n), f.rows)
	}
	at, found := slices.BinarySearch(f.first, first)
	if !found {
		at--
	}
	var parts []arrow.RecordBatch
	defer func() {
		for _, p := range parts {
			p.Release()
		}
	}()
	for next := first + int64(n); first < next; at++ {
		lo := first - f.first[at]
		hi := min(f.table[at].NumRows(), next-f.first[at])
		parts = append(parts, f.table[at].NewSlice(lo, hi))
		first += hi - lo
	}
	if len(parts) == 1 {
		parts[0].Retain()
		return parts[0], nil
	}
	columns := make([]arrow.Array, f.Schema().NumFields())
	defer func() {
		for _, c := range columns {
			if c != nil {
				c.Release()
			}
		}
	}()
	for i := range columns {
		var pieces []arrow.Array
		for _, p := range parts {
			pieces = append(pieces, p.Column(i))
		}
		var err error
		if columns[i], err = array.Concatenate(pieces, memory.DefaultAllocator); err != nil {
			return nil, err
		}
	}
	return array.NewRecordBatch(f.Schema(), columns, int64(n)), nil
}
