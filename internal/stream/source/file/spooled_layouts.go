package file

import (
	"io/fs"
	"reflect"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// maxLayoutColumns limits the columns of all layouts in a Spool. Each takes some 400 bytes.
const maxLayoutColumns = 100_000

// spooledLayout is the layout of a text file, with the options under which it was detected.
type spooledLayout struct {
	info   fs.FileInfo
	opts   Options
	layout DetectedLayout
}

// keepLayout keeps a copy of a file's layout. s may be nil, and info is nil unless the file is regular.
func (s *ParsedRowSpool) keepLayout(name string, info fs.FileInfo, opts *Options, d *DetectedLayout) {
	if s == nil || info == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.layouts[name] == nil {
		if s.layoutColumns += len(d.Columns); s.layoutColumns > maxLayoutColumns {
			return
		}
	}
	if s.layouts == nil {
		s.layouts = map[string]*spooledLayout{}
	}
	s.layouts[name] = &spooledLayout{info, opts.forDetection(), *d}
}

// layoutOf returns a copy of the kept layout of a file, or nil if the file has changed or opts ask for another layout.
func (s *ParsedRowSpool) layoutOf(name string, info fs.FileInfo, opts *Options) *DetectedLayout {
	if s == nil || info == nil {
		return nil
	}
	s.mu.Lock()
	kept := s.layouts[name]
	s.mu.Unlock()
	if kept == nil || !isFileUnchanged(kept.info, info) || !kept.fits(opts.forDetection()) {
		return nil
	}
	d := kept.layout
	d.Warnings = slices.Clip(d.Warnings)
	return &d
}

// forDetection returns the options without those that have no effect on a layout.
func (o *Options) forDetection() Options {
	c := *o
	c.Bad, c.Warn, c.Parquet, c.Workbook, c.Spool, c.Mem, c.sheet, c.file = nil, nil, nil, nil, nil, nil, nil, nil
	c.Widen, c.AddColumns, c.Empty, c.Wait, c.Required = false, false, false, 0, nil
	return c
}

// fits reports whether the layout holds under other options. These may also state the columns that were detected, as the options of a
// later pass over a table do.
func (k *spooledLayout) fits(opts Options) bool {
	detected := fieldsByName(k.layout.schema)
	types := make(map[string]arrow.DataType, len(detected))
	for name, f := range detected {
		types[name] = f.Type
	}
	was := k.opts
	agrees := addsOnly(was.Types, opts.Types, types, func(a, b arrow.DataType) bool { return arrow.TypeEqual(a, b) }) &&
		addsOnly(was.Existing, opts.Existing, detected, arrow.Field.Equal) &&
		addsOnly(fieldsByName(was.topic), fieldsByName(opts.topic), detected, arrow.Field.Equal)
	opts.Types, opts.Existing, opts.topic, opts.stored = was.Types, was.Existing, was.topic, was.stored
	return agrees && k.layout.Rows > 0 && reflect.DeepEqual(was, opts)
}

// addsOnly reports whether after has all keys of before, and each of its entries is one of before or of allowed.
func addsOnly[V any](before, after, allowed map[string]V, equal func(a, b V) bool) bool {
	shared := 0
	for key, value := range after {
		old, wasThere := before[key]
		other, isAllowed := allowed[key]
		shared += boolToInt(wasThere)
		if (!wasThere || !equal(old, value)) && (!isAllowed || !equal(other, value)) {
			return false
		}
	}
	return shared == len(before)
}

// fieldsByName returns the fields of a schema, which may be nil.
func fieldsByName(schema *arrow.Schema) map[string]arrow.Field {
	fields := map[string]arrow.Field{}
	for i := 0; schema != nil && i < schema.NumFields(); i++ {
		fields[schema.Field(i).Name] = schema.Field(i)
	}
	return fields
}
