package route

import (
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// FindLookups returns the look-ups that give columns of a job's topic, with the names that these have there. A column is looked up if
// pipes only copy it, its key and its time. others lists the topic's other columns that depend on a join, which requests must send.
func FindLookups(s *tidemill.StreamSpec, schema *arrow.Schema, pipes []wire.PipeStatus) (lookups []tidemill.Lookup, others []string) {
	// Both maps lead from the columns of the topic being traced to columns of the job's topic.
	copies, dependents := map[string][]string{}, map[string][]string{}
	for _, name := range colname.ListFromSchema(schema) {
		copies[name], dependents[name] = []string{name}, []string{name}
	}
	topic, external := s.Topic, s.Kafka != nil
	for depth := 0; depth < maxPipes && !external; depth++ {
		writers := pipesWritingTo(topic, pipes)
		if len(writers) != 1 {
			break
		}
		p := &writers[0].Step
		if writers[0].Zeros == nil { // the pipe for rows of 0 copies all columns
			copies, dependents = namesInInput(p, copies, false), namesInInput(p, dependents, true)
		}
		for _, l := range slices.Backward(p.Lookups) {
			for _, c := range l.Columns {
				others = append(others, dependents[c.Name]...)
			}
			if l, ok := renameLookup(l, copies); ok {
				lookups = slices.Insert(lookups, 0, l)
			}
			for _, c := range l.Columns { // an earlier pipe cannot have written this column
				delete(dependents, c.Name)
			}
		}
		topic, external = p.Topic, p.Kafka != nil
	}
	slices.Sort(others)
	return lookups, slices.DeleteFunc(slices.Compact(others), func(name string) bool { return lookup.Giving(lookups, name) != nil })
}

// namesInInput returns a map like names, whose keys are the input columns that a pipe copies to the keys of names. With computed, they
// also are those from which it computes them.
func namesInInput(p *tidemill.PipeStep, names map[string][]string, computed bool) map[string][]string {
	in := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if _, copied := p.Copies[name]; !copied && !computed {
			continue
		}
		for _, from := range inputColumnsFor(p, []string{name}) {
			in[from] = append(in[from], names[name]...)
		}
	}
	return in
}

// renameLookup returns l with the names that its columns have in the job's topic. ok is false if that topic lacks a key, the time, or all
// joined columns.
func renameLookup(l tidemill.Lookup, names map[string][]string) (_ tidemill.Lookup, ok bool) {
	ok = true
	rename := func(name string) string {
		all := names[name]
		switch {
		case name == "" || slices.Contains(all, name):
			return name
		case len(all) == 0:
			ok = false
			return ""
		}
		return all[0]
	}
	by, columns := l.By, l.Columns
	l.At, l.By, l.Columns = rename(l.At), nil, nil
	for _, name := range by {
		l.By = append(l.By, rename(name))
	}
	for _, c := range columns {
		for _, name := range names[c.Name] {
			c.Name = name
			l.Columns = append(l.Columns, c)
		}
	}
	return l, ok && len(l.Columns) > 0
}
