package zerofill

import (
	"maps"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file decides what a row of 0 has in the other columns: those that are not the label, the time, the key or joined. A column that is
// constant within each series is copied from the series' last row. A column that changes is taken from a row of the same step, if the step
// and a part of the key have determined it so far, as they do a promotion of all stores. Otherwise it is null.

const (
	// A column varies once it has changed more than once in seriesPerChange series. Fewer changes are corrections, such as a new
	// category for one product.
	seriesPerChange = 20
	// Only the first mostKeyColumns columns of a key are combined to parts, so that a uint64 has a bit for each part.
	mostKeyColumns = 6
)

// ColumnHistory is what the closed steps have shown about one of the other columns.
type ColumnHistory struct {
	// Changes counts the rows that differ from the previous row of their series, until Varies is true.
	Changes int  `json:"changes,omitempty"`
	Varies  bool `json:"varies,omitempty"`
	// Differs has bit p set if two rows of one step differed, although they agree in part p of the key.
	Differs uint64 `json:"differs,omitempty"`
}

// keyPart is a subset of the key's columns, with a bit for each in alphabetical order. 0 is the empty subset.
type keyPart uint

// stepGroup identifies the rows of a step that agree in a part of the key.
type stepGroup struct {
	part keyPart
	id   uint64
}

// otherColumns holds the rows of the step that was closed last, from which its rows of 0 take values.
type otherColumns struct {
	key    []string // the columns of the key in alphabetical order
	step   int64
	groups map[stepGroup]rows.RowRef // a row of each group; nil outside closeStep
	// filtered lists the columns that the job's condition reads. They are always copied, because a row of 0 must satisfy the condition.
	filtered []string
}

func newOtherColumns(d *Definition) otherColumns {
	return otherColumns{key: slices.Sorted(slices.Values(d.By)), filtered: expr.ReferencedColumns(d.Where)}
}

// parts returns the number of the key's parts. The whole key is none of them.
func (o *otherColumns) parts() keyPart { return 1<<min(len(o.key), mostKeyColumns) - 1 }

// isShared reports whether the step and some part of the key determine a column.
func (o *otherColumns) isShared(h ColumnHistory) bool { return h.Differs != 1<<o.parts()-1 }

func (o *otherColumns) isFiltered(name string) bool {
	return slices.ContainsFunc(o.filtered, func(read string) bool { return strings.EqualFold(read, name) })
}

// otherColumnsOf returns the names of the other columns of a row.
func (f *Filler) otherColumnsOf(r rows.RowRef) (names []string) {
	for _, field := range f.out.batches[r.Batch].Schema().Fields() {
		name := field.Name
		if name != f.def.Label && name != f.in.column && !slices.Contains(f.def.By, name) && !f.isJoined(name) && f.def.Keeps(name) {
			names = append(names, name)
		}
	}
	return names
}

// valueText returns a row's value as text, which does not change when a topic widens the column's type.
func (f *Filler) valueText(r rows.RowRef, name string) string {
	batch := f.out.batches[r.Batch]
	at := batch.Schema().FieldIndices(name)
	if len(at) == 0 {
		return array.NullValueStr
	}
	return batch.Column(at[0]).ValueStr(int(r.Row))
}

func (f *Filler) groupOf(r rows.RowRef, part keyPart) stepGroup {
	g := stepGroup{part: part}
	for k, name := range f.others.key {
		if part>>k&1 == 1 {
			for _, b := range []byte(f.valueText(r, name)) {
				g.id = tidemill.Mix(g.id ^ uint64(b))
			}
			g.id = tidemill.Mix(g.id + 1)
		}
	}
	return g
}

// observeStep updates f.Columns with the labelled rows of a step, before they are recorded. It keeps them for the step's rows of 0.
func (f *Filler) observeStep(step int64, all []row) {
	first := slices.IndexFunc(all, hasLabel)
	if first < 0 || f.def.RepeatsLastRow {
		return
	}
	names := f.otherColumnsOf(all[first].ref)
	if len(names) == 0 {
		return
	}
	histories := make([]ColumnHistory, len(names))
	for c, name := range names {
		histories[c] = f.Columns[name]
	}
	groups := map[stepGroup]rows.RowRef{}
	for _, r := range all {
		if !hasLabel(r) {
			continue
		}
		f.countChanges(r, names, histories)
		for part := range f.others.parts() {
			g := f.groupOf(r.ref, part)
			other, seen := groups[g]
			if !seen {
				groups[g] = r.ref
				continue
			}
			for c, name := range names {
				if h := &histories[c]; h.Differs>>part&1 == 0 && f.valueText(r.ref, name) != f.valueText(other, name) {
					h.Differs |= 1 << part
				}
			}
		}
	}
	f.others.step, f.others.groups = step, groups
	for c, name := range names {
		if histories[c] != f.Columns[name] {
			changed := map[string]ColumnHistory{} // a copy, because a saved Progress shares the map
			maps.Copy(changed, f.Columns)
			changed[name], f.Columns = histories[c], changed
		}
	}
}

// countChanges compares a row with the previous row of its series.
func (f *Filler) countChanges(r row, names []string, histories []ColumnHistory) {
	s := f.series[r.id]
	if s == nil {
		return
	}
	for c, name := range names {
		if h := &histories[c]; !h.Varies && f.valueText(r.ref, name) != f.valueText(s.template, name) {
			h.Changes++
			h.Varies = seriesPerChange*h.Changes > len(f.series)
		}
	}
}

// noRow stands for a null.
var noRow = ref(-1, 0)

// sourceOf returns the row from which a series takes a column's value in a step without a row of its own, or noRow.
func (f *Filler) sourceOf(s *seriesState, step int64, name string) rows.RowRef {
	h := f.Columns[name]
	if f.others.groups != nil && f.others.step == step && !f.others.isFiltered(name) {
		for part := range f.others.parts() {
			if h.Differs>>part&1 == 1 {
				continue
			}
			if r, ok := f.others.groups[f.groupOf(s.template, part)]; ok {
				return r
			}
		}
	}
	if h.Varies {
		return noRow
	}
	return s.template
}

// writeFilled writes a row for a step in which a series has none at hand.
func (f *Filler) writeFilled(s *seriesState, step, local int64, label float64) {
	if f.counts != nil {
		f.counts.addZeroRow(s, step)
		return
	}
	for name, h := range f.Columns {
		if h.Changes > 0 && !f.others.isFiltered(name) {
			f.out.replaceNext(name, f.sourceOf(s, step, name))
		}
	}
	f.out.addMade(s.template, local, label)
}

// withNullableColumns returns a schema whose columns may all be null.
func withNullableColumns(schema *arrow.Schema) *arrow.Schema {
	fields, metadata, changed := schema.Fields(), schema.Metadata(), false
	for i := range fields {
		changed = changed || !fields[i].Nullable
		fields[i].Nullable = true
	}
	if !changed {
		return schema
	}
	return arrow.NewSchema(fields, &metadata)
}
