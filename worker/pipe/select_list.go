package pipe

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// resolveColumns resolves the SELECT list into the target's columns, and returns their schema.
func (s *submission) resolveColumns(ctx context.Context) (*arrow.Schema, error) {
	topic := s.info.Schema
	derived := feature.SchemaWithComputedColumns(s.spec, windowed.ExtendSchema(s.spec, topic))
	own := func(name string) bool {
		return slices.ContainsFunc(s.stmt.Items, func(it sql.PipeSelectItem) bool { return it.Column != "*" && it.Name == name })
	}
	var fields []arrow.Field
	add := func(i int, it Item, t arrow.DataType) error {
		if slices.ContainsFunc(fields, func(f arrow.Field) bool { return f.Name == it.Name }) {
			return s.stmt.ErrorAtSelectItem(i, fmt.Sprintf("column %q is there already", it.Name), "give one of them another name")
		}
		s.rec.Select = append(s.rec.Select, it)
		f := arrow.Field{Name: it.Name, Type: t, Nullable: true}
		if from, _ := topic.FieldsByName(it.Column); len(from) > 0 && !s.rec.Reads.Former.NoLocalTimes {
			f.Metadata = rows.KeptMetadata(from[0]) // local times stay local, and units are kept
		}
		fields = append(fields, f)
		return nil
	}
	for i, it := range s.stmt.Items {
		var err error
		switch {
		case it.Column == "*":
			for _, f := range topic.Fields() {
				if !own(f.Name) && s.starSelects(&it, f.Name) && err == nil { // an explicit item of the same name replaces the source column
					err = add(i, Item{Name: f.Name, Column: f.Name}, f.Type)
				}
			}
		case it.Column != "":
			f, ferr := findColumn(topic, it.Column)
			if ferr != "" {
				return nil, s.stmt.ErrorAtSelectItem(i, fmt.Sprintf("topic %s has no column %q", s.info.Name, it.Column), ferr)
			}
			name := it.Name
			if name == it.Column {
				name = f.Name
			}
			err = add(i, Item{Name: name, Column: f.Name}, f.Type)
		case it.Later != nil:
			if err = s.checkLabelJoin(ctx, it.Later); err == nil {
				err = add(i, Item{Name: it.Name, Label: true}, it.Later.Query.Function.Type())
			}
		case it.Model != "":
			err = s.addPredictColumns(ctx, i, add)
		default:
			err = add(i, Item{Name: it.Name}, derived.Field(derived.FieldIndices(it.Name)[0]).Type)
		}
		if err != nil {
			return nil, err
		}
	}
	if s.rec.Reads.datesDeletes() {
		for _, name := range []string{lookup.DeletedAtColumn, lookup.KeyHashColumn} {
			if err := add(0, Item{Name: name, Change: true}, arrow.PrimitiveTypes.Int64); err != nil {
				return nil, err
			}
		}
	}
	schema := arrow.NewSchema(fields, nil)
	if _, err := rows.Check(schema); err != nil {
		return nil, s.stmt.ErrorAtSelectItem(0, err.Error(), "")
	}
	return schema, s.checkOptionalInputs(schema)
}

// starSelects reports whether an item such as * or c.* selects a column of the source.
func (s *submission) starSelects(it *sql.PipeSelectItem, column string) bool {
	l := lookup.Giving(s.rec.Reads.Lookups, column)
	switch {
	case slices.Contains(s.hidden, column), slices.Contains(s.stmt.Operands, column):
		return false
	case it.Table == sql.OwnColumns:
		return l == nil
	}
	return it.Table == "" || l != nil && l.Name == it.Table
}

// findColumn looks up a column by name, ignoring case if necessary. If there is no such column, it returns a remedy for
// the error message.
func findColumn(schema *arrow.Schema, name string) (f arrow.Field, remedy string) {
	if f, ok := colname.Field(schema, name); ok {
		return f, ""
	}
	names := colname.ListFromSchema(schema)
	if near := tidemill.Nearest(name, names); near != "" {
		return f, "did you mean " + expr.QuoteIdentifier(near) + "?"
	}
	return f, "there are " + strings.Join(names, ", ")
}
