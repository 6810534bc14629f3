package file

import (
	"cmp"
	"fmt"
	"io"
	"path"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// Format is how a file is written.
type Format string

// Formats of files.
const (
	CSV     Format = "csv"     // comma separated, or as its header is; quoted as in RFC 4180
	TSV     Format = "tsv"     // tab separated, nothing quoted
	JSONL   Format = "jsonl"   // one flat JSON object per line
	LibSVM  Format = "libsvm"  // "label index:value …" per line
	VW      Format = "vw"      // Vowpal Wabbit's text, an example with one label a line
	Arrow   Format = "arrow"   // Arrow IPC, file or stream
	Parquet Format = "parquet" // needs Options.Parquet
)

var extensions = map[string]Format{
	".csv": CSV, ".tsv": TSV, ".tab": TSV, ".jsonl": JSONL, ".ndjson": JSONL, ".json": JSONL,
	".libsvm": LibSVM, ".svm": LibSVM, ".svmlight": LibSVM, ".vw": VW,
	".xlsx": CSV, ".xlsm": CSV, // a sheet is read as csv
	".arrow": Arrow, ".arrows": Arrow, ".ipc": Arrow, ".feather": Arrow, ".parquet": Parquet, ".pq": Parquet,
}

// FormatOf tells the format from a file's name; a final .gz, .zst or .zip does not count. Of an archive whose name does not tell, that of the
// file in it does.
func FormatOf(name string) (Format, error) {
	base := strings.ToLower(path.Base(strings.ReplaceAll(name, "\\", "/")))
	packed := path.Ext(base)
	if packed == ".gz" || packed == ".zst" || packed == ".zip" {
		base = strings.TrimSuffix(base, packed)
	}
	if f := extensions[path.Ext(base)]; f != "" {
		return f, nil
	}
	if packed == ".zip" {
		if f := formatInZip(name); f != "" {
			return f, nil
		}
	}
	return "", tidemill.Invalid("the name %q does not tell the file's format", "name one of csv, tsv, jsonl, libsvm, vw, arrow, parquet", name)
}

// Options of reading. The zero value infers everything.
type Options struct {
	// Format; "" means by the file's name.
	Format Format
	// NoHeader: the first line of csv and tsv is a row, and columns are c0, c1, …
	NoHeader bool
	// Header: the first line of csv and tsv names the columns, whatever it looks like. Without either
	// the rows decide.
	Header bool
	// Encoding of a text by its usual name, such as iso-8859-2; "" means by what it holds.
	Encoding string
	// Decimal is the mark before the fraction of numbers in csv and tsv, a point or a comma; 0 means by
	// what each column holds.
	Decimal byte
	// Dates says what 01/02/2024 is in csv and tsv; "" means by what each column holds.
	Dates Order
	// FillShort: a row of csv or tsv with fewer fields than columns has null in the last ones,
	// as some programs drop trailing separators. Without it such a row is malformed.
	FillShort bool
	// Empty: a csv or tsv with a header alone has no rows, if Types say what its columns are. Without it such a file is an
	// error.
	Empty bool
	// Plain: the input is not decompressed or unpacked, whatever it begins with.
	Plain bool
	// Sums fills Chunk.Sums.
	Sums bool
	// Missing are words of csv and tsv that stand for no value, such as NA; an empty field always does.
	Missing []string
	// Schema, when given, is the rows' schema: columns are found by name, one that the file
	// lacks is null, and one that the schema lacks is an error. nil means inferred.
	Schema *arrow.Schema
	// Types of columns by name, where inference should not decide; columns that the file
	// lacks are ignored.
	Types map[string]arrow.DataType
	// Names of columns that are known to whoever reads, beside those of Types and Schema: a column that the file spells
	// differently, as in Amount for amount, is renamed (package colname).
	Names []string
	// Columns that somebody has described: each has to be there, but for those of jsonl, which may
	// come late. They go before Types.
	Columns []ColumnType
	// Widen: where a text has a decimal in a column of whole numbers that nobody has described, the column is of float64 from that row on. Its
	// schema then changes between two chunks. Key names a column that does not.
	Widen bool
	Key   string
	// InferRows is how many rows are looked at; 0 means 1000.
	InferRows int
	// Wait is how long a text that comes down a pipe is waited for once it has a row, to infer from
	// more; 0 means until there are InferRows or the end.
	Wait time.Duration
	// Bad, when given, receives each malformed row, and reading goes on; an error from it
	// ends reading. Without it a malformed row ends reading with its *tidemill.InputError.
	Bad func(BadRow) error
	// MaxLine bounds one line, or one quoted record, in bytes; 0 means 1 MiB.
	MaxLine int
	// MaxMemory bounds, in bytes, one Arrow record batch, and a Parquet file that has to be
	// read whole because it comes down a pipe or gzipped; 0 means 1 GiB.
	MaxMemory int64
	// Parquet opens Parquet files; nil means that this program does not read them. See
	// package file/parquet.
	Parquet Opener
	// Workbook reads Excel workbooks; nil means that this program does not. Sheet is the name of the sheet; "" means the first one with a table.
	Workbook WorkbookReader
	Sheet    string
	// Mem serves the arrays; nil means Go's heap.
	Mem memory.Allocator
}

// Opener opens a format that is sought in. name is for messages.
type Opener func(name string, r io.ReaderAt, size int64, opts Options) (Rows, error)

// BadRow is a row that was left out.
type BadRow struct {
	Index int64 // its number among all rows of the file, good and bad, from 0
	Err   *tidemill.InputError
	Raw   []byte // its bytes without the line end; valid during the call
}

// Chunk is contiguous rows of a file.
type Chunk struct {
	First int64 // number of row 0 among all rows of the file, good and bad
	Rows  arrow.RecordBatch
	// Sums has, for each row, the sum of the records up to it and with it, as they are written: files that
	// begin alike have the same ones. nil for formats without records.
	Sums []uint64
}

// Rows streams the rows of one file in order. It belongs to one goroutine.
type Rows interface {
	// Schema of the next chunk: that of all, unless Options.Widen lets it change.
	Schema() *arrow.Schema
	// Next returns at most max rows and at least one, or io.EOF after the last. A chunk ends
	// before a bad row, so that its rows are numbered without gaps. The caller releases it.
	Next(max int) (Chunk, error)
	// Close frees the reader; it does not close what it reads from.
	Close() error
}

// given returns the type that the column called name is to have, or nil.
func (o *Options) given(name string) arrow.DataType {
	for _, c := range o.Columns {
		if c.Name == name && c.Type != nil {
			return c.Type
		}
	}
	if o.Schema != nil {
		if f, ok := o.Schema.FieldsByName(name); ok {
			return f[0].Type
		}
	}
	return o.Types[name]
}

func (o *Options) validate(name string) error {
	if o.Format == "" {
		f, err := FormatOf(name)
		if err != nil {
			return err
		}
		o.Format = f
	}
	if o.InferRows < 0 || o.MaxLine < 0 || o.MaxMemory < 0 {
		return tidemill.Invalid("a negative limit", "use 0 for the default")
	}
	switch {
	case o.NoHeader && o.Header:
		return tidemill.Invalid("a header and none", "say one or the other")
	case o.Decimal != 0 && o.Decimal != '.' && o.Decimal != ',':
		return tidemill.Invalid("%q is no decimal mark", "use a point or a comma", o.Decimal)
	case o.Dates != "" && o.Dates != DayFirst && o.Dates != MonthFirst:
		return tidemill.Invalid("%q is no order of dates", "use dmy or mdy", o.Dates)
	}
	o.InferRows = cmp.Or(o.InferRows, 1000)
	o.MaxLine = cmp.Or(o.MaxLine, 1<<20)
	o.MaxMemory = cmp.Or(o.MaxMemory, 1<<30)
	if o.Mem == nil {
		o.Mem = memory.DefaultAllocator
	}
	if o.Schema != nil {
		s, err := rows.Check(o.Schema)
		if err != nil {
			return err
		}
		o.Schema = s
	}
	return nil
}

// OpenRows begins to read the file called name from r: a schema is inferred from its first
// rows if none was given. An empty file is a *tidemill.InputError, as is a wrong header.
// OpenRows does not close r.
func OpenRows(name string, r io.Reader, opts Options) (Rows, error) {
	if err := opts.validate(name); err != nil {
		return nil, err
	}
	switch opts.Format {
	case CSV, TSV, JSONL, LibSVM, VW:
		return openText(name, r, opts)
	case Arrow:
		return openArrow(name, r, opts)
	case Parquet:
		if opts.Parquet == nil {
			return nil, tidemill.Invalid("%s: this program does not read Parquet", "convert it to Arrow or csv", name)
		}
		at, size, err := seekable(name, r, &opts)
		if err != nil {
			return nil, err
		}
		return opts.Parquet(name, at, size, opts)
	}
	return nil, tidemill.Invalid("there is no format %q", fmt.Sprintf("use one of %s, %s, %s, %s, %s, %s, %s", CSV, TSV, JSONL, LibSVM, VW, Arrow, Parquet), opts.Format)
}
