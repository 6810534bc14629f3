package file

import (
	"cmp"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// Format identifies a file format.
type Format string

// Supported file formats.
const (
	CSV     Format = "csv"     // separated by commas or another detected separator; quoted as in RFC 4180
	TSV     Format = "tsv"     // separated by tabs; unquoted by default
	JSONL   Format = "jsonl"   // one flat JSON object per line
	LibSVM  Format = "libsvm"  // "label index:value …" per line
	VW      Format = "vw"      // Vowpal Wabbit's text format, with one single-label example per line
	Arrow   Format = "arrow"   // Arrow IPC, file or stream
	Parquet Format = "parquet" // Apache Parquet; readable only if Options.Parquet is set

	Syslog     Format = "syslog" // RFC 3164 or RFC 5424, with or without the priority
	AccessLog  Format = "access" // the common or combined format of web servers
	Logfmt     Format = "logfmt" // key=value pairs, one row per line
	Zeek       Format = "zeek"   // Zeek's tab-separated logs
	GeneralLog Format = "log"    // any other lines with a time
)

// FormatNames lists the formats for help texts and messages.
const FormatNames = "csv, tsv, jsonl, libsvm, vw, arrow, parquet, syslog, access, logfmt, zeek, log"

var extensions = map[string]Format{
	".csv": CSV, ".tsv": TSV, ".tab": TSV, ".jsonl": JSONL, ".ndjson": JSONL, ".json": JSONL,
	".libsvm": LibSVM, ".svm": LibSVM, ".svmlight": LibSVM, ".vw": VW,
	".xlsx": CSV, ".xlsm": CSV, // a workbook's sheet is converted to CSV and read as such
	".arrow": Arrow, ".arrows": Arrow, ".ipc": Arrow, ".feather": Arrow, ".parquet": Parquet, ".pq": Parquet,
}

// FormatFromExtension infers the format from a file's extension, ignoring a final .gz, .zst or .zip. For a zip archive without an
// inner extension, it uses the name of the file in the archive.
func FormatFromExtension(name string) (Format, error) {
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
	return "", tidemill.Invalid("the file's format cannot be inferred from the name %q", "name one of "+FormatNames, name)
}

// Options controls how a file is read. With the zero value, everything is inferred.
type Options struct {
	// Format is the file's format; "" infers it from the file's name or, for a log, from its content.
	Format Format
	// NoHeader treats the first line of a CSV or TSV file as a row. The columns are then named c0, c1, …
	NoHeader bool
	// Header treats the first line of a CSV or TSV file as the header, regardless of its contents. If neither Header
	// nor NoHeader is set, the header is detected from the rows.
	Header bool
	// Encoding is the name of a text file's encoding, such as iso-8859-2; "" means UTF-8. A byte-order mark takes precedence.
	Encoding string
	// Decimal is the decimal mark in CSV and TSV files, a point or a comma; 0 infers it for each column.
	Decimal byte
	// Dates is the order of day and month in CSV and TSV files; "" infers it for each column.
	Dates Order
	// FillShort fills the missing trailing fields of a CSV or TSV row with nulls, because some programs drop trailing
	// separators. Without it, such a row is malformed.
	FillShort bool
	// Empty accepts a CSV or TSV file that has only a header, provided that Types gives the types of its columns.
	// Without it, such a file is an error.
	Empty bool
	// Plain disables decompression and unpacking, regardless of the input's first bytes.
	Plain bool
	// Growing is for an uncompressed text file that a program may still be writing. Reading ends where the file ended when it was
	// opened, and before a last line that is half written. DetectedLayout.Warnings then says so.
	Growing bool
	// Sums enables the computation of Chunk.Sums. A Spool enables it too.
	Sums bool
	// Missing lists words that stand for a missing value in CSV and TSV files, such as NA. An empty field is always a
	// missing value.
	Missing []string
	// Schema is the schema of the rows; nil infers it. Columns are matched by name. A column that the file lacks is
	// null, and one that the schema lacks is an error.
	Schema *arrow.Schema
	// Types overrides the inferred types of columns, by name. Columns that the file lacks are ignored.
	Types map[string]arrow.DataType
	// Existing holds the columns of the topics or models that the rows are for. A column of a log gets a type or a unit
	// that is special to logs only if it has none other here. See AddExisting.
	Existing map[string]arrow.Field
	// Categories lists the columns that a job uses only as categories. Their durations and sizes stay text.
	Categories []string
	// Names lists known column names, in addition to those in Types and Schema. A column that the file spells
	// differently, such as Amount for amount, is renamed (see package colname).
	Names []string
	// Columns lists the columns that the user has declared. They take precedence over Types. Each must exist in the
	// file, except in JSON, where a column may first appear in later rows.
	Columns []ColumnType
	// Required has the columns that no object of a JSON file may omit, each with the advice for an object that does. The
	// value may be null. Columns that the file lacks are ignored.
	Required map[string]string
	// MixedTimesAsText reads a column as text if some of its times state their offset from UTC and others do not. Only a
	// reader that knows the zone can interpret them.
	MixedTimesAsText bool
	// Widen changes a column of integers, or of lists of them, to float64 when a text file has a decimal in it, from that
	// row on. The schema then changes between two chunks. The columns in Columns, Key and NeverWiden are never widened.
	Widen      bool
	Key        string
	NeverWiden []string
	// AddColumns adds a column when a later line of a log has a new key. The schema then changes between two chunks.
	AddColumns bool
	// RejectAmbiguous accepts a file in which the notation of a column's dates or numbers is ambiguous. Rows that have
	// anything but ISO dates and plain numbers in that column are then malformed.
	RejectAmbiguous bool
	// InferRows is the number of rows used to infer the schema; 0 means 1000, or 100,000 for a log in a regular file.
	InferRows int
	// Wait limits how long inference waits for more rows from a pipe after the first row has arrived. With 0, it waits
	// for InferRows rows or the end of the input.
	Wait time.Duration
	// Bad, if set, is called with each malformed row, and reading continues unless it returns an error. If Bad is nil,
	// a malformed row ends reading with a *tidemill.InputError.
	Bad func(BadRow) error
	// Warn, if set, is called with each warning that arises after the file is open. DetectedLayout.Warnings has the earlier ones.
	Warn func(string)
	// KeepPrefixes reads the lines of a container's log with the prefixes of Kubernetes or Docker, as earlier releases did.
	KeepPrefixes bool
	// MaxLine is the maximum size of one line or one quoted record, in bytes; 0 means 1 MiB.
	MaxLine int
	// MaxMemory is the maximum size, in bytes, of one Arrow record batch, and of a file that must be read into memory,
	// such as a piped or compressed Parquet file. 0 means 1 GiB.
	MaxMemory int64
	// Parquet opens Parquet files; nil means that this program does not read them. See
	// package file/parquet.
	Parquet Opener
	// Workbook reads Excel workbooks; nil means that this program does not support them. Sheet names the sheet to read;
	// "" selects all that contain a table, which must have the same columns.
	Workbook WorkbookReader
	Sheet    string
	// Spool, if set, keeps the rows of a text or Parquet file, so that opening the file again does not parse it again.
	Spool *ParsedRowSpool
	// Offsets, if set, gets the times of a text file that are written with an offset such as +01:00.
	Offsets *zone.Offsets
	// Mem allocates the arrays of the rows; nil means the Go heap. It must return zeros, as rows.Cleared does.
	Mem memory.Allocator

	stored map[string]bool // the columns in Types that have their type from AddTopicTypes
	topic  *arrow.Schema   // the argument of AddTopicTypes, or nil
	sheet  Sheet           // nil unless the file is a workbook
	byName bool            // whether Format was inferred from the file's name
	file   *regularFile    // the file that is read; nil for a pipe
}

// Opener opens a file in a format that needs random access. name is used in messages.
type Opener func(name string, r io.ReaderAt, size int64, opts Options) (Rows, error)

// BadRow is a malformed row that was skipped.
type BadRow struct {
	Index int64 // index of the row among all rows of the file, good and bad, from 0
	Err   *tidemill.InputError
	Raw   []byte // the row's bytes without the line ending; valid only during the callback
	// InLog is set for a line of a log. Programs write malformed lines into real logs, and users cannot correct them.
	InLog bool
}

// Chunk holds consecutive rows of a file.
type Chunk struct {
	First int64 // index of the first row among all rows of the file, good and bad
	Rows  arrow.RecordBatch
	// Sums holds, for each row, a running hash of the raw records up to and including that row. Files that begin with
	// the same records have the same hashes. It is nil for formats without text records.
	Sums []uint64
	// Origin is set if a ParsedRowSpool has exactly these rows in a file that can become a segment.
	Origin *segment.Origin
}

// Rows streams the rows of one file in order. It is not safe for concurrent use.
type Rows interface {
	// Schema returns the schema of the next chunk. It changes only if Options.Widen or AddColumns is set.
	Schema() *arrow.Schema
	// Next returns at most max rows and at least one, or io.EOF after the last. A chunk ends
	// before a bad row, so that its rows are numbered without gaps. The caller releases it.
	Next(max int) (Chunk, error)
	// Close frees the reader's memory. It does not close the underlying input.
	Close() error
}

// AddTopicTypes adds the types of a topic's columns to Types. These may have been inferred from other rows, so a value that
// they would alter is refused. Numbers are converted to the topic's units, and times must be of its kind, local or with an offset.
func (o *Options) AddTopicTypes(topic *arrow.Schema) {
	types := make(map[string]arrow.DataType, topic.NumFields())
	o.stored = make(map[string]bool, topic.NumFields())
	for _, f := range topic.Fields() {
		types[f.Name], o.stored[f.Name] = f.Type, o.Types[f.Name] == nil
	}
	maps.Copy(types, o.Types)
	o.Types, o.topic = types, topic
	o.AddExisting(topic)
}

// hasUserDeclaredType reports whether the user has chosen the type of a column.
func (o *Options) hasUserDeclaredType(name string) bool {
	if o.stored[name] {
		return slices.ContainsFunc(o.Columns, func(c ColumnType) bool { return c.Name == name && c.Type != nil })
	}
	return o.specifiedColumnType(name) != nil
}

// specifiedColumnType returns the type that the options specify for the named column, or nil.
func (o *Options) specifiedColumnType(name string) arrow.DataType {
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
		o.Format, _ = FormatFromExtension(name) // for an unknown extension, the content decides later
		o.byName = true
	}
	if o.InferRows < 0 || o.MaxLine < 0 || o.MaxMemory < 0 {
		return tidemill.Invalid("a negative limit", "use 0 for the default")
	}
	switch {
	case o.NoHeader && o.Header:
		return tidemill.Invalid("the options specify both a header and no header", "choose one or the other")
	case o.Decimal != 0 && o.Decimal != '.' && o.Decimal != ',':
		return tidemill.Invalid("%q is not a decimal mark", "use a point or a comma", o.Decimal)
	case o.Dates != "" && o.Dates != DayFirst && o.Dates != MonthFirst && o.Dates != YearFirst:
		return tidemill.Invalid("%q is not a valid order of dates", "use dmy, mdy or ymd", o.Dates)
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

// OpenRows starts reading the file called name from r. If opts has no schema, one is inferred from the first rows. An
// empty file or an invalid header is a *tidemill.InputError. OpenRows does not close r.
func OpenRows(name string, r io.Reader, opts Options) (Rows, error) {
	inferRows := opts.InferRows
	if err := opts.validate(name); err != nil {
		return nil, err
	}
	if mayBeLog := opts.Format == "" || opts.Format.IsLog(); mayBeLog && statIfRegularFile(r) != nil {
		opts.InferRows = cmp.Or(inferRows, 100_000) // the rare lines of a log have keys and values of their own
	}
	switch opts.Format {
	case "", CSV, TSV, JSONL, LibSVM, VW, Syslog, AccessLog, Logfmt, Zeek, GeneralLog:
		return openText(name, r, opts)
	case Arrow:
		return openArrow(name, r, opts)
	case Parquet:
		if opts.Parquet == nil {
			return nil, tidemill.Invalid("%s: this program does not read Parquet", "convert it to Arrow or csv", name)
		}
		info := statIfRegularFile(r)
		if rs := opts.Spool.reopenParquet(name, info, opts); rs != nil {
			return rs, nil
		}
		at, size, err := randomAccessReader(name, r, &opts)
		if err != nil {
			return nil, err
		}
		rs, err := opts.Parquet(name, at, size, opts)
		if b, ok := rs.(*typedFileRows); ok {
			if b.spooling = opts.Spool.newReaderState(name, info, b.spoolCacheKey(), opts.Mem); b.spooling.recorder != nil {
				b.spooling.recorder.source = arrow.NewSchema(b.src.Schema().Fields(), nil) // the metadata of pandas is large
			}
		}
		return rs, err
	}
	return nil, tidemill.Invalid("there is no format %q", "use one of "+FormatNames, opts.Format)
}
