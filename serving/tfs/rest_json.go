package tfs

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/text/jsonread"
	"github.com/tidemill/tidemill/serving"
)

// maxWidth is the maximum number of elements in one row of a list column.
const maxWidth = 1 << 16

// restRequestBody is the parsed JSON of a predict, classify or regress request. Its parts are validated: rows have no duplicate
// keys, and strings are UTF-8.
type restRequestBody struct {
	signature string
	instances *columnCollector // the rows, each an object of values or a single value; nil if the key is absent
	inputs    json.RawMessage  // an object of columns, or a single column
	examples  *columnCollector // the rows, each an object of values; nil if the key is absent
	context   json.RawMessage  // an object of values that all examples share
	quantiles json.RawMessage  // levels of the quantiles to return
	stale     bool             // whether rows beyond a forecast's horizon are answered
}

// parseRequestBody parses the body of a request to the described version. It fails only if the JSON is malformed or has too many rows.
func parseRequestBody(data []byte, d *serving.Description) (*restRequestBody, error) {
	b := new(restRequestBody)
	r := jsonread.New(data)
	r.TrailingCommas = true
	err := r.Object(func(key string) (err error) {
		switch key {
		case "signature_name":
			b.signature, err = r.Text()
		case "instances":
			b.instances = newColumnCollector(d)
			err = b.instances.readRows(&r, len(data), b.instances.readInstance)
		case "inputs":
			b.inputs, err = r.Skip()
		case "examples":
			b.examples = newColumnCollector(d)
			err = b.examples.readRows(&r, len(data), b.examples.readExample)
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

// release frees the memory of the body's rows for other requests. The inputs that were made from them become invalid.
func (b *restRequestBody) release() {
	b.instances.release()
	b.examples.release()
}

func errTooManyRows(rows int) error {
	return tidemill.Invalid("more than %d rows", "send smaller batches, or raise serve.max_batch of the job", rows)
}

// parseArrayElements returns the JSON text of each element of an array. It fails if their number exceeds the given maximum.
func parseArrayElements(text []byte, most int) ([]json.RawMessage, error) {
	r := jsonread.New(text)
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

// predictInputs returns the inputs of a predict request, and reports whether the request uses the row format.
func (b *restRequestBody) predictInputs(d *serving.Description) (inputs []serving.Input, rows bool, err error) {
	switch {
	case b.instances != nil && b.inputs != nil:
		return nil, false, tidemill.Invalid("the request has instances and inputs", "send one of them")
	case b.inputs != nil:
		inputs, err = b.columnarInputs(d)
		return inputs, false, err
	case b.instances == nil || b.instances.rows == 0:
		return nil, false, tidemill.Invalid("the request has no instances", `send {"instances": [{"COLUMN": VALUE, …}, …]}`)
	}
	inputs, err = b.instances.inputs()
	return inputs, true, err
}

// exampleInputs returns the inputs of a classify or regress request.
func (b *restRequestBody) exampleInputs(grow func(int64) error) ([]serving.Input, error) {
	g := b.examples
	if g == nil || g.rows == 0 {
		return nil, tidemill.Invalid("the request has no examples", `send {"examples": [{"COLUMN": VALUE, …}, …]}`)
	}
	if b.context != nil && g.err == nil {
		shared, err := g.readContext(b.context)
		if err != nil {
			return nil, err
		}
		if err := g.addContextToRows(shared, grow); err != nil {
			return nil, err
		}
	}
	return g.inputs()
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
	inputs, g := make([]serving.Input, 0, len(named)), newColumnCollector(d)
	for name, text := range named {
		if !isJSONArray(text) {
			return nil, tidemill.Invalid("input %s is not an array", "send a value for each row", strconv.Quote(truncateForError(name)))
		}
		values, err := parseArrayElements(text, d.MaxRows)
		if err != nil {
			return nil, fmt.Errorf("input %s: %w", strconv.Quote(truncateForError(name)), err)
		}
		at, ok := g.columnIndex(name)
		if !ok {
			// pass on the unknown name: package serving ignores it, or suggests the intended column
			in := serving.Input{Name: name}
			for row, v := range values {
				if isJSONEmpty(v) {
					in.Missing++
				} else if d.Logged {
					in.Cells = append(in.Cells, serving.Cell{Row: row, JSON: v})
				}
			}
			inputs = append(inputs, in)
			continue
		}
		in, err := buildInput(name, values, g.columns[at].list)
		if err != nil {
			return nil, err
		}
		inputs = append(inputs, in)
	}
	return inputs, nil
}

// buildListInput builds an input from one list or null per row. The lists may differ in length.
func buildListInput(in serving.Input, values []json.RawMessage) (serving.Input, error) {
	width, encoded := 0, false
	in.JSON = []byte{'['}
	for i, v := range values {
		if isJSONArray(v) {
			elements, err := parseArrayElements(v, maxWidth)
			if err != nil {
				return in, tidemill.Invalid("input %s: row %d has more than %d elements", "", strconv.Quote(truncateForError(in.Name)), i, maxWidth)
			}
			width = max(width, len(elements))
			encoded = encoded || slices.ContainsFunc(elements, func(e json.RawMessage) bool { return isJSONObject(e) })
		} else if !isJSONNull(v) {
			return in, tidemill.Invalid("input %s: row %d is not a list", "write an array, or null", strconv.Quote(truncateForError(in.Name)), i)
		}
		if i > 0 {
			in.JSON = append(in.JSON, ',')
		}
		in.JSON = append(in.JSON, v...)
	}
	in.Shape, in.JSON = append(in.Shape, int64(width)), append(in.JSON, ']')
	if encoded {
		return buildBytesListInput(in, values)
	}
	return in, nil
}

// buildBytesListInput replaces the JSON of a list input with bytes, for lists that have elements of the form {"b64": "…"}.
func buildBytesListInput(in serving.Input, lists []json.RawMessage) (serving.Input, error) {
	var all []json.RawMessage
	lengths := slices.Repeat([]string{"-1"}, len(lists))
	for i, list := range lists {
		if elements, err := parseArrayElements(list, maxWidth); err == nil { // any other row is null
			all, lengths[i] = append(all, elements...), strconv.Itoa(len(elements))
		}
	}
	in.JSON, in.Lengths = nil, strings.Join(lengths, ",")
	return buildBytesInput(in, all)
}

// buildInput builds an input from one value per row. Unless the column holds lists, a client may write [x] for x.
func buildInput(name string, values []json.RawMessage, ofLists bool) (serving.Input, error) {
	in := serving.Input{Name: name, Shape: []int64{int64(len(values))}}
	if ofLists {
		return buildListInput(in, values)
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
	for i, v := range values {
		if v = bytes.TrimSpace(v); width == 1 && isJSONArray(v) {
			values[i] = v[1 : len(v)-1] // unwrap [x] to x
		}
	}
	if slices.ContainsFunc(values, func(v json.RawMessage) bool { return isJSONObject(v) }) {
		return buildBytesInput(in, values)
	}
	in.JSON = []byte{'['}
	for i, v := range values {
		if i > 0 {
			in.JSON = append(in.JSON, ',')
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
	if size := math.Abs(float64(x)); size > 1e-5 && size < 1e20 { // encoding/json writes these without an exponent too
		return strconv.AppendFloat(b, float64(x), 'f', -1, reflect.TypeFor[T]().Bits())
	}
	text, err := json.Marshal(x)
	if err != nil {
		panic(fmt.Sprintf("a prediction is not finite: %v", x))
	}
	return append(b, text...)
}
