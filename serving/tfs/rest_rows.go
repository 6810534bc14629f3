package tfs

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/text/jsonread"
	"github.com/tidemill/tidemill/serving"
)

// columnCollector turns the rows of a request into columns, in the same pass that validates the JSON. It copies each value to the JSON
// array of its column, which package serving decodes. It stores values only for the model's columns, and just the names of other
// columns, so that a small request cannot take much memory. For the request log, it also refers to their values in the body.
type columnCollector struct {
	d         *serving.Description
	rows      int
	columns   []collectedColumn // the model's columns, and then the other names in the request
	known     int               // number of the model's columns
	at        map[string]int    // index into columns, by each spelling of a name seen so far; see the method lookUp
	next      int               // index of the column that the next key most likely names
	respelled bool              // some name was spelled differently from its column
	// context receives the values in place of the current row, while the request's "context" object is read.
	context map[string]json.RawMessage

	// err is the first problem with a row's content. Reading continues after it, because malformed JSON is reported first.
	err error

	// These buffers are reused by later requests; see the method release.
	memory []byte // the first bytes of each column's text
	result []serving.Input
	layout jsonread.Layout // the keys of the previous row
}

// collectors holds released collectors. For a request with one wide row, allocating a collector costs more than reading the row.
var collectors = sync.Pool{New: func() any { return new(columnCollector) }}

// release lets another request reuse g, which may be nil. The inputs that g has returned become invalid.
func (g *columnCollector) release() {
	if g == nil || cap(g.layout) > maxNames { // the buffers of an unusual request are not kept
		return
	}
	clear(g.columns)
	clear(g.result)
	clear(g.layout[:cap(g.layout)])
	*g = columnCollector{columns: g.columns[:0], memory: g.memory, result: g.result[:0], layout: g.layout[:0]}
	collectors.Put(g)
}

// collectedColumn holds the values that the rows of a request have for one name.
type collectedColumn struct {
	name     string
	list     bool   // the column holds lists
	isText   bool   // the column holds one text per row
	fillable bool   // the column is filled with nulls if all rows lack it
	valued   bool   // for a name that is not the model's: some value would give the topic a column
	nested   bool   // some value is an array or an object
	text     []byte // the JSON array of the values so far, without its closing bracket
	rows     int    // number of values in text; for a name that is not the model's, the number of rows with a value
	last     int    // length of text without its last value
	omitted  int    // 1 plus the first row that lacks the column; 0 if there is none

	cells []serving.Cell // for a name that is not the model's: its values, if the server logs requests
}

func newColumnCollector(d *serving.Description) *columnCollector {
	g := collectors.Get().(*columnCollector)
	g.d = d
	g.known = len(d.Inputs) + len(d.Optional)
	g.columns = slices.Grow(g.columns, g.known)
	for _, f := range d.Inputs {
		g.columns = append(g.columns, collectedColumn{name: f.Name, list: len(f.Shape) > 1, isText: len(f.Shape) == 1 && f.Datatype == "BYTES", fillable: len(f.Shape) > 0 && !d.Forecast})
	}
	for _, f := range d.Optional {
		g.columns = append(g.columns, collectedColumn{name: f.Name, list: len(f.Shape) > 1})
	}
	return g
}

// cellBytes is the size of a serving.Cell.
const cellBytes = 32

// maxNames is the maximum number of column names in a request.
const maxNames = 4096

func errTooManyColumns() error {
	return tidemill.Invalid("the request has more than %d columns", "send only the model's columns", maxNames)
}

// readRows reads an array of rows with the function readRow, in a body of the given size in bytes.
func (g *columnCollector) readRows(r *jsonread.Reader, size int, readRow func(*jsonread.Reader) error) error {
	// The columns start with equal shares of one allocation. A column that needs more grows by itself.
	g.memory = slices.Grow(g.memory, min(size, 1<<20))
	share := cap(g.memory) / max(g.known, 1)
	for i := range g.known {
		g.columns[i].text = g.memory[i*share : i*share : (i+1)*share]
	}
	return r.Array(func(i int) error {
		if i >= g.d.MaxRows {
			return errTooManyRows(g.d.MaxRows)
		}
		g.rows = i + 1
		g.next = 0
		return readRow(r)
	})
}

// reject records a problem with a row, unless there is an earlier one.
func (g *columnCollector) reject(err error) {
	if g.err == nil {
		g.err = err
	}
}

// readInstance reads a row of a predict request: an object of values, or the value of the model's only input.
func (g *columnCollector) readInstance(r *jsonread.Reader) error {
	if r.Next() == '{' && (!startsBase64(*r) || g.hasColumn("b64")) {
		return g.readMembers(r, "", 0)
	}
	name, err := soleInputName(g.d)
	if err != nil {
		g.reject(err)
	}
	return g.readCell(r, []byte(name))
}

// readExample reads a row of a classify or regress request, which must be an object.
func (g *columnCollector) readExample(r *jsonread.Reader) error {
	if r.Next() == '{' {
		return g.readMembers(r, "", 0)
	}
	text, err := r.Skip()
	row := jsonread.New(text)
	g.reject(row.ErrorAtOffset("an object is expected"))
	return err
}

// maxDepth is the maximum nesting depth of objects in a row, the same as for input files.
const maxDepth = 32

// readMembers reads an object in the current row. Members of nested objects become columns such as user.plan, as they do in topics, so
// an event can be sent unchanged as a request.
func (g *columnCollector) readMembers(r *jsonread.Reader, prefix string, depth int) error {
	var previous *jsonread.Layout
	if depth == 0 {
		previous = &g.layout
	}
	return r.MembersLike(previous, func(name []byte) error {
		if g.err != nil {
			_, err := r.Skip()
			return err
		}
		if prefix != "" {
			name = append([]byte(prefix), name...)
		}
		if r.Next() != '{' {
			return g.readCell(r, name)
		}
		if startsBase64(*r) && !g.hasColumn(string(name)+".b64") {
			return g.readCell(r, name)
		}
		if depth == maxDepth {
			g.reject(tidemill.Invalid("objects are nested more than %d deep", "send the columns of the model", maxDepth))
		}
		return g.readMembers(r, string(name)+".", depth+1)
	})
}

// startsBase64 reports whether the object that r is about to read encodes bytes, that is, whether "b64" is its only key. It takes a copy
// of the reader, and stops at the first other key.
func startsBase64(r jsonread.Reader) bool {
	coded := false
	err := r.Members(func(key []byte) error {
		if coded = string(key) == "b64"; !coded {
			return errOtherKey
		}
		_, err := r.Skip()
		return err
	})
	return err == nil && coded
}

var errOtherKey = errors.New("a key other than b64")

// readCell reads the value of the named column in the current row. A list of objects gives one list per member, as it does in topics.
func (g *columnCollector) readCell(r *jsonread.Reader, name []byte) error {
	v, err := r.Skip()
	if err != nil {
		return err
	}
	var members []file.MemberList
	var absent []byte
	if v[0] == '[' && !g.hasColumn(string(name)) {
		members, absent = file.SplitObjectList(v)
	}
	if absent == nil {
		g.storeCell(name, v)
		return nil
	}
	prefix := string(name) + "."
	for i := range g.known {
		member, isWithin := strings.CutPrefix(g.columns[i].name, prefix)
		if isWithin && g.columns[i].list && !slices.ContainsFunc(members, func(m file.MemberList) bool { return strings.EqualFold(m.Name, member) }) {
			g.storeCell([]byte(g.columns[i].name), absent)
		}
	}
	for _, m := range members {
		g.storeCell([]byte(prefix+m.Name), m.JSON)
	}
	if len(members) == 0 {
		g.storeCell(name, absent)
	}
	return nil
}

// storeCell stores the value of the named column in the current row, or in the context.
func (g *columnCollector) storeCell(name, v []byte) {
	switch {
	case g.err != nil:
	case g.context == nil:
		g.err = g.setCell(g.rows-1, name, v)
	case len(g.context) == maxNames:
		g.err = errTooManyColumns()
	default:
		g.context[string(name)] = v
	}
}

// hasColumn reports whether the model has a column with exactly this name.
func (g *columnCollector) hasColumn(name string) bool {
	at, ok := g.lookUp(name)
	return ok && at < g.known
}

// lookUp returns the index of the column with exactly this name, or with a spelling seen before. It builds the map on first use, because
// rows that list the model's columns in their order do not need it.
func (g *columnCollector) lookUp(name string) (at int, ok bool) {
	if g.at == nil {
		g.at = make(map[string]int, g.known)
		for i := range g.known {
			g.at[g.columns[i].name] = i
		}
	}
	at, ok = g.at[name]
	return at, ok
}

// columnIndex returns the index of the column that a name refers to.
func (g *columnCollector) columnIndex(name string) (at int, ok bool) {
	if at, ok = g.lookUp(name); !ok {
		if at, ok = g.at[g.d.Column(name)]; ok && len(g.at) < maxNames {
			g.at[name] = at
		}
		g.respelled = g.respelled || ok
	}
	return at, ok
}

// findOrAddColumn returns the index of the column that a name refers to. It adds a name that is not the model's.
func (g *columnCollector) findOrAddColumn(name []byte) (int, error) {
	if g.next < len(g.columns) && g.columns[g.next].name == string(name) {
		return g.next, nil
	}
	if at, ok := g.at[string(name)]; ok { // unlike the call below, this does not copy the name
		return at, nil
	}
	if at, ok := g.columnIndex(string(name)); ok {
		return at, nil
	}
	if len(g.columns) >= maxNames {
		return 0, errTooManyColumns()
	}
	g.at[string(name)] = len(g.columns)
	g.columns = append(g.columns, collectedColumn{name: string(name)})
	return len(g.columns) - 1, nil
}

// setCell stores the value of the named column in a row. The column must have no value in a later row.
func (g *columnCollector) setCell(row int, name, v []byte) error {
	at, err := g.findOrAddColumn(name)
	if err != nil {
		return err
	}
	g.next = at + 1
	c := &g.columns[at]
	switch {
	case at >= g.known:
		if !isJSONEmpty(v) {
			c.rows++
			c.valued = c.valued || (len(name) > 0 && file.GivesColumn(v))
			if g.d.Logged {
				c.cells = append(c.cells, serving.Cell{Row: row, JSON: v})
			}
		}
		return nil
	case c.rows > row && g.respelled:
		return tidemill.Invalid("row %d has column %s twice", "give it once", row, strconv.Quote(truncateForError(c.name)))
	case c.rows > row: // the row has both a.b and a member b of a; the later one counts
		c.text = c.text[:c.last]
		c.rows--
	}
	if c.list && isMissingText(v) {
		v = []byte("null")
	}
	if c.isText && file.IsListOfLists(v) { // a topic stores such a list as its text
		v, _ = json.Marshal(string(v))
	}
	c.padTo(row)
	c.add(v)
	return nil
}

// isMissingText reports whether a JSON value is a text such as "" or "NA", which a topic takes for a missing list.
func isMissingText(v []byte) bool {
	return v[0] == '"' && (len(v) == 2 || file.IsMissingValue(arrow.Null, v[1:len(v)-1]))
}

// add appends the value of the next row.
func (c *collectedColumn) add(v []byte) {
	before := byte(',')
	if c.rows == 0 {
		before = '['
	}
	c.last = len(c.text)
	c.text = append(append(c.text, before), v...)
	c.nested = c.nested || v[0] == '[' || v[0] == '{'
	c.rows++
}

// padTo adds nulls until the column has n rows.
func (c *collectedColumn) padTo(n int) {
	for c.rows < n {
		if c.omitted == 0 {
			c.omitted = c.rows + 1
		}
		c.add([]byte("null"))
	}
}

// readContext returns the values of a request's "context" object, by their column names.
func (g *columnCollector) readContext(text []byte) (map[string]json.RawMessage, error) {
	r := jsonread.New(text)
	g.context, r.TrailingCommas = map[string]json.RawMessage{}, true
	err := g.readMembers(&r, "", 1)
	return g.context, cmp.Or(err, g.err)
}

// addContextToRows adds the values of a request's "context" object to every row. No row may have its own value for these columns.
// The callback grow is called with the additional size.
func (g *columnCollector) addContextToRows(context map[string]json.RawMessage, grow func(int64) error) error {
	for _, name := range slices.Sorted(maps.Keys(context)) {
		at, ok := g.columnIndex(name)
		if ok && (at >= g.known || g.columns[at].rows > 0) {
			return tidemill.Invalid("an example has %s, and the context too", "give it once", strconv.Quote(truncateForError(name)))
		}
		size := 0
		if ok {
			size = len(context[name])
		} else if g.d.Logged {
			size = cellBytes
		}
		if err := grow(int64(g.rows) * int64(size)); err != nil {
			return fmt.Errorf("the context: %w", err)
		}
		for i := range g.rows {
			if err := g.setCell(i, []byte(name), context[name]); err != nil {
				return err
			}
		}
	}
	return nil
}

// inputs returns one input for each column name. A value that a row lacks is missing, whether or not other rows have
// it; only a forecast refuses such a row. Package serving rejects a request that has no name at all.
func (g *columnCollector) inputs() ([]serving.Input, error) {
	if g.err != nil {
		return nil, g.err
	}
	g.result = slices.Grow(g.result, len(g.columns))
	shape := []int64{int64(g.rows)}
	others := g.columns[g.known:]
	hasInput := slices.ContainsFunc(g.columns[:g.known], func(c collectedColumn) bool { return c.rows > 0 })
	some := hasInput || len(others) > 0
	for at := range g.known {
		c := &g.columns[at]
		if c.rows == 0 && !(some && c.fillable) {
			continue
		}
		c.padTo(g.rows)
		if c.omitted > 0 && g.d.Forecast && at < len(g.d.Inputs) {
			return nil, tidemill.Invalid("row %d omits %s", task.OmittedInputAdvice, c.omitted-1, strconv.Quote(c.name))
		}
		in, err := c.input(shape)
		if err != nil {
			return nil, err
		}
		in.Omitted = c.omitted > 0
		g.result = append(g.result, in)
	}
	for _, c := range others {
		// pass on the unknown name: package serving ignores it, or suggests the intended column
		in := serving.Input{Name: c.name, Missing: g.rows - c.rows, Cells: c.cells}
		if !c.valued {
			in.Member = serving.EmptyMember
		} else if hasInput {
			in.Member = serving.NewMember
		}
		g.result = append(g.result, in)
	}
	return g.result, nil
}

// input returns the complete column as an input. shape is the shape of a column with one value per row.
func (c *collectedColumn) input(shape []int64) (serving.Input, error) {
	text := append(c.text, ']')
	if !c.list && !c.nested {
		return serving.Input{Name: c.name, Shape: shape, JSON: text}, nil
	}
	values, err := parseArrayElements(text, c.rows)
	if err != nil {
		return serving.Input{}, err
	}
	return buildInput(c.name, values, c.list)
}
