package expr

import (
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// This file finds the columns that SCORE gives to a model.

// ColumnsForModelFiles returns the windowed aggregates, computed columns and renamed columns of s that a model file may read: all but
// lists and the scores of model files.
func ColumnsForModelFiles(s *tidemill.Spec) []tidemill.MemorySpec {
	scores := FileHashesByColumn(s)
	all := slices.DeleteFunc(slices.Clone(s.Columns), func(m tidemill.MemorySpec) bool { return scores[m.Name] != nil })
	for _, f := range Renames(s) {
		if f.MultiHot == nil && f.Length == 0 {
			all = append(all, tidemill.MemorySpec{Name: f.Name, Expr: QuoteIdentifier(f.Column)})
		}
	}
	return all
}

// Renames returns the features that give a column of the topic a new name, as "amount AS fee" does. It omits those whose name the job
// needs for another column.
func Renames(s *tidemill.Spec) []tidemill.FeatureSpec {
	computed := map[string]bool{}
	for i := range s.Columns {
		computed[s.Columns[i].Name] = true
	}
	reserved := append(s.LabelColumns(), s.Time.Column, s.Weight, "")
	return slices.DeleteFunc(slices.Clone(s.Features), func(f tidemill.FeatureSpec) bool {
		isCopy := f.Column != "" && f.Part == "" && !computed[f.Column]
		return !isCopy || strings.EqualFold(f.Name, f.Column) || computed[f.Name] || slices.Contains(reserved, f.Name)
	})
}

// offeredColumns returns the names of the topic's columns, and the names of the columns that only the job has.
func (b *programBuilder) offeredColumns() [][]string {
	topic := schemaWithoutAggregates(b.files.job, b.schema)
	var derived []string
	for _, m := range b.files.columns() {
		if !topic.HasField(m.Name) && m.Name != b.files.job.Label.Column {
			derived = append(derived, m.Name)
		}
	}
	return [][]string{colname.ListFromSchema(topic), derived}
}

// compileModelInputs compiles the inputs of a model. If one of them names a column that only the job has, the job's computed columns
// take the place of the topic's.
func (b *programBuilder) compileModelInputs(inputs []*Node) []typedRegister {
	offered, computed := b.offeredColumns(), map[string]string{}
	topic := colname.NewSet(offered[0]...)
	isDerived := func(n *Node) bool {
		_, inTopic := topic.Find(n.Name)
		return n.Op == OpColumn && !inTopic && slices.Contains(offered[1], n.Name)
	}
	if slices.ContainsFunc(inputs, isDerived) {
		for _, m := range b.files.columns() {
			computed[m.Name] = m.Expr
		}
		delete(computed, b.files.job.Label.Column)
	}
	values := make([]typedRegister, len(inputs))
	for i, input := range inputs {
		definition, err := Parse(computed[input.Name], b.files.job.Stream.Topic)
		if input.Op != OpColumn || err != nil {
			values[i] = b.compile(input)
			continue
		}
		definition.Walk(func(n *Node) { n.At = input.At })
		values[i] = b.compile(definition)
		values[i].n = input
	}
	return values
}

func (b *programBuilder) compileColumns(n *Node, names []string) []typedRegister {
	inputs := make([]*Node, len(names))
	for i, name := range names {
		inputs[i] = &Node{Op: OpColumn, Name: name, At: n.At}
	}
	return b.compileModelInputs(inputs)
}

// matchColumnName returns the column that a library calls name, or "" if there is none. It searches the lists of offeredColumns in
// turn. LightGBM writes spaces as underscores, and the letter case may differ.
func matchColumnName(offered [][]string, name string) string {
	for _, columns := range offered {
		for _, same := range []func(string) bool{
			func(s string) bool { return s == name },
			func(s string) bool { return strings.ReplaceAll(s, " ", "_") == name },
			func(s string) bool { return strings.EqualFold(strings.ReplaceAll(s, " ", "_"), name) },
		} {
			if at := slices.IndexFunc(columns, same); at >= 0 {
				return columns[at]
			}
		}
	}
	return ""
}
