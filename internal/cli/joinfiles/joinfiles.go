// Package joinfiles reads the tables that the flag --join names, and joins rows with them.
//
// A file stands for the topic of its base name. If the job or the model declares its joins, the files only supply their tables. Otherwise
// each file becomes a join, by its ON clause or by its rows; see package autojoin.
package joinfiles

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/system/ram"
)

// A File is one value of --join.
type File struct {
	Path  string
	Topic string // the file's base name
	Alias string // the name after AS, or else Topic
	// Table holds the file's rows once they have been read.
	Table *tableload.Table

	on string // the ON or USING clause; "" if there is none
}

// Files holds the values of --join. The caller closes it.
type Files struct {
	All []*File
	// Stream opens the stream, for the tables that no file gives. If it is nil, all must be files.
	Stream func(context.Context) (source.Stream, error)
	// EventTime names the events' time column, as --time or the job states it. It is "" if that is not known. A job may compute the
	// column, so the events need not have it.
	EventTime string
	// Notes tell the user how files were read and joined.
	Notes []string

	options file.Options
}

var clauses = regexp.MustCompile(`(?is)^(.*?)(?:\s+AS\s+("[^"]+"|\S+))?(?:\s+(ON[\s(].*|USING\s*\(.*))?$`)

// Parse parses values of the form FILE [AS ALIAS] [ON CONDITION]. Of the options for the events' file, those apply
// that describe how values are written. FILE may be a folder or a pattern.
func Parse(values []string, events *file.Options) (*Files, error) {
	fs := &Files{options: file.Options{
		Parquet: events.Parquet, Workbook: events.Workbook, Header: events.Header, FillShort: events.FillShort,
		Encoding: events.Encoding, Decimal: events.Decimal, Dates: events.Dates, Missing: events.Missing,
	}}
	for _, value := range values {
		f := &File{Path: value}
		if _, err := os.Stat(value); err != nil {
			m := clauses.FindStringSubmatch(strings.TrimSpace(value))
			f.Path, f.Alias, f.on = m[1], strings.Trim(m[2], `"`), m[3]
		}
		if err := input.CheckTable(f.Path); err != nil {
			return nil, err
		}
		f.Topic = TopicName(f.Path)
		if f.Alias == "" {
			f.Alias = f.Topic
		}
		if slices.ContainsFunc(fs.All, func(o *File) bool { return strings.EqualFold(o.Alias, f.Alias) }) {
			return nil, tidemill.Invalid("--join names %s twice", `give one an alias: --join "`+f.Path+` AS other"`, f.Alias)
		}
		fs.All = append(fs.All, f)
	}
	return fs, nil
}

// TopicName returns the name of the topic for a file: its base name without extensions. A pattern such as prices/*.csv is named
// after its folder.
func TopicName(path string) string {
	path = input.WithoutOptions(path)
	for strings.HasPrefix(filepath.Base(path), "*") {
		path = filepath.Dir(path)
	}
	base := strings.TrimSuffix(filepath.Base(path), ".gz")
	return jobfile.Name(strings.TrimSuffix(base, filepath.Ext(base)))
}

// Close frees the files' rows.
func (fs *Files) Close() {
	for _, f := range fs.All {
		if f.Table != nil {
			f.Table.Close()
		}
	}
}

// read reads a file, unless that has been done. types overrides the types of the columns that it lists.
func (fs *Files) read(ctx context.Context, f *File, types map[string]arrow.DataType) (err error) {
	if f.Table != nil {
		return nil
	}
	opts := fs.options
	opts.Types = types
	f.Table, err = tableload.Open(ctx, tableload.Config{Files: []string{f.Path}, Read: opts, Joined: true, KeepOrder: true})
	if in, ok := errors.AsType[*tidemill.InputError](err); ok && strings.Contains(in.Remedy, "--sheet") {
		in.Remedy = "save the sheet to join as a file of its own"
	} else if ok && adviceForEvents.MatchString(in.Remedy) {
		in.Remedy = "correct the file, or save it as .csv with a header or as .parquet; --header and --missing also apply to joined files"
	}
	if err != nil {
		return err
	}
	for _, note := range f.Table.Notes {
		if choice, _, ok := strings.Cut(note, "; --sheet"); ok {
			note = choice + "; to join another sheet, save it as a file of its own"
		}
		fs.Notes = append(fs.Notes, note)
	}
	return nil
}

// adviceForEvents matches the advice of a file's reader that has no effect on a joined file.
var adviceForEvents = regexp.MustCompile(`--no-header|--format|schema`)

// FileFor returns the file that gives the table of a declared look-up, or nil.
func (fs *Files) FileFor(l *tidemill.Lookup) *File {
	for _, matches := range []func(*File) bool{
		func(f *File) bool { return l.Aggregate == nil && strings.EqualFold(f.Alias, l.Name) },
		func(f *File) bool {
			return l.Aggregate != nil && strings.HasPrefix(strings.ToLower(l.Name), strings.ToLower(f.Alias)+".")
		},
		func(f *File) bool { return strings.EqualFold(f.Alias, l.Topic) },
		func(f *File) bool { return strings.EqualFold(f.Topic, l.Topic) },
	} {
		if at := slices.IndexFunc(fs.All, matches); at >= 0 {
			return fs.All[at]
		}
	}
	return nil
}

// ByTopic reads the files, and returns each under the name of the topic that it stands for in a pipe's joins.
func (fs *Files) ByTopic(ctx context.Context, pipe *sql.Pipe) (map[string]*tableload.Table, error) {
	var declared []tidemill.Lookup
	byTopic := map[string]*tableload.Table{}
	for i := range pipe.Joins {
		l := &pipe.Joins[i].Lookup
		declared = append(declared, *l)
		if f := fs.FileFor(l); f != nil {
			if err := fs.read(ctx, f, nil); err != nil {
				return nil, err
			}
			byTopic[l.Topic] = f.Table
		}
	}
	return byTopic, fs.checkAllUsed(declared)
}

// checkAllUsed refuses a file that is none of the declared tables, or whose ON clause differs from the declared one.
func (fs *Files) checkAllUsed(declared []tidemill.Lookup) error {
	for _, f := range fs.All {
		at := slices.IndexFunc(declared, func(l tidemill.Lookup) bool { return fs.FileFor(&l) == f })
		switch {
		case len(declared) == 0:
			return tidemill.Invalid("--join %s: the model joins no table", "leave --join out", f.Path)
		case at < 0:
			return tidemill.Invalid("--join %s: the model joins %s, and no table %s", `say which it is: --join "`+f.Path+" AS "+declared[0].Topic+`"`,
				f.Path, strings.Join(lookup.Topics(declared), ", "), f.Alias)
		case f.on == "":
			continue
		}
		l, given := &declared[at], tidemill.Lookup{Name: f.Alias}
		if err := sql.ParseJoinCondition(&given, f.on); err != nil {
			return fmt.Errorf("--join %s: %w", f.Path, err)
		}
		given.Name, given.Aggregate = l.Name, l.Aggregate
		if given.Time == "" { // the times are inferred for a clause with only keys
			given.Time, given.At, given.Back, given.End = l.Time, l.At, l.Back, l.End
		}
		if want := sql.FormatJoinCondition(l, ""); !strings.EqualFold(want, sql.FormatJoinCondition(&given, "")) {
			return tidemill.Invalid("--join %s: the model joins that table %s", "leave the condition out", f.Path, want)
		}
	}
	return nil
}

// openStream returns the stream that holds the table of a look-up.
func (fs *Files) openStream(ctx context.Context, topic string) (source.Stream, error) {
	missing := tidemill.Invalid("no file is given for table %s", "add --join "+topic+".csv, or in Python join=", topic)
	if fs.Stream == nil {
		return nil, missing
	}
	stream, err := fs.Stream(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w\nits topic cannot be read either: %v", missing, err) // the error's kind is that of the first cause
	}
	return stream, nil
}

// load returns the table of a look-up, from its file or else from its topic.
func (fs *Files) load(ctx context.Context, l *tidemill.Lookup, f *File) (*lookup.Table, error) {
	def := lookup.DefinitionOf(l)
	if f == nil {
		stream, err := fs.openStream(ctx, l.Topic)
		if err != nil {
			return nil, err
		}
		follower := tables.Follow(tables.Config{Definition: def, Stream: stream})
		defer follower.Stop()
		return follower.Sync(ctx)
	}
	return f.buildTable(ctx, def)
}

// buildTable returns a table with the rows of a file that has been read. It fails with tables.ErrTooLarge before the memory is exhausted.
func (f *File) buildTable(ctx context.Context, def lookup.Definition) (*lookup.Table, error) {
	var limit tables.MemoryLimit
	t, err := lookup.NewTable(def, f.Table.Schema())
	if err == nil {
		err = f.Table.Set().Scan(ctx, func(rows arrow.RecordBatch) error {
			if err := t.Add(rows, lookup.Origin{}); err != nil {
				return err
			}
			return limit.Check(f.Topic, t, ram.AvailableForHeap)
		})
	}
	if in := (*tidemill.InputError)(nil); errors.As(err, &in) && in.Place.File == "" {
		in.Place.File = f.Path
	}
	return t, err
}
