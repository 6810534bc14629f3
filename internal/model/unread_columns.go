package model

import "github.com/apache/arrow-go/v18/arrow"

// UnreadColumns returns the names of the topic's columns whose values training never reads.
func (m *Model) UnreadColumns() map[string]bool {
	read := map[string]bool{}
	for _, name := range m.Plan.TrainingColumns() {
		read[name] = true
	}
	if m.Memory != nil {
		for _, name := range m.Memory.SourceColumnNames() {
			read[name] = true
		}
	}
	var kept []arrow.Field
	unread := map[string]bool{}
	for _, f := range m.Schema.Fields() {
		if read[f.Name] {
			kept = append(kept, f)
		} else {
			unread[f.Name] = true
		}
	}
	if len(unread) == 0 {
		return nil
	}
	// A column that is wrongly listed would silently be trained on as missing. A job that compiles without the columns
	// cannot read them.
	if _, _, err := CompileFeaturesAndWindows(m.Spec, arrow.NewSchema(kept, nil)); err != nil {
		return nil
	}
	return unread
}
