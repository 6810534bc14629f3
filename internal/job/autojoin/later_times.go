package autojoin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/job/autospec"
)

// A laterTime is a time column that can be later than the time from which its row counts, as refunded_at is later than ordered_at.
// The values that a row gets at that time must stay hidden from earlier events.
type laterTime struct {
	column string
	// isSet says for each row whether the time has been filled in. setCount is the number of such rows.
	isSet    []bool
	setCount int
	// filledColumns lists the other columns that are filled in at this time, such as the amount of the refund.
	filledColumns []string
	// mayFillAny is true if too few rows lack the time to show which columns it fills.
	mayFillAny bool
	// clause counts the rows from this time, over the given windows. It is nil if no event may or can see such a row.
	clause  *tidemill.Lookup
	windows []time.Duration
}

// minUnsetRows is the number of rows without a later time that are needed to tell which columns it fills.
const minUnsetRows = 30

// placeholdersFrom is the start of 2099, in milliseconds. Later times, such as 9999-12-31, mean "not yet".
const placeholdersFrom = 4_070_908_800_000

// isRealTime reports whether a time is neither missing nor a placeholder, such as 0 or 9999-12-31.
func isRealTime(ms int64) bool { return ms > day.Milliseconds() && ms < placeholdersFrom }

// laterTimesOf returns the later times of a candidate, the most rarely set first.
func (k *rowsByJoinKey) laterTimesOf(ctx context.Context, t *tableSample, r *candidateJoin) (all []*laterTime, err error) {
	for _, column := range k.table.timeColumns {
		if column == r.clause.Time || slices.Contains(r.clause.Keys, column) {
			continue
		}
		later := k.compareWithRowTime(column, r)
		if later == nil {
			continue
		}
		if later.setCount+minUnsetRows <= len(later.isSet) {
			if later.filledColumns, err = later.findFilledColumns(ctx, t, r.clause.Keys); err != nil {
				return nil, err
			}
		}
		// A time that is overwritten, such as updated_at, hides its earlier values. Counting by it would reveal which rows change later.
		if k.variesWithinKeys(column) && !changeName(column) && !overwrittenName(column) {
			k.setClause(later)
		}
		all = append(all, later)
	}
	slices.SortStableFunc(all, func(a, b *laterTime) int { return a.setCount - b.setCount })
	return all, nil
}

// compareWithRowTime returns nil if a column is never later than the time of its row. In a join without times, it returns nil
// unless the column is often later than the event.
func (k *rowsByJoinKey) compareWithRowTime(column string, r *candidateJoin) *laterTime {
	times, own := k.table.timeMillisByColumn[column], k.table.timeMillisByColumn[r.clause.Time]
	later := &laterTime{column: column, isSet: make([]bool, len(times))}
	marksChanges := own != nil && changeName(column)
	var follows conditionTally
	for i, at := range times {
		if !isRealTime(at) || (marksChanges && at == own[i]) {
			continue
		}
		later.isSet[i] = true
		later.setCount++
		follows.add(own != nil && isRealTime(own[i]) && at > own[i])
	}
	if follows.trueCount == 0 && !slices.Contains(r.timeColumnsAfterEvent, column) {
		return nil
	}
	isAlwaysSet := later.setCount+minUnsetRows > len(times)
	isTimeStated := k.baseClause.Time != ""
	later.mayFillAny = isAlwaysSet && !isTimeStated && follows.share() > few && k.variesWithinKeys(column)
	return later
}

// setClause gives a later time its join, if some event has a row in which that time has passed.
func (k *rowsByJoinKey) setClause(later *laterTime) {
	clause := k.earlierRows(Details, later.column).clause
	isSeen := false
	k.eachEvent(later.column, func(at int64, times []int64) {
		passed, _ := slices.BinarySearch(times, at-clause.Back.Milliseconds()-k.horizon.Milliseconds()+1)
		isSeen = isSeen || (passed > 0 && isRealTime(times[passed-1]))
	})
	if isSeen {
		clause.Back += k.horizon
		later.clause, later.windows = &clause, k.windows(&clause)
	}
}

// findFilledColumns compares a sample of the rows that have the later time with a sample of those that lack it. It returns the columns
// other than keys and times that get new values with it.
func (l *laterTime) findFilledColumns(ctx context.Context, t *tableSample, keys []string) (names []string, err error) {
	fields := t.Rows.Schema.Fields()
	values := map[bool][][]uint64{false: make([][]uint64, len(fields)), true: make([][]uint64, len(fields))}
	strides := map[bool]int{false: 1 + (len(l.isSet)-l.setCount)/trialRows, true: 1 + l.setCount/trialRows}
	first := 0
	err = t.Rows.Head(int64(len(l.isSet))).Scan(ctx, func(batch arrow.RecordBatch) error {
		n := int(batch.NumRows())
		for c := range fields {
			for i, hash := range lookup.HashKeys([]arrow.Array{batch.Column(c)}, n) {
				if isSet := l.isSet[first+i]; tidemill.Mix(uint64(first+i))%uint64(strides[isSet]) == 0 {
					values[isSet][c] = append(values[isSet][c], hash)
				}
			}
		}
		first += n
		return nil
	})
	for c, f := range fields {
		if !slices.Contains(keys, f.Name) && !slices.Contains(t.timeColumns, f.Name) && hasNewValues(values[false][c], values[true][c]) {
			names = append(names, f.Name)
		}
	}
	return names, err
}

// hasNewValues reports whether the values that are rare in before, under 1 % each, are at least three times as common in after. That
// holds for an amount that is 0 until its refund, and for a status that only a refund gives. It does not hold for a price, whose values
// are equally rare in both.
func hasNewValues(before, after []uint64) bool {
	counts := map[uint64]int{}
	for _, v := range before {
		counts[v]++
	}
	countRare := func(values []uint64) (n int) {
		for _, v := range values {
			if counts[v] <= max(1, len(before)/100) {
				n++
			}
		}
		return n
	}
	expected := float64(countRare(before)+1) / float64(len(before)+1) * float64(len(after))
	return float64(countRare(after)) > 3*expected+1
}

// hiddenColumns returns the columns that a join of a single row must leave out, because they may be filled in after the event.
func (r *candidateJoin) hiddenColumns() []string {
	names := slices.Clone(r.timeColumnsAfterEvent)
	for _, later := range r.laterTimes {
		names = append(append(names, later.column), later.filledColumns...)
	}
	return names
}

// notesOnLaterTimes tells the user which columns of a table are held back.
func (r *candidateJoin) notesOnLaterTimes() (notes []string) {
	for _, later := range r.laterTimes {
		name := r.clause.Name + "." + later.column
		effect := "they are left out"
		if r.tableKind == Details && later.clause != nil {
			effect = "they count only from that time"
		}
		switch {
		case len(later.filledColumns) > 0:
			notes = append(notes, fmt.Sprintf("the values of %s are filled in at %s, which may be later than the event; %s", autospec.JoinWithAnd(later.filledColumns), name, effect))
		case r.tableKind != Details && r.clause.Time != "":
			notes = append(notes, fmt.Sprintf("column %s may be later than the event, so a request could not know it; it is left out", name))
		case later.mayFillAny:
			notes = append(notes, fmt.Sprintf("column %s is later than %s in some rows, whose values may be filled in then; those values are left out", name, r.clause.Time))
		}
	}
	return notes
}
