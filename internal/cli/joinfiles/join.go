package joinfiles

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/job/sql"
)

// A Join adds the columns of tables to rows. A nil Join adds nothing. It belongs to one goroutine.
type Join struct {
	Lookups []tidemill.Lookup
	Tables  []*lookup.Table // the table of each look-up
	// Schema holds the columns of the joined rows.
	Schema *arrow.Schema
	// Now is the time of rows without one. If it is zero, such rows match no row with a time.
	Now time.Time

	events *arrow.Schema
	joiner *lookup.Joiner
}

// add adds a look-up to a Join.
func (j *Join) add(l tidemill.Lookup, t *lookup.Table) (err error) {
	j.Lookups, j.Tables = append(j.Lookups, l), append(j.Tables, t)
	j.Schema, err = lookup.Extend(j.Schema, &l, t.Schema())
	return err
}

// Apply returns rows with the joined columns. The caller releases the result, and still owns rows.
func (j *Join) Apply(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	if j == nil {
		rows.Retain()
		return rows, nil
	}
	if j.joiner == nil {
		j.joiner = lookup.NewJoiner(j.Lookups, j.events)
	}
	joined, _, err := j.joiner.Join(j.Tables, lookup.Events{Rows: rows, Now: j.Now}) // the tables have their whole history
	return joined, err
}

// Survey returns a Survey of the joins.
func (j *Join) Survey() *lookup.Survey { return lookup.NewSurvey(j.Lookups, j.Tables, j.events) }

// ForJobs returns the Join for events that jobs are to read. statements holds the pipes of the jobs that are statements with joins. If
// there are none, each file becomes a join; see Infer. The result is nil if there is nothing to join.
func (fs *Files) ForJobs(ctx context.Context, statements []*sql.Rows, jobs []*tidemill.Spec, events rowset.Set) (*Join, error) {
	var declared []tidemill.Lookup
	for _, s := range statements {
		pipe, err := s.Pipe()
		if err != nil {
			return nil, err
		}
		if len(fs.All) == 0 && slices.ContainsFunc(events.Schema.Fields(), func(f arrow.Field) bool { return pipe.IsJoinedColumn(f.Name) }) {
			return nil, nil // the rows were joined already
		}
		for i := range pipe.Joins {
			declared = append(declared, pipe.Joins[i].Lookup)
		}
	}
	if len(declared) == 0 {
		return fs.inferForJobs(ctx, jobs, events)
	}

	j := &Join{Schema: events.Schema, events: events.Schema}
	for _, s := range statements {
		lookups, _, err := s.ResolveJoins(events.Schema, func(topic string) (*arrow.Schema, error) { return fs.schemaOf(ctx, declared, topic) })
		for i := 0; i < len(lookups) && err == nil; i++ {
			err = fs.addOnce(ctx, j, lookups[i])
		}
		if err != nil {
			if unused := fs.checkAllUsed(declared); unused != nil && !slices.ContainsFunc(fs.All, func(f *File) bool { return f.on != "" }) {
				return nil, unused // a misnamed file explains why a table is missing
			}
			return nil, err
		}
	}
	return j, fs.checkAllUsed(j.Lookups)
}

// schemaOf returns the columns of a declared table.
func (fs *Files) schemaOf(ctx context.Context, declared []tidemill.Lookup, topic string) (*arrow.Schema, error) {
	at := slices.IndexFunc(declared, func(l tidemill.Lookup) bool { return l.Topic == topic })
	if f := fs.fileFor(&declared[at]); f != nil {
		if err := fs.read(ctx, f, nil); err != nil {
			return nil, err
		}
		return f.Table.Schema(), nil
	}
	stream, err := fs.openStream(ctx, topic)
	if err != nil {
		return nil, err
	}
	info, err := tables.Describe(ctx, stream, topic)
	return info.Schema, err
}

// addOnce adds a declared look-up to j, unless another statement has added it.
func (fs *Files) addOnce(ctx context.Context, j *Join, l tidemill.Lookup) error {
	if at := slices.IndexFunc(j.Lookups, func(o tidemill.Lookup) bool { return o.Name == l.Name }); at >= 0 {
		if reflect.DeepEqual(j.Lookups[at], l) {
			return nil
		}
		return tidemill.Invalid("the statements give the name %s to different joins", "rename it in one of them", l.Name)
	}
	f := fs.fileFor(&l)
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

// inferForJobs is like Infer, and omits the keys and times of the tables unless a job names them, as a submit does.
func (fs *Files) inferForJobs(ctx context.Context, jobs []*tidemill.Spec, events rowset.Set) (*Join, error) {
	zone, named := "", []string(nil)
	for _, s := range jobs {
		zone, named = s.Time.Zone, slices.Concat(named, used.Columns(s), s.Ignore)
	}
	all, err := fs.Infer(ctx, events, zone)
	if all == nil || err != nil {
		return nil, err
	}
	for _, l := range all.Lookups {
		named = append(named, l.By...)
	}
	omitted := slices.DeleteFunc(lookup.KeyAndTimeColumns(all.Lookups), func(name string) bool { return slices.Contains(named, name) })
	j := &Join{Schema: events.Schema, events: events.Schema}
	for i, l := range all.Lookups {
		l.Columns = slices.DeleteFunc(slices.Clone(l.Columns), func(c tidemill.LookupColumn) bool { return slices.Contains(omitted, c.Name) })
		if err := j.add(l, all.Tables[i]); err != nil {
			return nil, err
		}
	}
	return j, nil
}

// Infer makes each file a join of events, by its ON clause or by the names of its columns. The look-ups have the order of the files. zone
// is the zone of local times. The result is nil if there are no files.
func (fs *Files) Infer(ctx context.Context, events rowset.Set, zone string) (*Join, error) {
	if len(fs.All) == 0 {
		return nil, nil
	}
	j := &Join{Schema: events.Schema, events: events.Schema}
	for _, f := range fs.All {
		if err := fs.read(ctx, f, nil); err != nil {
			return nil, err
		}
		if err := fs.addFile(ctx, j, f, zone); err != nil {
			return nil, fmt.Errorf("--join %s: %w", f.Path, err)
		}
	}
	return j, nil
}

func (fs *Files) addFile(ctx context.Context, j *Join, f *File, zone string) (err error) {
	l := tidemill.Lookup{Name: f.Alias, Topic: f.Topic, Zone: zone}
	if f.on != "" {
		err = sql.ParseJoinCondition(&l, f.on)
	} else {
		l, err = lookup.Infer(l, j.events, j.Schema, f.Table.Schema(), func(columns []string) (bool, error) { return identifiesRows(ctx, f, columns) })
	}
	if err == nil {
		l, err = lookup.Resolve(l, j.Schema, f.Table.Schema())
	}
	if err != nil {
		return err
	}
	if lookup.Giving(j.Lookups, l.At) != nil {
		return tidemill.Invalid("column %q is not a time of the events themselves", "join each table as of the event's time", l.At)
	}
	t, err := fs.load(ctx, &l, f)
	if err != nil {
		return err
	}
	if stats := t.Stats(); l.Time == "" && stats.Replaced > 0 {
		return tidemill.Invalid("table %s has several rows for the key %q, and no time to choose by", "keep one row for each key, add a further key to ON, or compare the times there",
			l.Topic, stats.ReplacedKey)
	}
	if f.on == "" {
		fs.Notes = append(fs.Notes, fmt.Sprintf("%s is joined %s", f.Path, sql.FormatJoinCondition(&l, "")))
	}
	return j.add(l, t)
}

// identifiesRows reports whether no two rows of a file agree in the given columns and differ in another.
func identifiesRows(ctx context.Context, f *File, columns []string) (bool, error) {
	def := lookup.Definition{Topic: f.Topic, Keys: columns}
	for _, field := range f.Table.Schema().Fields() {
		def.Columns = append(def.Columns, field.Name)
	}
	t, err := f.buildTable(ctx, def)
	return err == nil && t.Stats().Replaced == 0, err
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
		f := fs.fileFor(&l)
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
