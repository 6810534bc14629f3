package rowset

import (
	"cmp"
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// scanAsJob carries out the steps after the joins. fills is true if the rows get rows of 0.
func (p *Prepared) scanAsJob(ctx context.Context, s Set, fills bool, f Visitor) (err error) {
	if p.Plan == nil && p.Use == Requests {
		return s.Scan(ctx, f)
	}
	w, places := NewWindows(p.job, p.Plan, s, p.Report), p.Places
	// The rows of 0 are appended if they must be told from the given rows, or continue the series of the topic.
	appends := fills && (p.Use == Requests || p.History != nil)
	if appends {
		var (
			given   int64
			release func()
		)
		s, given, release, err = p.appendZeroRows(ctx, s)
		defer release()
		if err != nil {
			return err
		}
		if p.Use == Requests {
			f = visitFirstRows(given, f)
		}
	}
	if !p.Ordered && (p.Plan != nil || fills || task.HasIncidents(p.job)) {
		if places, w.now, err = p.orderOfJob(ctx, s, appends); err != nil {
			return err
		}
		var done func()
		if s, done, err = s.Reorder(ctx, places); err != nil {
			return err
		}
		defer done()
	}
	if fills && !appends {
		s, places = s.WithZeroRows(zerofill.DefinitionOf(p.job), p.Tables, p.Report.AddNote), nil
	}
	if p.Plan != nil {
		if p.History != nil {
			earlier, err := p.History.Windows(ctx, p.Plan, w.readRows(s))
			if err != nil {
				return err
			}
			w.Pages = cmp.Or(earlier, w.Pages)
		}
		w.Pages.LabelledAreFresh = p.Use == Requests
	}
	if places == nil || p.Use == Examples {
		return p.scanWindows(ctx, s, w, func(batch arrow.RecordBatch, _ []int64) error { return f(batch) })
	}
	return restoreOrder(ctx, s, places, f, func(add rankedVisitor) error { return p.scanWindows(ctx, s, w, add) })
}

// orderOfJob returns the order in which the job reads rows, and their newest time. If always is true, any late row causes a sort.
func (p *Prepared) orderOfJob(ctx context.Context, s Set, always bool) (order Order, newest int64, err error) {
	late, err := s.Lateness(ctx, p.job)
	if note := late.Note(s.Name); note != "" && !always {
		p.Report.AddNote("%s", note)
	}
	if err == nil && (always || late.NeedsSort()) {
		order, err = s.SortByTime(ctx, p.job, nil)
	}
	return order, max(0, late.newestTimeMillis), err
}

// scanWindows passes rows that are in the job's order through w, and counts those that are left out.
func (p *Prepared) scanWindows(ctx context.Context, s Set, w *Windows, f rankedVisitor) error {
	var read int64
	err := s.InBatchesOf(2*batchRows).Scan(ctx, func(batch arrow.RecordBatch) (err error) {
		var (
			out     arrow.RecordBatch
			omitted []feature.BadRow
		)
		if p.Use == Requests {
			out, err = w.addRequests(batch)
		} else {
			out, omitted, err = p.addExamples(w, batch)
		}
		if err != nil {
			return err
		}
		defer out.Release()
		ranks := without(sequence(read, batch.NumRows()), omitted)
		read += batch.NumRows()
		if len(ranks) == 0 {
			return nil
		}
		return f(out, ranks)
	})
	if err != nil || p.Plan == nil {
		return err
	}
	p.Report.NoteWindowLimits(w.Pages.Counts)
	if p.Use == Listing {
		return checkWindowLimits(w.Pages.Counts, read)
	}
	return nil
}

// addExamples calls Windows.Add, and counts the rows that it omits.
func (p *Prepared) addExamples(w *Windows, batch arrow.RecordBatch) (_ arrow.RecordBatch, omitted []feature.BadRow, err error) {
	var verdicts []join.EventVerdict
	if p.Verdicts != nil {
		if verdicts, err = p.Verdicts(batch); err != nil {
			return nil, nil, err
		}
	}
	out, omitted, err := w.add(batch, verdicts, p.Use == Listing)
	for _, row := range omitted {
		if verdicts == nil || verdicts[row.Row] == join.Write { // the label join has counted the others
			p.Report.LeaveOut(row.Cause, 1)
		}
	}
	return out, omitted, err
}
