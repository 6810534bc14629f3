package recommend

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// The history that submit adds.
const (
	historyItems = 256
	// A history keeps texts of twice the longest sampled item, and of at least minItemBytes.
	minItemBytes = 24
)

// InferFeatures implements tasks.FeatureInferrer. The job has no features; it gets its time column, the type of its items, and
// its history.
func (Task) InferFeatures(ctx context.Context, j *autospec.Job) error {
	if _, err := j.Doc.Columns(j.Info.Schema); err != nil {
		return err
	}
	return j.Doc.Fill(func(s *tidemill.Spec) error {
		s.Recommend.Column = spellingInTopic(j.Info.Schema, s.Recommend.Column)
		if err := checkColumns(j, s); err != nil {
			return err
		}
		item, _ := colname.Field(j.Info.Schema, s.Recommend.Column)
		s.Recommend.Type = cmp.Or(s.Recommend.Type, feature.ItemsType(item.Type))
		if was := j.Origin; was != nil && task.Of(was) == task.Recommend {
			s.Time.Column = cmp.Or(s.Time.Column, was.Time.Column)
			if h := task.History(was); task.History(s) == nil && h.Recent == s.Recommend.Column && slices.Equal(h.By, s.Recommend.By) {
				s.Columns = append(slices.Clip(s.Columns), *h)
			}
		}
		if err := chooseColumns(ctx, j, s); err != nil {
			return j.Doc.ErrorAt("recommend", err)
		}
		if task.History(s) != nil {
			return nil
		}
		return j.Doc.ErrorAt("recommend.column", addHistory(ctx, j, s, item))
	})
}

// spellingInTopic returns a column's name as the topic spells it, or as it is if the topic has no such column.
func spellingInTopic(schema *arrow.Schema, name string) string {
	f, _ := colname.Field(schema, name)
	return cmp.Or(f.Name, name)
}

// checkColumns checks the column of the item, and that the names of the history are free.
func checkColumns(j *autospec.Job, s *tidemill.Spec) error {
	for _, p := range feature.FindSpecProblems(s, j.Info.Schema) {
		if p.Path == "recommend.column" {
			return &tidemill.InputError{Place: j.Doc.Place(p.Path), What: p.What, Remedy: p.Remedy}
		}
	}
	for _, name := range []string{task.HistoryColumn, task.HistoryTimesColumn} {
		taken := slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool {
			return m.Name == name && (name != task.HistoryColumn || m.Recent == "")
		})
		if taken || j.Info.Schema.HasField(name) {
			return j.Doc.ErrorAt("recommend", tidemill.Invalid("there is a column %q, and a job that recommends needs this name for the user's earlier items", "rename the column", name))
		}
	}
	return nil
}

// chooseColumns finds the time column if s names none, and records the use of each column.
func chooseColumns(ctx context.Context, j *autospec.Job, s *tidemill.Spec) error {
	sample, err := j.Sample(ctx)
	defer sample.Release()
	if err != nil {
		return err
	}
	schema := feature.SchemaWithComputedColumns(s, j.Info.Schema)
	c, err := autospec.NewChooser(s, schema, sample)
	if err != nil {
		return err
	}
	r := s.Recommend
	times := slices.DeleteFunc(c.TimeColumns(schema), func(name string) bool {
		return name == r.Column || slices.Contains(r.By, name) || slices.Contains(s.Ignore, name) || autospec.NameSuggestsBirthDate(name)
	})
	for _, name := range times {
		if s.Time.Column != "" {
			break
		}
		rises, err := j.Rises(ctx, *s, name)
		if err != nil {
			return err
		}
		if rises {
			s.Time.Column = name
		}
	}
	switch {
	case s.Time.Column != "":
	case len(times) > 0:
		return tidemill.Invalid("the rows are not in the order of their times in column %q", "sort them by time, or name the column in time.column if they are only a little out of order", times[0])
	default:
		return tidemill.Invalid("a job that recommends needs the time of each event, and no column holds times", "add such a column, or name it in time.column")
	}

	for _, f := range schema.Fields() {
		switch {
		case f.Name == r.Column:
			c.Record(f.Name, tidemill.AsItem, "the item to recommend")
		case slices.Contains(r.By, f.Name):
			c.Record(f.Name, tidemill.AsKey, "the user, whose earlier items are the history")
		case f.Name == s.Time.Column:
			c.Record(f.Name, tidemill.AsTime, "the event time: gives the age of each earlier item")
		case slices.Contains(s.Ignore, f.Name):
			c.Ignore(f.Name)
		default:
			c.Record(f.Name, tidemill.AsLeftOut, "recommendations use only the user, the item and the time")
		}
	}
	c.Finish(fmt.Sprintf("the next %s of each %s", r.Column, autospec.JoinWithAnd(r.By)))
	return nil
}

// addHistory adds the history to s. It has fewer items if their names are long.
func addHistory(ctx context.Context, j *autospec.Job, s *tidemill.Spec, item arrow.Field) (err error) {
	h := tidemill.MemorySpec{Name: task.HistoryColumn, Recent: item.Name, By: s.Recommend.By, N: historyItems}
	if feature.IsText(item.Type) {
		longest, err := longestItem(ctx, j, s)
		if err != nil {
			return err
		}
		if longest > windowed.MaxBytes {
			return tidemill.Invalid("column %q has an item of %d bytes, and the limit is %d", "use a column with the items' ids", item.Name, longest, windowed.MaxBytes)
		}
		h.MaxBytes = min(max(minItemBytes, 2*longest), windowed.MaxBytes)
		h.N = min(h.N, windowed.MaxHistoryBytes/h.MaxBytes)
	}
	if h.Within, err = chooseWindow(ctx, j, s, h.N); err != nil {
		return err
	}
	s.Columns = append(slices.Clip(s.Columns), h)
	return nil
}

// longestItem returns the length of the longest item in a sample of the topic, in bytes.
func longestItem(ctx context.Context, j *autospec.Job, s *tidemill.Spec) (longest int, err error) {
	batches, err := j.SpreadRows(ctx, s)
	defer rows.ReleaseAll(batches)
	if err != nil {
		return 0, err
	}
	for _, b := range batches {
		column := b.Column(b.Schema().FieldIndices(s.Recommend.Column)[0])
		texts := make([][]byte, column.Len())
		if err := feature.ReadTexts(texts, make([]bool, len(texts)), column); err != nil {
			return 0, err
		}
		for _, text := range texts {
			longest = max(longest, len(text))
		}
	}
	return longest, nil
}
