package pipe

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/route"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// surveyRows is the number of events that a submit joins, to find a join that matches nothing.
const surveyRows = 1 << 14

// withoutJoinedColumns returns the spec and the selected columns from which the columns of a source in Kafka are chosen.
func (s *submission) withoutJoinedColumns(selected []string) (*tidemill.Spec, []string) {
	if len(s.stmt.Joins) == 0 {
		return s.spec, selected
	}
	read := slices.DeleteFunc(used.Columns(s.spec), func(name string) bool {
		return slices.ContainsFunc(s.spec.Columns, func(m tidemill.MemorySpec) bool { return m.Name == name })
	})
	return &tidemill.Spec{Stream: s.spec.Stream, Time: s.spec.Time, Former: s.spec.Former}, slices.DeleteFunc(slices.Concat(selected, read), s.stmt.IsJoinedColumn)
}

// joinTables resolves the statement's joins and those of its models, and gives s.from and s.info the joined columns.
func (s *submission) joinTables(ctx context.Context) (err error) {
	r := &s.rec.Reads
	open := func(name string) (lookup.Input, error) {
		table, info, err := tables.OpenInput(ctx, s.pipes.cfg.Source, name)
		if err != nil {
			return table, err
		}
		if r.Tables == nil {
			r.Tables = map[string]JoinedTable{}
		}
		r.Tables[name] = JoinedTable{Identity: info.Identity, Known: info.Next}
		return table, nil
	}
	var schema *arrow.Schema
	resolver := lookup.Resolver{Events: tables.InputOf(ctx, s.from, s.info), Open: open, Job: s.spec}
	if r.Lookups, schema, err = s.stmt.ResolveJoins(&resolver); err != nil {
		return err
	}
	s.notes = append(s.notes, resolver.Notes...)
	if err := s.addLookupsOfModels(schema, open); err != nil || len(r.Lookups) == 0 {
		return err
	}
	if err := s.checkPipesThatFillTables(ctx); err != nil {
		return err
	}
	if s.joined, err = s.pipes.joinSource(ctx, s.rec, s.from, s.waitingOffsets); err != nil {
		return err
	}
	s.from = s.joined
	s.info.Schema, err = s.joined.Schema(s.info.Schema)
	return err
}

// waitingOffsets returns the offsets from which the submitted pipe will read.
func (s *submission) waitingOffsets(context.Context) (tidemill.Cut, error) {
	if begin := s.begin.Load(); begin != nil {
		return *begin, nil
	}
	return nil, nil
}

// addLookupsOfModels adds the look-ups whose columns the models in PREDICT have and the rows lack. It adds all their columns, because a
// later version may read others.
func (s *submission) addLookupsOfModels(schema *arrow.Schema, open func(string) (lookup.Input, error)) error {
	r := &s.rec.Reads
	own := len(r.Lookups)
	for i, it := range s.stmt.Items {
		m := s.models[it.Model]
		if m == nil {
			continue
		}
		lacking := slices.DeleteFunc(used.Columns(m), func(name string) bool {
			return s.info.Schema.HasField(name) || lookup.Giving(r.Lookups[:own], name) != nil
		})
		needed, _ := lookup.Needed(m.Stream.Lookups, lacking)
		for _, l := range m.Stream.Lookups {
			same := func(o tidemill.Lookup) bool { return o.Name == l.Name }
			if !slices.ContainsFunc(needed, same) || slices.ContainsFunc(r.Lookups, func(o tidemill.Lookup) bool { return lookup.Same(o, l) }) {
				continue
			}
			if slices.ContainsFunc(r.Lookups, same) {
				return s.stmt.ErrorAtSelectItem(i, fmt.Sprintf("model %s joins %s in another way than the rest of the statement", it.Model, l.Name), "score with it in a pipe of its own")
			}
			for _, name := range append(slices.Clone(l.By), l.At) {
				if name != "" && !schema.HasField(name) {
					return s.stmt.ErrorAtSelectItem(i, fmt.Sprintf("model %s needs the column %q to look up topic %s, and topic %s does not have it", it.Model, name, l.Topic, s.info.Name),
						"read a topic that has the keys and the time, or the joined columns")
				}
			}
			table, err := open(l.Topic)
			if err != nil {
				return fmt.Errorf("model %s: %w", it.Model, err)
			}
			before := schema.NumFields()
			if schema, err = lookup.Extend(schema, &l, table.Schema); err != nil {
				return err
			}
			r.Lookups, s.hidden = append(r.Lookups, l), append(s.hidden, colname.ListFromSchema(schema)[before:]...)
		}
	}
	return nil
}

// checkPipesThatFillTables refuses a table behind a label join, and a copy that has lost deletes unasked. It notes a copy that would skip changes.
func (s *submission) checkPipesThatFillTables(ctx context.Context) error {
	pipes, err := s.pipes.List(ctx)
	if err != nil {
		return err
	}
	for i := range s.stmt.Joins {
		j := &s.stmt.Joins[i]
		if route.LabelJoinDelay(j.Topic, pipes) > 0 {
			return s.stmt.ErrorAtJoin(i, fmt.Sprintf("a label join fills topic %s, so its history would show labels before they were known", j.Topic),
				"use a window over the label, or join the topic of the labels themselves")
		}
		for k := range pipes {
			p := &pipes[k]
			if p.Into != j.Topic || p.Step.Kafka == nil || j.Aggregate != nil || p.State == tidemill.JobCancelled {
				continue
			}
			if p.Step.Kafka.Updates == tidemill.ChangeSkip {
				s.notes = append(s.notes, fmt.Sprintf("pipe %s skips updates, so table %s never changes; submit it without stream.kafka.updates", p.Name, j.Topic))
			}
			if err := s.checkDeletesAreCopied(i, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkDeletesAreCopied refuses join i if the pipe p, which fills its table from Kafka, skips deletes unasked and its source has them.
// A compacted topic is taken to have them, because its tombstones are not counted. Any other source may get some, which is worth a note.
func (s *submission) checkDeletesAreCopied(i int, p *wire.PipeStatus) error {
	k := p.Step.Kafka
	if k.Tombstones || k.Deletes == tidemill.ChangeSkip || k.Format == tidemill.KafkaArrow {
		return nil
	}
	what := fmt.Sprintf("pipe %s skips deletes, so deleted keys stay in table %s", p.Name, p.Into)
	if k.Deletes != "" || s.earlier != nil || (!k.Compacted && p.Skipped[tidemill.Deleted] == 0) {
		s.notes = append(s.notes, what+"; give it a column "+lookup.DeletedColumn)
		return nil
	}
	remedy := "copy the table into a new topic with a column " + lookup.DeletedColumn
	if k.Format != tidemill.KafkaCSV { // that format has no such setting
		remedy += "; to keep deleted keys, submit that pipe with stream.kafka.deletes = 'skip'"
	}
	return s.stmt.ErrorAtJoin(i, what, remedy)
}

// surveyJoins reads the tables and joins a sample of the events. It refuses a table that is beyond memory or has lost rows, and a join
// that finds nothing, unless rows that are still to come may explain that. Other findings become notes.
func (s *submission) surveyJoins(ctx context.Context) error {
	if s.joined == nil {
		return nil
	}
	s.begin.Store(new(s.rec.Cut.Clone()))
	loaded, err := s.joined.Tables().Sync(ctx)
	if errors.Is(err, tables.ErrTooLarge) {
		return tidemill.Invalid("%v", "", err)
	} else if err != nil {
		return err
	}
	if err := s.joined.Tables().Lost(); err != nil && s.earlier == nil {
		return tidemill.Invalid("%v, so the join would be incomplete", "produce the table into a new topic; to join only its remaining rows, copy them to a new topic with a pipe", err)
	}
	info := s.info
	info.First = info.First.Max(s.rec.Cut)
	survey := lookup.NewSurvey(s.rec.Reads.Lookups, loaded, info.Schema)
	err = source.SampleRows(ctx, s.joined.Topic, info, surveyRows, func(_ int, rows arrow.RecordBatch) { survey.Add(rows) })
	if err != nil {
		return err
	}
	marked := slices.Clone(s.rec.Reads.Lookups) // the readers of the tables share the record's list
	for i := range s.stmt.Joins {
		notes, err := survey.Findings(i)
		if s.joined.Tables().Followers[i].HasLostRows() {
			notes = append(notes, fmt.Sprintf("topic %s no longer holds its first rows, so the join lacks them for past events", s.stmt.Joins[i].Topic))
		}
		if note := survey.LaterTimesNote(i); note != "" {
			notes = append(notes, note)
		}
		if in := (*tidemill.InputError)(nil); errors.As(err, &in) && (s.rec.Reads.End != nil || survey.IsConclusive(i)) && !s.continues {
			return s.stmt.ErrorAtJoin(i, in.What, in.Remedy)
		} else if in != nil {
			notes = append(notes, in.What+"; "+in.Remedy)
		} else if err != nil {
			return err
		}
		s.notes = append(s.notes, slices.DeleteFunc(notes, func(note string) bool { return slices.Contains(s.notes, note) })...)
		lookup.MarkHindsight(&marked[i], loaded[i].HindsightColumns())
	}
	s.rec.Reads.Lookups = marked
	return nil
}

// keepKnownRows makes a pipe that continues another treat the same rows of its tables as known from the start.
func (s *submission) keepKnownRows(was *Record) {
	if s.joined != nil {
		s.rec.Joined = nil
		if slices.EqualFunc(was.Reads.Lookups, s.rec.Reads.Lookups, lookup.Same) {
			s.rec.Joined = was.Joined
		}
	}
	for name, table := range was.Reads.Tables {
		if s.rec.Reads.Tables[name].Identity == table.Identity {
			s.rec.Reads.Tables[name] = table
		}
	}
}
