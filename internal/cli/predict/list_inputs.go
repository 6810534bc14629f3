package predict

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// CSV has no lists. A cell of a list input holds a JSON list, as --output and tidemill features write it, or else a single element.

// listColumnType returns the type with which a list input is read, or nil if the type is to be inferred.
func (q *modelSession) listColumnType(in oipclient.Input, required bool) arrow.DataType {
	format := q.opts.Format
	if format == "" {
		format, _ = file.FormatFromExtension(q.name) // the content decides for an unknown extension
	}
	element := arrowTypes[in.Datatype]
	switch {
	case format == file.CSV || format == file.TSV:
		return arrow.BinaryTypes.String
	case format == file.JSONL && in.Datatype == "UINT64":
		return arrow.ListOf(arrow.PrimitiveTypes.Uint64)
	case !required:
		return nil
	case element == nil:
		return arrow.ListOf(arrow.PrimitiveTypes.Int64)
	}
	return arrow.ListOf(element)
}

// parseListColumns returns the rows of a chunk with lists in place of the text columns that are list inputs. Their elements stay text,
// which the serving node converts. The caller releases the result.
func (q *modelSession) parseListColumns(c file.Chunk) (arrow.RecordBatch, error) {
	fields, columns := c.Rows.Schema().Fields(), slices.Clone(c.Rows.Columns())
	inputs := slices.Concat(q.signature.Wants, q.signature.Fills)
	for k, f := range fields {
		texts, ok := columns[k].(*array.String)
		if !ok || !slices.ContainsFunc(inputs, func(in oipclient.Input) bool { return in.List && in.Name == f.Name }) {
			continue
		}
		lists, bad := parseLists(texts)
		if lists == nil {
			return nil, tidemill.Invalid("%s: row %d has a malformed list in column %q", `write it in JSON, as in ["a", "b"]`, q.name, c.First+int64(bad)+1, f.Name)
		}
		defer lists.Release()
		fields[k].Type, columns[k] = lists.DataType(), lists
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, c.Rows.NumRows()), nil
}

// parseLists converts texts to lists of text. If one is malformed, it returns nil and its index. The caller releases the result.
func parseLists(texts *array.String) (lists arrow.Array, bad int) {
	b := array.NewListBuilder(memory.DefaultAllocator, arrow.BinaryTypes.String)
	defer b.Release()
	values := b.ValueBuilder().(*array.StringBuilder)
	for i := range texts.Len() {
		text := texts.Value(i)
		b.Append(texts.IsValid(i) && text != "")
		if !strings.HasPrefix(text, "[") {
			if texts.IsValid(i) && text != "" {
				values.Append(text)
			}
			continue
		}
		var elements []json.RawMessage
		if json.Unmarshal([]byte(text), &elements) != nil {
			return nil, i
		}
		for _, e := range elements {
			value := string(e) // a number keeps all of its digits
			switch {
			case e[0] == '[' || e[0] == '{' || e[0] == '"' && json.Unmarshal(e, &value) != nil:
				return nil, i
			case e[0] == 'n':
				values.AppendNull()
			default:
				values.Append(value)
			}
		}
	}
	return b.NewArray(), 0
}
