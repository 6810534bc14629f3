package joinfiles

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/autojoin"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/rules/edition"
)

// Infer joins each file to the events of a job. It uses the file's ON clause if there is one, and otherwise infers the
// clause from the rows. The result is nil if there are no files.
func (fs *Files) Infer(ctx context.Context, events rowset.Set, job *tidemill.Spec) (*Join, error) {
	if len(fs.All) == 0 {
		return nil, nil
	}
	events.Name = TopicName(events.Name)
	chooser, err := autojoin.NewChooser(ctx, events, job, fs.EventTime)
	if err != nil {
		return nil, err
	}
	defer chooser.Close()
	j := &Join{Schema: events.Schema, events: events.Schema, choices: map[*File]*autojoin.Choice{}}
	for _, f := range fs.All {
		if err := fs.read(ctx, f, nil); err != nil {
			return nil, err
		}
		if err := fs.addFile(ctx, j, chooser, f, job); err != nil {
			return nil, fmt.Errorf("--join %s: %w", f.Path, err)
		}
	}
	return j, nil
}

func (fs *Files) addFile(ctx context.Context, j *Join, chooser *autojoin.Chooser, f *File, job *tidemill.Spec) (err error) {
	t := autojoin.Table{
		StatedJoin: tidemill.Lookup{Name: f.Alias, Topic: f.Topic, Zone: job.Time.Zone}, Rows: f.Table.Set(),
		LoadForLookup: func(ctx context.Context, l *tidemill.Lookup) (*lookup.Table, error) { return fs.load(ctx, l, f) },
	}
	t.Rows.Name = f.Path
	switch {
	case f.on != "":
		err = sql.ParseJoinCondition(&t.StatedJoin, f.on)
	case edition.IsSpecified(job.Rules) && !edition.TableKinds.In(job.Rules):
		t.StatedJoin, err = lookup.Infer(t.StatedJoin, j.events, j.Schema, t.Rows.Schema, func(columns []string) (bool, error) { return identifiesRows(ctx, f, columns) })
		fs.Notes = append(fs.Notes, fmt.Sprintf("%s is joined %s", f.Path, sql.FormatJoinCondition(&t.StatedJoin, "")))
	}
	if err != nil {
		return err
	}
	choice, err := chooser.Join(ctx, t)
	if err != nil {
		return err
	}
	j.choices[f] = choice
	fs.Notes = append(fs.Notes, choice.UserNotes...)
	if choice.FailsToLowerLoss {
		j.Useless = append(j.Useless, lookup.ValueColumns(choice.Lookups)...)
	}
	for i := 0; i < len(choice.Lookups) && err == nil; i++ {
		err = j.add(choice.Lookups[i], choice.LookupTables[i])
	}
	return err
}

// inferForJobs is like Infer for several jobs that share a single Join. It takes the features and columns of all the jobs into
// account.
func (fs *Files) inferForJobs(ctx context.Context, jobs []*tidemill.Spec, events rowset.Set) (*Join, error) {
	var all tidemill.Spec
	for i, s := range jobs {
		if i == 0 {
			all = *s
			continue
		}
		all.Features, all.Columns = slices.Concat(all.Features, s.Features), slices.Concat(all.Columns, s.Columns)
	}
	j, err := fs.Infer(ctx, events, &all)
	if j == nil || err != nil {
		return nil, err
	}
	return j.withoutKeysAndTimes(jobs)
}

// identifiesRows reports whether the given columns are a unique key of the file, if exact duplicates of a row count as one row.
func identifiesRows(ctx context.Context, f *File, columns []string) (bool, error) {
	def := lookup.Definition{Topic: f.Topic, Keys: columns}
	for _, field := range f.Table.Schema().Fields() {
		def.Columns = append(def.Columns, field.Name)
	}
	t, err := f.buildTable(ctx, def)
	return err == nil && t.Stats().Replaced == 0, err
}
