package folder

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// A Part is one file of a table.
type Part struct {
	Name string // the file's path or URL, as messages show it
	Copy string // the path of a downloaded copy; "" if the file is read from Name
	// Member is the file's path below the folder that the user named, or "" if the user named the file.
	Member string
	// Position is the file's index in the order of the arguments, with each folder in the order of text.
	Position int
	Format   file.Format // the format that the content shows; "" leaves it to the name

	partition []partitionValue
}

// Path returns the local path of the part's bytes.
func (p *Part) Path() string {
	if p.Copy != "" {
		return p.Copy
	}
	return p.Name
}

// Open opens the part's bytes. The error wraps tidemill.ErrNotFound if the file is missing.
func (p *Part) Open() (*os.File, error) {
	f, err := os.Open(p.Path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("file %s: %w", p.Name, tidemill.ErrNotFound)
	}
	if err != nil {
		return nil, &tidemill.InputError{Place: tidemill.Place{File: p.Name}, What: errtext.WithoutPath(err).Error(), Remedy: "check the name"}
	}
	return f, nil
}

// A Table is a list of parts, and the schema of those that have been read. It is not safe for concurrent use.
type Table struct {
	Parts []Part
	// Fits makes all rows come in the table's schema, with every column nullable. It is false for a file that stands alone, whose rows
	// keep their own columns.
	Fits bool
	// SharesEncoding is true if the user has named one encoding for several files. It then does not apply to those in UTF-8.
	SharesEncoding bool

	partitionTypes map[string]arrow.DataType
	topic          *arrow.Schema     // the columns that the schema began with; nil if there were none
	schema         *arrow.Schema     // nil until a part has been opened
	hasValues      map[string]bool   // the columns whose type stems from values, or from the topic
	longIntegers   map[string]string // for each column with an integer that a float cannot hold, a part that has one
	isSettled      bool
}

// New returns the table of the given parts.
func New(parts []Part) *Table {
	t := &Table{Parts: parts, Fits: len(parts) > 1, SharesEncoding: len(parts) > 1, hasValues: map[string]bool{}, longIntegers: map[string]string{}}
	for i := range parts {
		p := &parts[i]
		p.partition = partitionValuesOf(p.Name)
		t.Fits = t.Fits || p.Member != "" || len(p.partition) > 0
	}
	t.partitionTypes = inferPartitionTypes(parts)
	return t
}

// OfFiles returns the table of the named files, in that order.
func OfFiles(names ...string) *Table {
	parts := make([]Part, len(names))
	for i, name := range names {
		parts[i] = Part{Name: name, Position: i}
	}
	return New(parts)
}

// Schema returns the columns of the parts that have been read, or nil if there are none.
func (t *Table) Schema() *arrow.Schema { return t.schema }

// Begin forgets the parts that have been read. The schema begins with the columns of the topic that the rows are for, which may be nil.
func (t *Table) Begin(topic *arrow.Schema) {
	t.topic, t.schema, t.hasValues, t.isSettled = topic, topic, map[string]bool{}, false
	if topic != nil {
		for _, f := range topic.Fields() {
			t.hasValues[f.Name] = true
		}
	}
}

// Settle states that all parts have been read. From then on each part is read with the schema's types.
func (t *Table) Settle() { t.isSettled = true }

// IsSettled reports whether Settle was called after the last Begin.
func (t *Table) IsSettled() bool { return t.isSettled }

func (t *Table) isOfTopic(column string) bool { return t.topic != nil && t.topic.HasField(column) }

// addKnownTypes gives opts the types that the topic and the parts so far have established. The caller's own types take precedence.
func (t *Table) addKnownTypes(opts *file.Options) {
	if t.schema == nil || opts.Schema != nil {
		return
	}
	var known []arrow.Field
	for _, f := range t.schema.Fields() {
		mayRound := f.Type.ID() == arrow.FLOAT32 && !t.isOfTopic(f.Name)
		if t.hasValues[f.Name] && !mayRound {
			known = append(known, f)
		}
	}
	if t.isSettled { // the values have been checked against these types
		types := make(map[string]arrow.DataType, t.schema.NumFields())
		for _, f := range t.schema.Fields() {
			types[f.Name] = f.Type
		}
		maps.Copy(types, opts.Types)
		opts.Types = types
	}
	opts.AddTopicTypes(arrow.NewSchema(known, nil))
}

// add extends the schema by the columns of a part. hasValues reports whether the rows at hand have a value in column i of own.
func (t *Table) add(own *arrow.Schema, hasValues func(i int) bool) {
	if t.schema == nil {
		t.schema = arrow.NewSchema(nil, nil)
	}
	fields, changed := t.schema.Fields(), false
	for i, f := range own.Fields() {
		f.Nullable = f.Nullable || t.Fits || t.topic != nil
		switch at := t.schema.FieldIndices(f.Name); {
		case len(at) == 0:
			fields, changed = append(fields, f), true
		case !hasValues(i):
		case !t.hasValues[f.Name]:
			fields[at[0]], changed = f, changed || !f.Equal(fields[at[0]])
		default:
			earlier := &fields[at[0]]
			if both := rows.CommonType(earlier.Type, f.Type); both != nil && both != earlier.Type {
				earlier.Type, changed = both, true
			}
			if rows.Unit(*earlier) == "" && rows.Unit(f) != "" && !t.isOfTopic(f.Name) {
				earlier.Metadata, changed = f.Metadata, true
			}
		}
		if hasValues(i) {
			t.hasValues[f.Name] = true
		}
	}
	if changed {
		t.schema = arrow.NewSchema(fields, nil)
	}
}

// checkKeepsDigits returns an error if a column has floats in one part, and in another one integers that floats would merge.
func (t *Table) checkKeepsDigits(p *Part, name string, column arrow.Array) error {
	if t.longIntegers[name] == "" && rows.FirstInexactInteger(column) != 0 {
		t.longIntegers[name] = p.Name
	}
	part := t.longIntegers[name]
	if part == "" || !arrow.IsFloating(t.schema.Field(t.schema.FieldIndices(name)[0]).Type.ID()) {
		return nil
	}
	return &tidemill.InputError{
		Place:  tidemill.Place{File: part},
		What:   fmt.Sprintf("column %q has integers of 16 or more digits here, and floats, which cannot hold those, in other files", name),
		Remedy: "write the other files again with integers or text in that column",
	}
}

// checkFits returns an error if columns of a part cannot be converted to those of the schema.
func (t *Table) checkFits(p *Part, own *arrow.Schema) error {
	for _, f := range own.Fields() {
		earlier := t.schema.Field(t.schema.FieldIndices(f.Name)[0]).Type
		if !t.isOfTopic(f.Name) && !arrow.TypeEqual(earlier, f.Type) && !rows.CanWiden(f.Type, earlier) {
			return &tidemill.InputError{
				Place:  tidemill.Place{File: p.Name},
				What:   fmt.Sprintf("column %q is %s here and %s in the files before", f.Name, rows.TypeName(f.Type), rows.TypeName(earlier)),
				Remedy: fmt.Sprintf("give it one type in --schema, such as %s: text", f.Name),
			}
		}
	}
	if err := rows.CheckSchemaFitsTopic(t.schema, own); err != nil {
		return fmt.Errorf("%s: %w", p.Name, err)
	}
	return nil
}
