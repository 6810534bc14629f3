package tfs

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/jsonread"
	"github.com/tidemill/tidemill/serving"
)

// maxWidth is the maximum number of elements in one row of a list column.
const maxWidth = 1 << 16

// restRequestBody is the parsed JSON of a predict, classify or regress request. Its parts are validated: they have no duplicate
// keys, and strings are UTF-8.
type restRequestBody struct {
	signature string
	instances []json.RawMessage // one element per row: an object of values, or a single value
	inputs    json.RawMessage   // an object of columns, or a single column
	examples  []json.RawMessage // one object per row
	context   json.RawMessage   // an object of values that all examples share
	quantiles json.RawMessage   // levels of the quantiles to return
	stale     bool              // whether rows beyond a forecast's horizon are answered
	rows      int               // maximum number of rows in a request
}

// parseRequestBody parses a request body. It stops with an error after the given maximum number of rows.
func parseRequestBody(data []byte, rows int) (*restRequestBody, error) {
	b := &restRequestBody{rows: rows}
	r := jsonread.New(data)
	err := r.Object(func(key string) (err error) {
		switch key {
		case "signature_name":
			b.signature, err = r.Text()
		case "instances":
			b.instances, err = readArrayElements(&r, rows)
		case "inputs":
			b.inputs, err = r.Skip()
		case "examples":
			b.examples, err = readArrayElements(&r, rows)
		case "quantiles", predict.StaleOutput:
			err = b.readOutputOptions(&r, key)
		case "context":
			b.context, err = r.Skip()
		default:
			_, err = r.Skip()
		}
		return err
	})
	if err != nil {
		return nil, tidemill.Invalid("the body is not a valid JSON prediction request: %s", `send {"instances": [{"COLUMN": VALUE, …}, …]}`, truncateForError(err.Error()))
	}
	if r.End() != nil {
		return nil, tidemill.Invalid("the body has extra data after its JSON", "")
	}
	return b, nil
}

func errTooManyRows(rows int) error {
	return tidemill.Invalid("more than %d rows", "send smaller batches, or raise serve.max_batch of the job", rows)
}

// readArrayElements returns the JSON text of each element of an array. It fails if their number exceeds the given maximum.
func readArrayElements(r *jsonread.Reader, most int) ([]json.RawMessage, error) {
	all := []json.RawMessage{}
	err := r.Array(func(i int) error {
		if i >= most {
			return errTooManyRows(most)
		}
		text, err := r.Skip()
		all = append(all, text)
		return err
	})
	return all, err
}

// columnCollector collects row values by column. It stores values only for the model's columns, and just the names of other
// columns, so that a small request cannot take much memory.
type columnCollector struct {
	d         *serving.Description
	rows      int
	at        map[string]int // column index, by each spelling of its name seen so far
	respelled bool           // some name was spelled differently from its column
	names     []string
	lacks     []bool              // whether the column may be filled with nulls if all rows lack it, indexed by column
	lists     []bool              // whether the column holds lists, indexed by column
	values    [][]json.RawMessage // values indexed by column and row; nil for a column without values
	given     []int               // number of rows with a value, for each name after the model's columns
}

func newColumnCollector(d *serving.Description, rows int) *columnCollector {
	takes := d.Takes()
	g := &columnCollector{d: d, rows: rows, at: make(map[string]int, len(takes))}
	for i, f := range takes {
		g.at[f.Name] = i
		g.names = append(g.names, f.Name)
		g.lacks = append(g.lacks, i < len(d.Inputs) && len(f.Shape) > 0 && !d.Forecast)
		g.lists = append(g.lists, len(f.Shape) > 1)
	}
	g.values = make([][]json.RawMessage, len(g.names))
	return g
}

// maxNames is the maximum number of column names in a request.
const maxNames = 4096

func errTooManyColumns() error {
	return tidemill.Invalid("the request has more than %d columns", "send only the model's columns", maxNames)
}

// columnIndex returns the index of the column that a name refers to.
func (g *columnCollector) columnIndex(name string) (at int, ok bool) {
	if at, ok = g.at[name]; !ok {
		if at, ok = g.at[g.d.Column(name)]; ok && len(g.at) < maxNames {
			g.at[name] = at
		}
		g.respelled = g.respelled || ok
	}
	return at, ok
}

// setCell stores the value of the named column in a row.
func (g *columnCollector) setCell(row int, name string, v json.RawMessage) error {
	at, ok := g.columnIndex(name)
	switch {
	case !ok && len(g.names) >= maxNames:
		return errTooManyColumns()
	case !ok:
		at = len(g.names)
		g.at[name] = at
		g.names, g.given = append(g.names, name), append(g.given, 0)
		fallthrough
	case at >= len(g.values):
		if !isJSONEmpty(v) {
			g.given[at-len(g.values)]++
		}
		return nil
	case g.values[at] == nil:
		g.values[at] = make([]json.RawMessage, g.rows)
	case g.respelled && g.values[at][row] != nil:
		return tidemill.Invalid("row %d has column %s twice", "give it once", row, strconv.Quote(truncateForError(g.names[at])))
	}
	g.values[at][row] = v
	return nil
}

// addRowObject stores the values of a row. Members of nested objects become columns such as user.plan, as they do in topics,
// so an event can be sent unchanged as a request.
func (g *columnCollector) addRowObject(row int, text []byte) error {
	return g.addObjectMembers(row, "", text, 0)
}

// maxDepth is the maximum nesting depth of objects in a row, the same as for input files.
const maxDepth = 32

func (g *columnCollector) addObjectMembers(row int, within string, text []byte, depth int) error {
	r := jsonread.New(text)
	return r.Object(func(key string) error {
		v, err := r.Skip()
		if err != nil {
			return err
		}
		name := within + key
		if _, own := g.at[name]; own || !isJSONObject(v) || isBase64(v) {
			return g.setCell(row, name, v)
		}
		if depth == maxDepth {
			return tidemill.Invalid("objects are nested more than %d deep", "send the columns of the model", maxDepth)
		}
		return g.addObjectMembers(row, name+".", v, depth+1)
	})
}

// inputs returns one input for each column name. A value that a row lacks is missing, whether or not other rows have
// it; only a forecast refuses such a row. Package serving rejects a request that has none of the model's columns.
func (g *columnCollector) inputs() ([]serving.Input, error) {
	var inputs []serving.Input
	some := slices.ContainsFunc(g.values, func(v []json.RawMessage) bool { return v != nil })
	for at, name := range g.names {
		if at >= len(g.values) {
			// pass on the unknown name: package serving ignores it, or suggests the intended column
			inputs = append(inputs, serving.Input{Name: name, Missing: g.rows - g.given[at-len(g.values)]})
			continue
		}
		if g.values[at] == nil {
			if !some || !g.lacks[at] {
				continue
			}
			g.values[at] = make([]json.RawMessage, g.rows)
		}
		for i, v := range g.values[at] {
			if v == nil && g.d.Forecast && at < len(g.d.Inputs) {
				return nil, tidemill.Invalid("row %d omits %s", task.OmittedInputAdvice, i, strconv.Quote(name))
			}
			if v == nil {
				g.values[at][i] = json.RawMessage("null")
			}
		}
		in, err := buildInput(name, g.values[at], g.lists[at])
		if err != nil {
			return nil, err
		}
		inputs = append(inputs, in)
	}
	return inputs, nil
}

// readObject reads a JSON object with at most maxNames members.
func readObject(text []byte) (map[string]json.RawMessage, error) {
	all := map[string]json.RawMessage{}
	r := jsonread.New(text)
	return all, r.Object(func(key string) (err error) {
		if len(all) == maxNames {
			return errTooManyColumns()
		}
		all[key], err = r.Skip()
		return err
	})
}

func parseArrayElements(text []byte, most int) ([]json.RawMessage, error) {
	r := jsonread.New(text)
	return readArrayElements(&r, most)
}

// predictInputs returns the inputs of a predict request, and reports whether the request uses the row format.
func (b *restRequestBody) predictInputs(d *serving.Description) (inputs []serving.Input, rows bool, err error) {
	switch {
	case b.instances != nil && b.inputs != nil:
		return nil, false, tidemill.Invalid("the request has instances and inputs", "send one of them")
	case b.inputs != nil:
		inputs, err = b.columnarInputs(d)
		return inputs, false, err
	case len(b.instances) == 0:
		return nil, false, tidemill.Invalid("the request has no instances", `send {"instances": [{"COLUMN": VALUE, …}, …]}`)
	}
	g := newColumnCollector(d, len(b.instances))
	for i, row := range b.instances {
		if isJSONObject(row) && !isBase64(row) {
			if err := g.addRowObject(i, row); err != nil {
				return nil, true, err
			}
			continue
		}
		name, err := soleInputName(d)
		if err == nil {
			err = g.setCell(i, name, row)
		}
		if err != nil {
			return nil, true, err
		}
	}
	inputs, err = g.inputs()
	return inputs, true, err
}

// exampleInputs returns the inputs of a classify or regress request.
func (b *restRequestBody) exampleInputs(d *serving.Description, grow func(int64) error) ([]serving.Input, error) {
	if len(b.examples) == 0 {
		return nil, tidemill.Invalid("the request has no examples", `send {"examples": [{"COLUMN": VALUE, …}, …]}`)
	}
	g := newColumnCollector(d, len(b.examples))
	for i, e := range b.examples {
		if err := g.addRowObject(i, e); err != nil {
			return nil, err
		}
	}
	if b.context != nil {
		shared, err := readObject(b.context)
		if err != nil {
			return nil, err
		}
		if err := g.addContextToRows(shared, grow); err != nil {
			return nil, err
		}
	}
	return g.inputs()
}

// addContextToRows adds the values of a request's "context" object to every row. No row may have its own value for these columns.
// The callback grow is called with the additional size.
func (g *columnCollector) addContextToRows(context map[string]json.RawMessage, grow func(int64) error) error {
	for _, name := range slices.Sorted(maps.Keys(context)) {
		at, ok := g.columnIndex(name)
		if ok && (at >= len(g.values) || slices.ContainsFunc(g.values[at], func(v json.RawMessage) bool { return v != nil })) {
			return tidemill.Invalid("an example has %s, and the context too", "give it once", strconv.Quote(truncateForError(name)))
		}
		if ok {
			if err := grow(int64(g.rows) * int64(len(context[name]))); err != nil {
				return fmt.Errorf("the context: %w", err)
			}
		}
		for i := range g.rows {
			if err := g.setCell(i, name, context[name]); err != nil {
				return err
			}
		}
	}
	return nil
}

// columnarInputs returns the inputs of a request in the columnar format.
func (b *restRequestBody) columnarInputs(d *serving.Description) ([]serving.Input, error) {
	named := map[string]json.RawMessage{}
	if isJSONObject(b.inputs) {
		var err error
		if named, err = readObject(b.inputs); err != nil {
			return nil, err
		}
	} else {
		name, err := soleInputName(d)
		if err != nil {
			return nil, err
		}
		named[name] = b.inputs
	}
	inputs, g := make([]serving.Input, 0, len(named)), newColumnCollector(d, 0)
	for name, text := range named {
		if !isJSONArray(text) {
			return nil, tidemill.Invalid("input %s is not an array", "send a value for each row", strconv.Quote(truncateForError(name)))
		}
		values, err := parseArrayElements(text, b.rows)
		if err != nil {
			return nil, fmt.Errorf("input %s: %w", strconv.Quote(truncateForError(name)), err)
		}
		at, ok := g.columnIndex(name)
		if !ok {
			// pass on the unknown name: package serving ignores it, or suggests the intended column
			inputs = append(inputs, serving.Input{Name: name, Missing: len(values) - len(slices.DeleteFunc(values, isJSONEmpty))})
			continue
		}
		in, err := buildInput(name, values, g.lists[at])
		if err != nil {
			return nil, err
		}
		inputs = append(inputs, in)
	}
	return inputs, nil
}

// buildListInput builds an input from one list or null per row. The lists may differ in length.
func buildListInput(in serving.Input, values []json.RawMessage) (serving.Input, error) {
	width := 0
	in.JSON = []byte{'['}
	for i, v := range values {
		if isJSONArray(v) {
			elements, err := parseArrayElements(v, maxWidth)
			if err != nil {
				return in, tidemill.Invalid("input %s: row %d has more than %d elements", "", strconv.Quote(truncateForError(in.Name)), i, maxWidth)
			}
			width = max(width, len(elements))
		} else if !isJSONNull(v) {
			return in, tidemill.Invalid("input %s: row %d is not a list", "write an array, or null", strconv.Quote(truncateForError(in.Name)), i)
		}
		if i > 0 {
			in.JSON = append(in.JSON, ',')
		}
		in.JSON = append(in.JSON, v...)
	}
	in.Shape, in.JSON = append(in.Shape, int64(width)), append(in.JSON, ']')
	return in, nil
}

// buildInput builds an input from one value per row. Unless the column holds lists, a client may write [x] for x.
func buildInput(name string, values []json.RawMessage, ofLists bool) (serving.Input, error) {
	in := serving.Input{Name: name, Shape: []int64{int64(len(values))}}
	if ofLists {
		return buildListInput(in, values)
	}
	encoded := slices.ContainsFunc(values, func(v json.RawMessage) bool { return isJSONObject(v) })
	if encoded {
		return buildBytesInput(in, values)
	}
	width, lists := 0, false
	for i, v := range values {
		if !isJSONArray(v) {
			if lists && !isJSONNull(v) {
				return in, tidemill.Invalid("input %s: row %d is not an array, but other rows are", "", strconv.Quote(truncateForError(name)), i)
			}
			continue
		}
		elements, err := parseArrayElements(v, maxWidth)
		if err != nil {
			return in, tidemill.Invalid("input %s: row %d has more than %d elements", "", strconv.Quote(truncateForError(name)), i, maxWidth)
		}
		if !lists && i > 0 && !isJSONNull(values[i-1]) || lists && len(elements) != width {
			return in, tidemill.Invalid("input %s: row %d has %d elements, but other rows have a different number", "send rows of one shape together", strconv.Quote(truncateForError(name)), i, len(elements))
		}
		width, lists = len(elements), true
	}
	if lists && width != 1 {
		in.Shape = append(in.Shape, int64(width))
	}
	in.JSON = []byte{'['}
	for i, v := range values {
		if i > 0 {
			in.JSON = append(in.JSON, ',')
		}
		if v = bytes.TrimSpace(v); lists && width == 1 && isJSONArray(v) {
			v = v[1 : len(v)-1] // unwrap [x] to x
		}
		in.JSON = append(in.JSON, v...)
	}
	in.JSON = append(in.JSON, ']')
	return in, nil
}

// buildBytesInput builds a BYTES input from values that are {"b64": "…"}, strings or null.
func buildBytesInput(in serving.Input, values []json.RawMessage) (serving.Input, error) {
	in.Datatype, in.Raw = "BYTES", []byte{}
	var missing []string
	for i, v := range values {
		var text []byte
		if isJSONNull(v) {
			missing = append(missing, strconv.Itoa(i))
		} else if isJSONObject(v) {
			coded, err := readObject(v)
			if err != nil || len(coded) != 1 || coded["b64"] == nil {
				return in, tidemill.Invalid("input %s: row %d is an object other than {\"b64\": …}", "", strconv.Quote(truncateForError(in.Name)), i)
			}
			if json.Unmarshal(coded["b64"], &text) != nil || isJSONNull(coded["b64"]) { // encoding/json decodes base64 into a []byte
				return in, tidemill.Invalid("input %s: row %d is not valid base64", "", strconv.Quote(truncateForError(in.Name)), i)
			}
		} else {
			var plain *string
			if json.Unmarshal(v, &plain) != nil || plain == nil {
				return in, tidemill.Invalid("input %s: row %d is neither text nor {\"b64\": …}", "", strconv.Quote(truncateForError(in.Name)), i)
			}
			text = []byte(*plain)
		}
		in.Raw = binary.LittleEndian.AppendUint32(in.Raw, uint32(len(text)))
		in.Raw = append(in.Raw, text...)
	}
	in.Nulls = strings.Join(missing, ",")
	return in, nil
}

func firstNonSpaceByte(v []byte) byte {
	if v = bytes.TrimSpace(v); len(v) > 0 {
		return v[0]
	}
	return 0
}

func isJSONObject(v []byte) bool { return firstNonSpaceByte(v) == '{' }
func isJSONArray(v []byte) bool  { return firstNonSpaceByte(v) == '[' }
func isJSONNull(v []byte) bool   { c := firstNonSpaceByte(v); return c == 'n' || c == 'N' } // NaN is treated like null

// isJSONEmpty reports whether a value is null, an empty text or an empty list.
func isJSONEmpty(v json.RawMessage) bool {
	return isJSONNull(v) || string(v) == `""` || string(v) == "[]"
}

// isBase64 reports whether an object encodes bytes, that is, whether "b64" is its only key.
func isBase64(v []byte) bool {
	keys, coded := 0, false
	r := jsonread.New(v)
	err := r.Object(func(key string) error {
		if keys++; keys > 1 {
			return errors.New("a row") // stop early: an object with a second key is a row
		}
		coded = key == "b64"
		_, err := r.Skip()
		return err
	})
	return err == nil && coded
}

// encodePredictions encodes an answer as a JSON array with one value per row.
func encodePredictions(a *serving.Answer) json.RawMessage {
	b := []byte{'['}
	for i := range a.Rows {
		if i > 0 {
			b = append(b, ',')
		}
		row := a.Values[i*a.Outputs : (i+1)*a.Outputs]
		if a.Offset != 0 {
			b = appendNumber(b, a.Offset+float64(row[0]))
			continue
		}
		if a.Outputs == 1 {
			b = appendNumber(b, row[0])
			continue
		}
		b = append(b, '[')
		for k, x := range row {
			if k > 0 {
				b = append(b, ',')
			}
			b = appendNumber(b, x)
		}
		b = append(b, ']')
	}
	return append(b, ']')
}

// appendNumber appends the shortest text that parses back to x, which must be finite.
func appendNumber[T float32 | float64](b []byte, x T) []byte {
	text, err := json.Marshal(x)
	if err != nil {
		panic(fmt.Sprintf("a prediction is not finite: %v", x))
	}
	return append(b, text...)
}
