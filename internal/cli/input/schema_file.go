package input

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// skipType is the type that drops a column in a schema file.
const skipType = "skip"

// ReadSchema reads a schema file, which has one NAME: TYPE per line.
func ReadSchema(name string) ([]file.ColumnType, error) {
	data, err := ReadFileWithLimit(name, "a schema file", maxSchemaBytes)
	if err != nil {
		return nil, err
	}
	var out []file.ColumnType
	lines := map[string]int{}
	names := append(rows.TypeNames(), skipType)
	for i, line := range strings.Split(string(bytes.TrimPrefix(data, []byte("\xEF\xBB\xBF"))), "\n") {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		place := tidemill.Place{File: name, Line: i + 1}
		bad := func(what, remedy string) error {
			return &tidemill.InputError{Place: place, What: what, Remedy: remedy}
		}
		at := strings.LastIndexByte(line, ':')
		if at < 1 {
			return nil, bad(fmt.Sprintf("%q is not a column definition", line), "write NAME: TYPE")
		}
		c := file.ColumnType{Name: strings.TrimSpace(line[:at]), Place: place}
		typ := strings.TrimSpace(line[at+1:])
		if c.Type = rows.TypeOf(typ); c.Type == nil && typ != skipType {
			remedy := "use " + strings.Join(names, ", ")
			if near := tidemill.Nearest(typ, names); near != "" {
				remedy = fmt.Sprintf("did you mean %q?", near)
			}
			return nil, bad(fmt.Sprintf("unknown type %q", typ), remedy)
		}
		if first := lines[c.Name]; first > 0 {
			return nil, bad(fmt.Sprintf("column %q is also defined in line %d", c.Name, first), "keep one of the two")
		}
		lines[c.Name] = i + 1
		out = append(out, c)
	}
	if len(out) == 0 {
		return nil, &tidemill.InputError{Place: tidemill.Place{File: name}, What: "the schema file is empty", Remedy: "write a line NAME: TYPE for each column"}
	}
	return out, nil
}
