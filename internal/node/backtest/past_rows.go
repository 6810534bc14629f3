package backtest

import (
	"context"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// A pastRows is the rows of a Source in time order. The rank of a row is the number of rows before it. Without a time column the rows
// keep the order in which they were written, and a row's rank stands in for its time.
type pastRows struct {
	*externalSorter
	source  *Source
	clock   tidemill.Spec // partial spec: Time names the time column, and Columns holds its expression if a job computes it
	undated int64         // number of rows without a readable time; each gets the time of the row written before it
}

// readPastRows reads a source and sorts it by the time column that the argument clock names. If clock names none, it
// uses a timestamp column whose values rise. If no such column exists and the argument needed is true, it uses the
// source's only timestamp column, whatever its order.
func readPastRows(ctx context.Context, src *Source, clock tidemill.Spec, needed bool, progress func(rows int64)) (_ *pastRows, err error) {
	h := &pastRows{source: src, clock: clock}
	if h.externalSorter, err = newExternalSorter(); err != nil {
		return nil, err
	}
	var (
		reader *feature.Clock
		times  []int64
		last   = int64(feature.NoTime)
	)
	err = src.read(ctx, func(rec arrow.RecordBatch) (err error) {
		if rec.NumRows() == 0 {
			return nil
		}
		if h.schema == nil || !rows.Same(h.schema, rec.Schema()) {
			if reader, err = h.eventTimeReader(rec, needed); err != nil {
				return err
			}
		}
		times = times[:0]
		if reader == nil {
			for i := range rec.NumRows() {
				times = append(times, h.rows+i)
			}
		} else {
			times = reader.Times(times, rec)
			if last == feature.NoTime {
				at := slices.IndexFunc(times, func(t int64) bool { return t != feature.NoTime })
				if at < 0 {
					return tidemill.Invalid("column %q of %s has no readable time in its first %d rows", "name the column with the event time in --time", h.timeColumn(), src.Name, rec.NumRows())
				}
				last = times[at]
			}
		}
		for i, t := range times {
			if t == feature.NoTime {
				times[i] = last
				h.undated++
			}
			last = times[i]
		}
		progress(h.rows)
		return h.add(rec, times)
	})
	if err == nil && h.rows > 0 {
		err = h.flush()
	}
	if err != nil {
		h.close()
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
	if *name == "" && h.schema == nil {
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
		p.time, p.zoned, err = tidemill.ParseClock(p.text)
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
		return min(h.rows, p.rows+int64(math.Round(p.share*float64(h.rows)))), nil
	case h.timeColumn() == "" && h.source.appended != nil:
		n, err := h.source.appended(ctx, p.time)
		return min(n, h.rows), err
	case h.timeColumn() == "":
		return 0, h.noTimeColumnError(p.text+" is a time", "give a count such as 5000 rows or a share such as 70%")
	case p.zoned:
		return h.countOlderThan(p.time.UnixMilli())
	}
	clock, err := zone.New(h.clock.Time.Zone)
	if err != nil {
		return 0, err
	}
	return h.countOlderThan(clock.ToInstant(p.time.UnixMicro()) / 1000)
}

// noTimeColumnError returns the error for an option that needs event times when no time column is known.
func (h *pastRows) noTimeColumnError(what, otherwise string) error {
	return &tidemill.InputError{What: what + ", and the time column of " + h.source.Name + " is not known", Remedy: "name it in --time, or " + otherwise}
}

// describe returns the extent of the history, for messages.
func (h *pastRows) describe() string {
	text := fmt.Sprintf("%s has %d rows", h.source.Name, h.rows)
	first, errFirst := h.timeAtRank(0)
	last, errLast := h.timeAtRank(h.rows - 1)
	if h.timeColumn() == "" || errFirst != nil || errLast != nil {
		return text
	}
	return fmt.Sprintf("%s, from %s to %s", text, unixMilliToUTC(first).Format(time.RFC3339), unixMilliToUTC(last).Format(time.RFC3339))
}

func unixMilliToUTC(ms int64) time.Time { return time.UnixMilli(ms).UTC() }
