package joinfiles

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/job/autojoin"
	"github.com/tidemill/tidemill/internal/job/sql"
)

// A Join holds the tables whose columns rows get. A nil Join has none.
type Join struct {
	Lookups []tidemill.Lookup
	Tables  []*lookup.Table // the table of each look-up
	// Schema holds the columns of the joined rows.
	Schema *arrow.Schema
	// Useless lists the columns of the tables that did not lower the loss in the trials of Files.Infer.
	Useless []string

	events  *arrow.Schema
	choices map[*File]*autojoin.Choice // set by Files.Infer
}

// ReadsTooEarly reports whether a look-up counts a column of its file before the time at which it is filled in. j is the result of Infer.
func (fs *Files) ReadsTooEarly(j *Join, l *tidemill.Lookup) bool {
	choice := j.choices[fs.FileFor(l)]
	return choice != nil && choice.ReadsTooEarly(l)
}

// add adds a look-up to a Join.
func (j *Join) add(l tidemill.Lookup, t *lookup.Table) (err error) {
	j.Lookups, j.Tables = append(j.Lookups, l), append(j.Tables, t)
	j.Schema, err = lookup.Extend(j.Schema, &l, t.Schema())
	return err
}

// Loaded returns the tables for rowset.Prepare.
func (j *Join) Loaded() zerofill.Tables {
	if j == nil {
		return zerofill.Tables{}
	}
	return zerofill.Tables{Lookups: j.Lookups, Sync: func() ([]*lookup.Table, error) { return j.Tables, nil }}
}

// Survey returns a Survey of the joins.
func (j *Join) Survey() *lookup.Survey { return lookup.NewSurvey(j.Lookups, j.Tables, j.events) }

// ForJobs returns the Join for events that jobs are to read. statements holds the pipes of the jobs that are statements with joins. If
// no statement or job file declares its joins, each file becomes a join; see Infer. The result is nil if there is nothing to join.
func (fs *Files) ForJobs(ctx context.Context, statements []*sql.Rows, jobs []*tidemill.Spec, events rowset.Set) (*Join, error) {
	var declared []tidemill.Lookup
	for _, s := range statements {
		pipe, err := s.Pipe()
		if err != nil {
			return nil, err
		}
		for i := range pipe.Joins {
			declared = append(declared, pipe.Joins[i].Lookup)
		}
	}
	ofStatements := len(declared)
	for _, s := range jobs {
		lookups, err := sql.ParseJoins(s.Joins, s.Time.Zone)
		if err != nil {
			return nil, err
		}
		declared = append(declared, lookups...)
	}
	if len(declared) == 0 {
		return fs.inferForJobs(ctx, jobs, events)
	}
	isJoined := func(f arrow.Field) bool {
		return slices.ContainsFunc(declared, func(l tidemill.Lookup) bool { return lookup.MayGive(&l, f.Name) })
	}
	if len(fs.All) == 0 && slices.ContainsFunc(events.Schema.Fields(), isJoined) {
		return nil, nil // the rows were joined already
	}

	j, err := fs.resolveDeclared(ctx, statements, declared, declared[ofStatements:], events)
	if err != nil {
		if unused := fs.checkAllUsed(declared); unused != nil && !slices.ContainsFunc(fs.All, func(f *File) bool { return f.on != "" }) {
			return nil, unused // a misnamed file explains why a table is missing
		}
		return nil, err
	}
	if err := fs.checkAllUsed(j.Lookups); err != nil || ofStatements > 0 {
		return j, err
	}
	return j.withoutKeysAndTimes(jobs)
}

// Declared returns the Join of look-ups that have no columns yet. Each must have a file, and each file a look-up.
func (fs *Files) Declared(ctx context.Context, lookups []tidemill.Lookup, events rowset.Set) (*Join, error) {
	if err := fs.checkAllUsed(lookups); err != nil {
		return nil, err
	}
	return fs.resolveDeclared(ctx, nil, lookups, lookups, events)
}

// resolveDeclared returns the Join of statements and of further look-ups. all holds the look-ups of both.
func (fs *Files) resolveDeclared(ctx context.Context, statements []*sql.Rows, all, further []tidemill.Lookup, rows rowset.Set) (*Join, error) {
	events := rows.Schema
	j := &Join{Schema: events, events: events}
	r := lookup.Resolver{
		Events: lookup.Input{Schema: events, Sample: rows.Sampler(ctx)},
		Open:   func(topic string) (lookup.Input, error) { return fs.openInput(ctx, all, topic) },
	}
	for _, s := range statements {
		lookups, _, err := s.ResolveJoins(&r)
		for i := 0; i < len(lookups) && err == nil; i++ {
			err = fs.addOnce(ctx, j, lookups[i])
		}
		if err != nil {
			return nil, err
		}
	}
	for _, l := range further {
		r.Job = &tidemill.Spec{Time: tidemill.TimeSpec{Column: fs.EventTime, Zone: l.Zone}}
		table, err := r.Open(l.Topic)
		if err != nil {
			return nil, err
		}
		added := j.Schema.Fields()[events.NumFields():]
		added = slices.DeleteFunc(added, func(f arrow.Field) bool { return lookup.MayGive(&l, f.Name) }) // another job may have the same join
		if l, err = r.Resolve(l, arrow.NewSchema(append(events.Fields(), added...), nil), table); err != nil {
			return nil, fmt.Errorf("the key joins of the job: %w", err)
		}
		if err := fs.addOnce(ctx, j, l); err != nil {
			return nil, err
		}
	}
	fs.Notes = append(fs.Notes, slices.Compact(r.Notes)...)
	for i, t := range j.Tables {
		lookup.MarkHindsight(&j.Lookups[i], t.HindsightColumns())
	}
	return j, nil
}

// openInput returns a declared table.
func (fs *Files) openInput(ctx context.Context, declared []tidemill.Lookup, topic string) (table lookup.Input, err error) {
	at := slices.IndexFunc(declared, func(l tidemill.Lookup) bool { return l.Topic == topic })
	if f := fs.FileFor(&declared[at]); f != nil {
		if err := fs.read(ctx, f, nil); err != nil {
			return table, err
		}
		return lookup.Input{Schema: f.Table.Schema(), Sample: f.Table.Set().Sampler(ctx)}, nil
	}
	stream, err := fs.openStream(ctx, topic)
	if err == nil {
		table, _, err = tables.OpenInput(ctx, stream, topic)
	}
	return table, err
}

// addOnce adds a declared look-up to j, unless another statement has added it.
func (fs *Files) addOnce(ctx context.Context, j *Join, l tidemill.Lookup) error {
	if at := slices.IndexFunc(j.Lookups, func(o tidemill.Lookup) bool { return o.Name == l.Name }); at >= 0 {
		if reflect.DeepEqual(j.Lookups[at], l) {
			return nil
		}
		return tidemill.Invalid("the jobs give the name %s to different joins", "rename it in one of them", l.Name)
	}
	f := fs.FileFor(&l)
	if f != nil {
		if err := fs.read(ctx, f, nil); err != nil {
			return err
		}
	}
	t, err := fs.load(ctx, &l, f)
	if err != nil {
		return err
	}
	return j.add(l, t)
}

// withoutKeysAndTimes omits the keys and times of the tables unless a job names them, as a submit does.
func (j *Join) withoutKeysAndTimes(jobs []*tidemill.Spec) (*Join, error) {
	var named []string
	for _, s := range jobs {
		named = slices.Concat(named, used.Columns(s), s.Ignore)
	}
	for _, l := range j.Lookups {
		named = append(named, l.By...)
	}
	omitted := slices.DeleteFunc(lookup.NonFeatureColumns(j.Lookups), func(name string) bool { return slices.Contains(named, name) })
	out := &Join{Schema: j.events, events: j.events}
	for i, l := range j.Lookups {
		l.Columns = slices.DeleteFunc(slices.Clone(l.Columns), func(c tidemill.LookupColumn) bool { return slices.Contains(omitted, c.Name) })
		if err := out.add(l, j.Tables[i]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// ForModel returns the Join that gives events the joined columns that a trained model reads and they lack, and those among the further
// names. typeOf returns the type that the model has for a column, or nil. The result is nil if no column is lacking.
func (fs *Files) ForModel(ctx context.Context, s *tidemill.Spec, further []string, events *arrow.Schema, typeOf func(column string) arrow.DataType) (*Join, error) {
	if err := fs.checkAllUsed(s.Stream.Lookups); err != nil {
		return nil, err
	}
	present := slices.DeleteFunc(slices.Clone(s.Stream.Lookups), func(l tidemill.Lookup) bool {
		return !slices.ContainsFunc(l.Columns, func(c tidemill.LookupColumn) bool { return !events.HasField(c.Name) })
	})
	needed, _ := lookup.Needed(present, slices.DeleteFunc(append(used.Columns(s), further...), events.HasField))
	if len(needed) == 0 {
		return nil, nil
	}
	j := &Join{Schema: events, events: events}
	for _, l := range needed {
		f := fs.FileFor(&l)
		if f != nil {
			types := map[string]arrow.DataType{}
			for _, c := range l.Columns {
				if t := typeOf(c.Name); t != nil && l.Aggregate == nil && (t.ID() == arrow.STRING || t.ID() == arrow.FLOAT64) { // digits may be text
					types[c.Column] = t
				}
			}
			if err := fs.read(ctx, f, types); err != nil {
				return nil, err
			}
		}
		t, err := fs.load(ctx, &l, f)
		if err == nil {
			err = j.add(l, t)
		}
		if err != nil {
			return nil, err
		}
	}
	return j, nil
}

// ForExport returns the tables from which an exported model answers requests, or nil if there are no files. schema is the model's.
func (fs *Files) ForExport(ctx context.Context, s *tidemill.Spec, schema *arrow.Schema) (*tables.Cache, error) {
	if len(fs.All) == 0 {
		return nil, nil
	}
	j, err := fs.ForModel(ctx, s, nil, arrow.NewSchema(nil, nil), TypesIn(schema))
	if j == nil || err != nil {
		return nil, err
	}
	return tables.Fixed(j.Lookups, j.Tables), nil
}

// TypesIn returns the argument typeOf of ForModel for a model with the given columns.
func TypesIn(schema *arrow.Schema) func(column string) arrow.DataType {
	return func(column string) arrow.DataType {
		if fields, ok := schema.FieldsByName(column); ok {
			return fields[0].Type
		}
		return nil
	}
}
