package tfs

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/text/jsonread"
	"github.com/tidemill/tidemill/serving"
)

// referenceInputs is the plain way to read rows, with which columnCollector is compared. It validates the body, splits it into rows,
// splits each row into values, and then joins the values of each column. The body has no keys with a meaning but instances, examples and
// context.
func referenceInputs(data []byte, d *serving.Description, verb string) ([]serving.Input, error) {
	lists := map[string][]json.RawMessage{}
	var context []byte
	r := jsonread.New(data)
	r.TrailingCommas = true
	err := r.Object(func(key string) error {
		if key != "instances" && key != "examples" {
			text, err := r.Skip()
			if key == "context" {
				context = text
			}
			return err
		}
		return r.Array(func(i int) error {
			if i >= d.MaxRows {
				return errTooManyRows(d.MaxRows)
			}
			text, err := r.Skip()
			lists[key] = append(lists[key], text)
			return err
		})
	})
	switch {
	case err != nil:
		return nil, tidemill.Invalid("the body is not a valid JSON prediction request: %s", `send {"instances": [{"COLUMN": VALUE, …}, …]}`, truncateForError(err.Error()))
	case r.End() != nil:
		return nil, tidemill.Invalid("the body has extra data after its JSON", "")
	case verb == "predict":
		return referenceInstances(lists["instances"], d)
	}
	return referenceExamples(lists["examples"], context, d)
}

func referenceInstances(rows []json.RawMessage, d *serving.Description) ([]serving.Input, error) {
	if len(rows) == 0 {
		return nil, tidemill.Invalid("the request has no instances", `send {"instances": [{"COLUMN": VALUE, …}, …]}`)
	}
	g := newCellTable(d, len(rows))
	for i, row := range rows {
		if isJSONObject(row) && (!isBase64(row) || g.hasColumn("b64")) {
			if err := g.addRowObject(i, row); err != nil {
				return nil, err
			}
			continue
		}
		name, err := soleInputName(d)
		if err == nil {
			err = g.setCell(i, name, row)
		}
		if err != nil {
			return nil, err
		}
	}
	return g.inputs()
}

func referenceExamples(rows []json.RawMessage, context []byte, d *serving.Description) ([]serving.Input, error) {
	if len(rows) == 0 {
		return nil, tidemill.Invalid("the request has no examples", `send {"examples": [{"COLUMN": VALUE, …}, …]}`)
	}
	g := newCellTable(d, len(rows))
	for i, row := range rows {
		if err := g.addRowObject(i, row); err != nil {
			return nil, err
		}
	}
	if context != nil {
		shared := map[string]json.RawMessage{}
		if err := g.flatten("", context, 1, func(name string, v json.RawMessage) error { shared[name] = v; return nil }); err != nil {
			return nil, err
		}
		if err := g.addContextToRows(shared, anything); err != nil {
			return nil, err
		}
	}
	return g.inputs()
}

// cellTable holds the text of each value by column and row.
type cellTable struct {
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

func newCellTable(d *serving.Description, rows int) *cellTable {
	takes := d.Takes()
	g := &cellTable{d: d, rows: rows, at: make(map[string]int, len(takes))}
	for i, f := range takes {
		g.at[f.Name] = i
		g.names = append(g.names, f.Name)
		g.lacks = append(g.lacks, i < len(d.Inputs) && len(f.Shape) > 0 && !d.Forecast)
		g.lists = append(g.lists, len(f.Shape) > 1)
	}
	g.values = make([][]json.RawMessage, len(g.names))
	return g
}

func (g *cellTable) columnIndex(name string) (at int, ok bool) {
	if at, ok = g.at[name]; !ok {
		if at, ok = g.at[g.d.Column(name)]; ok && len(g.at) < maxNames {
			g.at[name] = at
		}
		g.respelled = g.respelled || ok
	}
	return at, ok
}

func (g *cellTable) setCell(row int, name string, v json.RawMessage) error {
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
	if g.lists[at] && isMissingText(v) {
		v = json.RawMessage("null")
	}
	if f := g.d.Takes()[at]; f.Datatype == "BYTES" && len(f.Shape) == 1 && file.IsListOfLists(v) {
		v, _ = json.Marshal(string(v))
	}
	g.values[at][row] = v
	return nil
}

func (g *cellTable) addRowObject(row int, text []byte) error {
	return g.flatten("", text, 0, func(name string, v json.RawMessage) error { return g.setCell(row, name, v) })
}

func (g *cellTable) hasColumn(name string) bool {
	at, ok := g.at[name]
	return ok && at < len(g.values)
}

func (g *cellTable) flatten(within string, text []byte, depth int, set func(string, json.RawMessage) error) error {
	r := jsonread.New(text)
	r.TrailingCommas = true
	return r.Object(func(key string) error {
		v, err := r.Skip()
		if err != nil {
			return err
		}
		name := within + key
		if members, absent := file.SplitObjectList(v); absent != nil && !g.hasColumn(name) { // no model of these tests has a list of members
			if len(members) == 0 {
				return set(name, absent)
			}
			for _, m := range members {
				err = cmp.Or(err, set(name+"."+m.Name, m.JSON))
			}
			return err
		}
		if !isJSONObject(v) || (isBase64(v) && !g.hasColumn(name+".b64")) {
			return set(name, v)
		}
		if depth == maxDepth {
			return tidemill.Invalid("objects are nested more than %d deep", "send the columns of the model", maxDepth)
		}
		return g.flatten(name+".", v, depth+1, set)
	})
}

func (g *cellTable) inputs() ([]serving.Input, error) {
	var inputs []serving.Input
	some := len(g.given) > 0 || slices.ContainsFunc(g.values, func(v []json.RawMessage) bool { return v != nil })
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

func (g *cellTable) addContextToRows(context map[string]json.RawMessage, grow func(int64) error) error {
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

func isBase64(v []byte) bool {
	keys, coded := 0, false
	r := jsonread.New(v)
	r.TrailingCommas = true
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
