package folder

import (
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/arrow/scalar"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// partitionValue is the name of a folder such as country=DE, without its escapes.
type partitionValue struct{ column, text string }

// IsPartitionName reports whether the name of a folder has the form COLUMN=VALUE.
func IsPartitionName(name string) bool { return strings.IndexByte(name, '=') > 0 }

// partitionValuesOf returns the values in the folders of a path. Of two folders with the same column, the inner one counts.
func partitionValuesOf(path string) (values []partitionValue) {
	for name := range strings.SplitSeq(filepath.ToSlash(filepath.Dir(path)), "/") {
		if !IsPartitionName(name) {
			continue
		}
		column, text, _ := strings.Cut(name, "=")
		v := partitionValue{unescape(column), unescape(text)}
		values = append(slices.DeleteFunc(values, func(outer partitionValue) bool { return outer.column == v.column }), v)
	}
	return values
}

// unescape decodes %2F and the like. A text such as 50% was not escaped, and stays as it is.
func unescape(text string) string {
	if decoded, err := url.PathUnescape(text); err == nil {
		return decoded
	}
	return text
}

// isNullIn reports whether the value is missing in a column of type t. Some writers spell a missing value NULL, which may also be a text.
func (v partitionValue) isNullIn(t arrow.DataType) bool {
	isText := t.ID() == arrow.STRING || t.ID() == arrow.LARGE_STRING
	return v.text == "" || v.text == "__HIVE_DEFAULT_PARTITION__" || (v.text == "NULL" && !isText)
}

// plainestType returns int64 or date32 if that type writes the value in the same way, and text otherwise.
func (v partitionValue) plainestType() arrow.DataType {
	if n, err := strconv.ParseInt(v.text, 10, 64); err == nil && strconv.FormatInt(n, 10) == v.text {
		return arrow.PrimitiveTypes.Int64
	}
	if _, err := time.Parse(time.DateOnly, v.text); err == nil {
		return arrow.FixedWidthTypes.Date32
	}
	return arrow.BinaryTypes.String
}

// inferPartitionTypes returns the type of each partition column that has a value in some part.
func inferPartitionTypes(parts []Part) map[string]arrow.DataType {
	types := map[string]arrow.DataType{}
	for _, p := range parts {
		for _, v := range p.partition {
			if v.isNullIn(arrow.PrimitiveTypes.Int64) {
				continue
			}
			t := v.plainestType()
			if earlier := types[v.column]; earlier != nil && earlier != t {
				t = arrow.BinaryTypes.String
			}
			types[v.column] = t
		}
	}
	return types
}

// constantColumn is a partition column of one part.
type constantColumn struct {
	partitionValue
	value scalar.Scalar
}

// withoutPartitionColumns returns the declared columns that the part's file must have.
func (p *Part) withoutPartitionColumns(declared []file.ColumnType) []file.ColumnType {
	return slices.DeleteFunc(slices.Clone(declared), func(c file.ColumnType) bool {
		return slices.ContainsFunc(p.partition, func(v partitionValue) bool { return v.column == c.Name })
	})
}

// constantColumns returns the partition columns of a part that its file does not hold itself. Their names and types follow opts.
func (t *Table) constantColumns(p *Part, own *arrow.Schema, opts *file.Options) (columns []constantColumn, err error) {
	if len(p.partition) == 0 {
		return nil, nil
	}
	known := colname.NewSet(opts.Names...)
	for _, v := range p.partition {
		if _, held := colname.Field(own, v.column); held {
			continue
		}
		to := t.partitionTypes[v.column]
		if to == nil {
			to = arrow.BinaryTypes.String
		}
		v.column, _ = known.Find(v.column)
		if at := slices.IndexFunc(opts.Columns, func(c file.ColumnType) bool { return c.Name == v.column }); at >= 0 {
			to = opts.Columns[at].Type
		} else if given := opts.Types[v.column]; given != nil {
			to = given
		}
		if to == nil { // the user has left the column out
			continue
		}
		value, err := v.parse(to)
		if err != nil {
			return nil, &tidemill.InputError{
				Place:  tidemill.Place{File: p.Name},
				What:   fmt.Sprintf("the folder's name gives column %q the value %q, which is not %s", v.column, v.text, rows.TypeName(to)),
				Remedy: fmt.Sprintf("rename the folder, or produce all parts into a new topic with %s: text in --schema", v.column),
			}
		}
		columns = append(columns, constantColumn{v, value})
	}
	return columns, nil
}

// parse returns the value as one of type to.
func (v partitionValue) parse(to arrow.DataType) (scalar.Scalar, error) {
	if v.isNullIn(to) {
		return scalar.MakeNullScalar(to), nil
	}
	b := array.NewBuilder(memory.DefaultAllocator, to)
	if err := b.AppendValueFromString(v.text); err != nil {
		return nil, err
	}
	return scalar.GetScalar(b.NewArray(), 0)
}
