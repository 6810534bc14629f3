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
	"github.com/tidemill/tidemill/internal/jsonread"
	"github.com/tidemill/tidemill/serving"
)

// maxWidth is the most elements of a row of a column of lists.
const maxWidth = 1 << 16

// body is the JSON of a request to predict, classify or regress. Its parts are checked: no key comes twice, and texts are UTF-8.
type body struct {
	signature string
	instances []json.RawMessage // a row each: an object of values, or one value
	inputs    json.RawMessage   // an object of columns, or one column
	examples  []json.RawMessage // a row each, an object
	context   json.RawMessage   // an object of values that all examples share
	rows      int               // that a request may have
}

// parse reads a body for a model that takes so many rows at most. More than that are not kept.
func parse(data []byte, rows int) (*body, error) {
	b := &body{rows: rows}
	r := jsonread.New(data)
	err := r.Object(func(key string) (err error) {
		switch key {
		case "signature_name":
			b.signature, err = r.Text()
		case "instances":
			b.instances, err = elements(&r, rows)
		case "inputs":
			b.inputs, err = r.Skip()
		case "examples":
			b.examples, err = elements(&r, rows)
		case "context":
			b.context, err = r.Skip()
		default:
			_, err = r.Skip()
		}
		return err
	})
	if err != nil {
		return nil, tidemill.Invalid("the body is no JSON that predicts: %s", `send {"instances": [{"COLUMN": VALUE, …}, …]}`, shorten(err.Error()))
	}
	if r.End() != nil {
		return nil, tidemill.Invalid("the body goes on after its JSON", "")
	}
	return b, nil
}

func tooMany(rows int) error {
	return tidemill.Invalid("more than %d rows", "send smaller batches, or raise serve.max_batch of the job", rows)
}

// elements reads an array, of which it keeps the texts, most at most.
func elements(r *jsonread.Reader, most int) ([]json.RawMessage, error) {
	all := []json.RawMessage{}
	err := r.Array(func(i int) error {
		if i >= most {
			return tooMany(most)
		}
		text, err := r.Skip()
		all = append(all, text)
		return err
	})
	return all, err
}

// grid collects the values of rows by column: of columns that the model has, and the names of others alone, so that little text does not
// become much memory.
type grid struct {
	d         *serving.Description
	rows      int
	at        map[string]int // places of columns, by each spelling that has occurred
	respelled bool           // a name had another spelling than its column
	names     []string
	lacks     []bool              // by place: rows may lack the column
	lists     []bool              // by place: the column holds lists
	values    [][]json.RawMessage // by place and row; nil without any
}

func newGrid(d *serving.Description, rows int) *grid {
	takes := d.Takes()
	g := &grid{d: d, rows: rows, at: make(map[string]int, len(takes))}
	for i, f := range takes {
		g.at[f.Name] = i
		g.names = append(g.names, f.Name)
		g.lacks = append(g.lacks, i < len(d.Inputs) && len(f.Shape) > 0)
		g.lists = append(g.lists, len(f.Shape) > 1)
	}
	g.values = make([][]json.RawMessage, len(g.names))
	return g
}

// mostNames is how many names of columns a request may have.
const mostNames = 4096

func manyNames() error {
	return tidemill.Invalid("the request has more than %d columns", "send those of the model", mostNames)
}

// place returns the place of the column that a name means.
func (g *grid) place(name string) (at int, ok bool) {
	if at, ok = g.at[name]; !ok {
		if at, ok = g.at[g.d.Column(name)]; ok && len(g.at) < mostNames {
			g.at[name] = at
		}
		g.respelled = g.respelled || ok
	}
	return at, ok
}

// set notes a value.
func (g *grid) set(row int, name string, v json.RawMessage) error {
	at, ok := g.place(name)
	switch {
	case !ok && len(g.names) >= mostNames:
		return manyNames()
	case !ok:
		g.at[name] = len(g.names)
		g.names = append(g.names, name)
		return nil
	case at >= len(g.values):
		return nil
	case g.values[at] == nil:
		g.values[at] = make([]json.RawMessage, g.rows)
	case g.respelled && g.values[at][row] != nil:
		return tidemill.Invalid("row %d has column %s twice", "give it once", row, strconv.Quote(shorten(g.names[at])))
	}
	g.values[at][row] = v
	return nil
}

// object notes the values of a row. Members of objects in it are columns such as user.plan, as in topics: an event is a request as it is.
func (g *grid) object(row int, text []byte) error { return g.members(row, "", text, 0) }

// mostDeep is how deep objects of an event may lie in each other, as in files.
const mostDeep = 32

func (g *grid) members(row int, within string, text []byte, depth int) error {
	r := jsonread.New(text)
	return r.Object(func(key string) error {
		v, err := r.Skip()
		if err != nil {
			return err
		}
		name := within + key
		if _, own := g.at[name]; own || !object(v) || isBase64(v) {
			return g.set(row, name, v)
		}
		if depth == mostDeep {
			return tidemill.Invalid("objects lie more than %d deep", "send the columns of the model", mostDeep)
		}
		return g.members(row, name+".", v, depth+1)
	})
}

// inputs makes a column of each name. A value that a row lacks is missing there, whether other rows have it or not; serving refuses a
// request that has no column of the model at all.
func (g *grid) inputs() ([]serving.Input, error) {
	var inputs []serving.Input
	some := slices.ContainsFunc(g.values, func(v []json.RawMessage) bool { return v != nil })
	for at, name := range g.names {
		if at >= len(g.values) {
			inputs = append(inputs, serving.Input{Name: name}) // serving ignores it, or says which name was meant
			continue
		}
		if g.values[at] == nil {
			if !some || !g.lacks[at] {
				continue
			}
			g.values[at] = make([]json.RawMessage, g.rows)
		}
		for i, v := range g.values[at] {
			if v == nil {
				g.values[at][i] = json.RawMessage("null")
			}
		}
		in, err := column(name, g.values[at], g.lists[at])
		if err != nil {
			return nil, err
		}
		inputs = append(inputs, in)
	}
	return inputs, nil
}

// few reads a small object.
func few(text []byte) (map[string]json.RawMessage, error) {
	all := map[string]json.RawMessage{}
	r := jsonread.New(text)
	return all, r.Object(func(key string) (err error) {
		if len(all) == mostNames {
			return manyNames()
		}
		all[key], err = r.Skip()
		return err
	})
}

func elementsOf(text []byte, most int) ([]json.RawMessage, error) {
	r := jsonread.New(text)
	return elements(&r, most)
}

// predicted returns the inputs of a request to predict, and whether it has them by rows.
func (b *body) predicted(d *serving.Description) (inputs []serving.Input, rows bool, err error) {
	switch {
	case b.instances != nil && b.inputs != nil:
		return nil, false, tidemill.Invalid("the request has instances and inputs", "send one of them")
	case b.inputs != nil:
		inputs, err = b.columns(d)
		return inputs, false, err
	case len(b.instances) == 0:
		return nil, false, tidemill.Invalid("the request has no instances", `send {"instances": [{"COLUMN": VALUE, …}, …]}`)
	}
	g := newGrid(d, len(b.instances))
	for i, row := range b.instances {
		if object(row) && !isBase64(row) {
			if err := g.object(i, row); err != nil {
				return nil, true, err
			}
			continue
		}
		name, err := only(d)
		if err == nil {
			err = g.set(i, name, row)
		}
		if err != nil {
			return nil, true, err
		}
	}
	inputs, err = g.inputs()
	return inputs, true, err
}

// exampled returns the inputs of a request to classify or regress.
func (b *body) exampled(d *serving.Description, grow func(int64) error) ([]serving.Input, error) {
	if len(b.examples) == 0 {
		return nil, tidemill.Invalid("the request has no examples", `send {"examples": [{"COLUMN": VALUE, …}, …]}`)
	}
	g := newGrid(d, len(b.examples))
	for i, e := range b.examples {
		if err := g.object(i, e); err != nil {
			return nil, err
		}
	}
	if b.context != nil {
		shared, err := few(b.context)
		if err != nil {
			return nil, err
		}
		if err := g.share(shared, grow); err != nil {
			return nil, err
		}
	}
	return g.inputs()
}

// share gives every row the values of a context, which none may have itself. grow is told what the rows have more by that.
func (g *grid) share(context map[string]json.RawMessage, grow func(int64) error) error {
	for _, name := range slices.Sorted(maps.Keys(context)) {
		at, ok := g.place(name)
		if ok && (at >= len(g.values) || slices.ContainsFunc(g.values[at], func(v json.RawMessage) bool { return v != nil })) {
			return tidemill.Invalid("an example has %s, and the context too", "give it once", strconv.Quote(shorten(name)))
		}
		if ok {
			if err := grow(int64(g.rows) * int64(len(context[name]))); err != nil {
				return fmt.Errorf("the context: %w", err)
			}
		}
		for i := range g.rows {
			if err := g.set(i, name, context[name]); err != nil {
				return err
			}
		}
	}
	return nil
}

// columns returns the inputs of a request that has them by columns.
func (b *body) columns(d *serving.Description) ([]serving.Input, error) {
	named := map[string]json.RawMessage{}
	if object(b.inputs) {
		var err error
		if named, err = few(b.inputs); err != nil {
			return nil, err
		}
	} else {
		name, err := only(d)
		if err != nil {
			return nil, err
		}
		named[name] = b.inputs
	}
	inputs, g := make([]serving.Input, 0, len(named)), newGrid(d, 0)
	for name, text := range named {
		if !list(text) {
			return nil, tidemill.Invalid("input %s is no array", "send a value for each row", strconv.Quote(shorten(name)))
		}
		values, err := elementsOf(text, b.rows)
		if err != nil {
			return nil, fmt.Errorf("input %s: %w", strconv.Quote(shorten(name)), err)
		}
		at, ok := g.place(name)
		if !ok {
			inputs = append(inputs, serving.Input{Name: name}) // serving ignores it, or says which name was meant
			continue
		}
		in, err := column(name, values, g.lists[at])
		if err != nil {
			return nil, err
		}
		inputs = append(inputs, in)
	}
	return inputs, nil
}

// listColumn makes an input of a list or a null for each row. The lists may differ in length.
func listColumn(in serving.Input, values []json.RawMessage) (serving.Input, error) {
	width := 0
	in.JSON = []byte{'['}
	for i, v := range values {
		if list(v) {
			elements, err := elementsOf(v, maxWidth)
			if err != nil {
				return in, tidemill.Invalid("input %s: row %d has more than %d elements", "", strconv.Quote(shorten(in.Name)), i, maxWidth)
			}
			width = max(width, len(elements))
		} else if !null(v) {
			return in, tidemill.Invalid("input %s: row %d is no list", "write an array, or null", strconv.Quote(shorten(in.Name)), i)
		}
		if i > 0 {
			in.JSON = append(in.JSON, ',')
		}
		in.JSON = append(in.JSON, v...)
	}
	in.Shape, in.JSON = append(in.Shape, int64(width)), append(in.JSON, ']')
	return in, nil
}

// column makes an input of one value a row. For a column that holds no lists, a client may write [x] for x.
func column(name string, values []json.RawMessage, ofLists bool) (serving.Input, error) {
	in := serving.Input{Name: name, Shape: []int64{int64(len(values))}}
	if ofLists {
		return listColumn(in, values)
	}
	encoded := slices.ContainsFunc(values, func(v json.RawMessage) bool { return object(v) })
	if encoded {
		return binaries(in, values)
	}
	width, lists := 0, false
	for i, v := range values {
		if !list(v) {
			if lists && !null(v) {
				return in, tidemill.Invalid("input %s: row %d is no array, and others are", "", strconv.Quote(shorten(name)), i)
			}
			continue
		}
		elements, err := elementsOf(v, maxWidth)
		if err != nil {
			return in, tidemill.Invalid("input %s: row %d has more than %d elements", "", strconv.Quote(shorten(name)), i, maxWidth)
		}
		if !lists && i > 0 && !null(values[i-1]) || lists && len(elements) != width {
			return in, tidemill.Invalid("input %s: row %d has %d elements, and others have another number", "send rows of one shape together", strconv.Quote(shorten(name)), i, len(elements))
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
		if v = bytes.TrimSpace(v); lists && width == 1 && list(v) {
			v = v[1 : len(v)-1] // [x] is x
		}
		in.JSON = append(in.JSON, v...)
	}
	in.JSON = append(in.JSON, ']')
	return in, nil
}

// binaries makes an input of values that are {"b64": "…"}, text or null.
func binaries(in serving.Input, values []json.RawMessage) (serving.Input, error) {
	in.Datatype, in.Raw = "BYTES", []byte{}
	var missing []string
	for i, v := range values {
		var text []byte
		if null(v) {
			missing = append(missing, strconv.Itoa(i))
		} else if object(v) {
			coded, err := few(v)
			if err != nil || len(coded) != 1 || coded["b64"] == nil {
				return in, tidemill.Invalid("input %s: row %d is no {\"b64\": …} alone", "", strconv.Quote(shorten(in.Name)), i)
			}
			if json.Unmarshal(coded["b64"], &text) != nil || null(coded["b64"]) { // bytes are base64 in JSON
				return in, tidemill.Invalid("input %s: row %d is no base64", "", strconv.Quote(shorten(in.Name)), i)
			}
		} else {
			var plain *string
			if json.Unmarshal(v, &plain) != nil || plain == nil {
				return in, tidemill.Invalid("input %s: row %d is neither text nor {\"b64\": …}", "", strconv.Quote(shorten(in.Name)), i)
			}
			text = []byte(*plain)
		}
		in.Raw = binary.LittleEndian.AppendUint32(in.Raw, uint32(len(text)))
		in.Raw = append(in.Raw, text...)
	}
	in.Nulls = strings.Join(missing, ",")
	return in, nil
}

func first(v []byte) byte {
	if v = bytes.TrimSpace(v); len(v) > 0 {
		return v[0]
	}
	return 0
}

func object(v []byte) bool { return first(v) == '{' }
func list(v []byte) bool   { return first(v) == '[' }
func null(v []byte) bool   { c := first(v); return c == 'n' || c == 'N' } // NaN

// isBase64 reports whether an object stands for bytes: {"b64": …} alone.
func isBase64(v []byte) bool {
	keys, coded := 0, false
	r := jsonread.New(v)
	err := r.Object(func(key string) error {
		if keys++; keys > 1 {
			return errors.New("a row") // whose other keys need not be read for this
		}
		coded = key == "b64"
		_, err := r.Skip()
		return err
	})
	return err == nil && coded
}

// predictions writes an answer as JSON values, a row each.
func predictions(a *serving.Answer) json.RawMessage {
	b := []byte{'['}
	for i := range a.Rows {
		if i > 0 {
			b = append(b, ',')
		}
		row := a.Values[i*a.Outputs : (i+1)*a.Outputs]
		if a.Offset != 0 {
			b = number(b, a.Offset+float64(row[0]))
			continue
		}
		if a.Outputs == 1 {
			b = number(b, row[0])
			continue
		}
		b = append(b, '[')
		for k, x := range row {
			if k > 0 {
				b = append(b, ',')
			}
			b = number(b, x)
		}
		b = append(b, ']')
	}
	return append(b, ']')
}

// number writes the shortest text that reads back as x; predictions are finite.
func number[T float32 | float64](b []byte, x T) []byte {
	text, err := json.Marshal(x)
	if err != nil {
		panic(fmt.Sprintf("a prediction is not finite: %v", x))
	}
	return append(b, text...)
}
