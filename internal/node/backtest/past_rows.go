package backtest

import (
	"context"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// chunkRows is the number of rows that are replayed at a time.
const chunkRows = 2048

// A timeUse is the way in which readPastRows treats the time column.
type timeUse int

const (
	timeOptional  timeUse = iota // sort by the time, if a column is known to hold it
	timeNeeded                   // also take a lone timestamp column for the time, whatever its order
	timeOfArrival                // keep the order, and give each row the newest time so far
)

// A pastRows is the rows of a file or topic in time order. The rank of a row is the number of rows before it. Without a time column the rows
// keep the order in which they were written, and a row's rank stands in for its time.
type pastRows struct {
	*rowset.Sorter
	source   rowset.Set
	clock    tidemill.Spec // partial spec: Time names the time column, and Columns holds its expression if a job computes it
	undated  int64         // number of rows without a readable time; each gets the time of the row written before it
	lateness rowset.Lateness
	moved    bool          // whether sorting has changed the order of the rows
	appended AppendCounter // nil for a file

	// all also has the rows whose joined label is unknown, which have no rank. verdicts tells them apart. Both are nil without a label join.
	all      *rowset.Sorter
	verdicts func(arrow.RecordBatch) ([]join.EventVerdict, error)
}

// readPastRows reads a source and sorts it by the time column that the argument clock names. If clock names none, it
// uses a timestamp column whose values rise.
func readPastRows(ctx context.Context, src rowset.Set, clock tidemill.Spec, use timeUse, progress func(rows int64)) (_ *pastRows, err error) {
	h := &pastRows{Sorter: rowset.NewSorter(), source: src, clock: clock}
	h.lateness.Job = &h.clock
	var (
		reader *feature.Clock
		times  []int64
		last   = int64(feature.NoTime)
	)
	err = src.InBatchesOf(chunkRows).Scan(ctx, func(rec arrow.RecordBatch) (err error) {
		if h.Schema() == nil || !rows.Same(h.Schema(), rec.Schema()) {
			if reader, err = h.eventTimeReader(rec, use == timeNeeded); err != nil {
				return err
			}
		}
		times = times[:0]
		if reader == nil {
			for i := range rec.NumRows() {
				times = append(times, h.Rows()+i)
			}
		} else {
			times = reader.Times(times, rec)
			h.lateness.Add(times)
			h.undated += rowset.FillTimes(times, last)
			if len(times) == 0 || times[0] == feature.NoTime {
				return tidemill.Invalid("column %q of %s has no readable time in its first %d rows", "name the column with the event time in --time", h.timeColumn(), src.Name, rec.NumRows())
			}
		}
		for i, t := range times {
			if use == timeOfArrival {
				times[i] = max(t, last)
			}
			h.moved = h.moved || times[i] < last
			last = times[i]
		}
		progress(h.Rows())
		return h.Add(rec, times)
	})
	if err == nil && h.Rows() > 0 {
		err = h.Flush()
	}
	if err != nil {
		h.Close()
		return nil, err
	}
	return h, nil
}

// timeColumn returns the name of the time column, or "".
func (h *pastRows) timeColumn() string { return h.clock.Time.Column }

// eventTimeReader returns a reader of event times for batches with the schema of rec, or nil if they have no time column.
func (h *pastRows) eventTimeReader(rec arrow.RecordBatch, needed bool) (*feature.Clock, error) {
	schema := rec.Schema()
	if _, err := rows.Check(schema); err != nil {
		return nil, fmt.Errorf("%s: %w", h.source.Name, err)
	}
	name := &h.clock.Time.Column
	if *name == "" && h.Schema() == nil {
		*name = guessTimeColumn(rec, needed)
	}
	if *name == "" {
		return nil, nil
	}
	f, err := findColumn(feature.SchemaWithComputedColumns(&h.clock, schema), h.source.Name, *name)
	if err != nil {
		return nil, err
	}
	*name = f.Name
	return feature.NewEventTimeReader(&h.clock, schema), nil
}

// guessTimeColumn returns the first timestamp column whose values rise in rec. If there is none and the argument needed is
// true, it returns the only timestamp column. Otherwise it returns "".
func guessTimeColumn(rec arrow.RecordBatch, needed bool) string {
	var all []string
	for i, f := range rec.Schema().Fields() {
		if t, _ := expr.TypeOf(f.Type); t != expr.Timestamp {
			continue
		}
		times, falls := feature.ColumnToUnixMillis(nil, rec.Column(i)), 0
		half := (len(times) + 1) / 2
		for k, later := range times[half:] {
			if later == feature.NoTime || later < times[k] {
				falls++
			}
		}
		all = append(all, f.Name)
		if 4*falls <= len(times)-half {
			return f.Name
		}
	}
	if needed && len(all) == 1 {
		return all[0]
	}
	return ""
}

// findColumn returns a column by its name, or by a name that differs in case alone, as SQL does.
func findColumn(schema *arrow.Schema, source, name string) (arrow.Field, error) {
	if f, ok := colname.Field(schema, name); ok {
		return f, nil
	}
	names := colname.ListFromSchema(schema)
	return arrow.Field{}, tidemill.Invalid("%s has no column %q", "it has "+strings.Join(names, ", "), source, name)
}

// A RowOrTimePosition is a place in the history: a time, a number of rows, or a share of all rows. The zero value means that none was given.
type RowOrTimePosition struct {
	text  string
	time  time.Time
	zoned bool
	rows  int64
	share float64
}

var positionPattern = regexp.MustCompile(`^([0-9]+) ?rows$|^([0-9]+(?:\.[0-9]+)?) ?%$`)

// ParseRowOrTimePosition reads a time such as 2026-05-01 or 2026-05-01T12:00:00Z, a count such as 5000 rows, or a share such as 70%.
func ParseRowOrTimePosition(text string) (p RowOrTimePosition, err error) {
	p.text = strings.TrimSpace(text)
	switch m := positionPattern.FindStringSubmatch(p.text); {
	case m == nil:
		p.time, p.zoned, err = zone.ParseText(p.text, true)
	case m[1] != "":
		p.rows, err = strconv.ParseInt(m[1], 10, 64)
	default:
		p.share, err = strconv.ParseFloat(m[2], 64)
		p.share /= 100
	}
	if err != nil || p.share > 1 {
		return p, tidemill.Invalid("%q is not a position in the history", "write a time such as 2026-05-01 or 2026-05-01T12:00:00Z, a count such as 5000 rows, or a share such as 70%", text)
	}
	return p, nil
}

func (p RowOrTimePosition) isTime() bool { return !p.time.IsZero() }

// countRowsBefore returns the number of rows before a position. A time without a zone is in the zone of the job's times.
func (h *pastRows) countRowsBefore(ctx context.Context, p RowOrTimePosition) (int64, error) {
	switch {
	case !p.isTime():
		return min(h.Rows(), p.rows+int64(math.Round(p.share*float64(h.Rows())))), nil
	case h.timeColumn() == "" && h.appended != nil:
		n, err := h.appended(ctx, p.time)
		return min(n, h.Rows()), err
	case h.timeColumn() == "":
		return 0, h.noTimeColumnError(p.text+" is a time", "give a count such as 5000 rows or a share such as 70%")
	case p.zoned:
		return h.CountOlderThan(p.time.UnixMilli())
	}
	clock, err := zone.New(h.clock.Time.Zone)
	if err != nil {
		return 0, err
	}
	return h.CountOlderThan(clock.ToInstant(p.time.UnixMicro()) / 1000)
}

// noTimeColumnError returns the error for an option that needs event times when no time column is known.
func (h *pastRows) noTimeColumnError(what, otherwise string) error {
	return &tidemill.InputError{What: what + ", and the time column of " + h.source.Name + " is not known", Remedy: "name it in --time, or " + otherwise}
}

// describe returns the extent of the history, for messages.
func (h *pastRows) describe() string {
	text := fmt.Sprintf("%s has %d rows", h.source.Name, h.Rows())
	first, errFirst := h.TimeAtRank(0)
	last, errLast := h.TimeAtRank(h.Rows() - 1)
	if h.timeColumn() == "" || errFirst != nil || errLast != nil {
		return text
	}
	return fmt.Sprintf("%s, from %s to %s", text, unixMilliToUTC(first).Format(time.RFC3339), unixMilliToUTC(last).Format(time.RFC3339))
}

func unixMilliToUTC(ms int64) time.Time { return time.UnixMilli(ms).UTC() }
