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
	if f.on != "" {
		if err := sql.ParseJoinCondition(&t.StatedJoin, f.on); err != nil {
			return err
		}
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
