package pipe

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A model takes its optional inputs (task.OptionalInputs) from the source's columns of those names, or else from the SELECT list, as in
// 5 AS "(top)".

// withSelectedInputs returns rows with the model's optional inputs that only the SELECT list has. computed holds the
// statement's computed columns. The caller releases the result.
func (h *transformer) withSelectedInputs(model string, batch arrow.RecordBatch, computed []arrow.Array) arrow.RecordBatch {
	batch.Retain()
	for _, f := range task.OptionalInputs(h.models[model].v.model.Spec()) {
		at := slices.IndexFunc(h.q.rec.Select, func(it Item) bool { return it.Name == f.Name })
		if at < 0 || batch.Schema().HasField(f.Name) {
			continue
		}
		var column arrow.Array
		if from := batch.Schema().FieldIndices(h.q.rec.Select[at].Column); len(from) > 0 {
			column = batch.Column(from[0])
		} else if k := slices.Index(h.q.computed.Names(), f.Name); k >= 0 {
			column = computed[k]
		} else {
			continue
		}
		wider := rows.WithColumns(batch, []string{f.Name}, []arrow.Array{column})
		batch.Release()
		batch = wider
	}
	return batch
}

// checkOptionalInputs checks the types of the optional inputs that the models get. selected is the schema of the SELECT list.
func (s *submission) checkOptionalInputs(selected *arrow.Schema) error {
	for i, it := range s.stmt.Items {
		if it.Model == "" {
			continue
		}
		for _, want := range task.OptionalInputs(s.models[it.Model]) {
			got, inSource := s.info.Schema.FieldsByName(want.Name)
			if !inSource {
				got, _ = selected.FieldsByName(want.Name)
			}
			switch {
			case len(got) == 0:
			case !inSource && windowed.IsAggregate(s.spec, want.Name):
				return s.stmt.ErrorAtSelectItem(i, fmt.Sprintf("model %s cannot take its input %q from a window of the same statement", it.Model, want.Name), "compute the window in an earlier pipe")
			case !fitsInput(got[0].Type, want):
				what := fmt.Sprintf("column %q is %s, and model %s takes %s", want.Name, rows.TypeName(got[0].Type), it.Model, rows.TypeName(want.Type))
				return s.stmt.ErrorAtSelectItem(i, what, "convert the column, or give it another name")
			}
		}
	}
	return nil
}

// fitsInput reports whether a column of type t can be an optional input. Items may be text or integers, whichever the model returns.
func fitsInput(t arrow.DataType, input arrow.Field) bool {
	want := input.Type
	list, isList := t.(arrow.ListLikeType)
	wanted, wantsList := want.(arrow.ListLikeType)
	if isList && wantsList {
		t, want = list.Elem(), wanted.Elem()
	}
	if input.Name == task.TopInput || input.Name == task.HistoryTimesColumn || want.ID() == arrow.BOOL {
		return isList == wantsList && t.ID() == want.ID()
	}
	return isList == wantsList && (feature.IsText(t) || arrow.IsInteger(t.ID()) || arrow.IsFloating(t.ID()))
}

// historyColumns returns the columns of a source from which a model with task.Catalogue finds a row's history. topic may be nil.
func historyColumns(s *tidemill.Spec, topic *arrow.Schema) (names []string) {
	for _, m := range s.Columns {
		if m.Name == s.Time.Column {
			names = expr.ReferencedColumns(m.Expr)
		}
	}
	if topic != nil && topic.HasField(task.HistoryColumn) {
		return names
	}
	return append(names, windowed.KeyColumns(s, task.Key(s), topic)...)
}

// checkHistoryKeys checks that the users of the source can be found in the topic of the model of item i. A key of another type
// would give each row an empty history.
func (s *submission) checkHistoryKeys(ctx context.Context, i int, m *tidemill.Spec) error {
	if own, ok := s.info.Schema.FieldsByName(task.HistoryColumn); ok {
		if !fitsInput(own[0].Type, arrow.Field{Type: arrow.ListOf(task.ItemType(m))}) {
			what := fmt.Sprintf("column %q is %s, and model %s takes a list of items", task.HistoryColumn, rows.TypeName(own[0].Type), m.Model)
			return s.stmt.ErrorAtSelectItem(i, what, "give the column another name in an earlier pipe")
		}
		return nil
	}
	l, err := follow.Open(ctx, s.pipes.cfg.Source, m)
	if err != nil {
		return fmt.Errorf("model %s reads its histories from topic %s: %w", m.Model, m.Stream.Topic, err)
	}
	defer l.Topic.Close()
	for _, name := range windowed.KeyColumns(m, task.Key(m), l.Info.Schema) {
		want, _ := l.Info.Schema.FieldsByName(name)
		got, _ := s.info.Schema.FieldsByName(name)
		if len(want) > 0 && len(got) > 0 && feature.IsText(want[0].Type) != feature.IsText(got[0].Type) {
			what := fmt.Sprintf("column %q is %s in topic %s, and %s in topic %s, where model %s finds its histories",
				name, rows.TypeName(got[0].Type), s.info.Name, rows.TypeName(want[0].Type), m.Stream.Topic, m.Model)
			return s.stmt.ErrorAtSelectItem(i, what, "convert the column with CAST in an earlier pipe")
		}
	}
	return nil
}
