package ingest

import (
	"context"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// sortedTable implements produce.SortedRows for a settled table. Rows of equal time keep the order of the table, and rows without a time
// come first.
type sortedTable struct {
	cfg    *produce.Config
	column string

	clock          *feature.Clock
	oldest, newest int64 // the range of the table's times; oldest is feature.NoTime if a row has none
	sorter         *rowset.Sorter
	reader         *rowset.SortedReader
}

func (s *sortedTable) close() {
	if s.sorter != nil {
		s.sorter.Close()
	}
}

// Sort implements produce.SortedRows.
func (s *sortedTable) Sort(ctx context.Context, topic source.Topic, info source.Info, bad func(string, file.BadRow) error) (there int64, err error) {
	table := s.cfg.Table
	name := table.Parts[0].Name
	if table.Schema() == nil || !table.Schema().HasField(s.column) {
		return 0, noColumnError(name, s.column, "--time", colname.ListFromSchema(table.Schema()))
	}
	s.clock = feature.NewEventTimeReader(&tidemill.Spec{Time: tidemill.TimeSpec{Column: s.column}}, table.Schema())
	s.sorter, s.oldest, s.newest = rowset.NewSorter(), math.MaxInt64, feature.NoTime
	for i := range table.Parts {
		if err := s.addPart(ctx, &table.Parts[i], bad); err != nil {
			return 0, err
		}
	}
	if s.sorter.Rows() > 0 && s.newest == feature.NoTime {
		return 0, tidemill.Invalid("column %q of %s has no readable time, so the rows cannot be put in order",
			"name a column of dates, timestamps or Unix times in --time; to append the files as they are, give them an --id", s.column, name)
	}
	if err := s.sorter.Flush(); err != nil {
		return 0, err
	}
	if all := s.sorter; topic != nil && all.Rows() > 0 {
		defer all.Close()
		s.sorter = rowset.NewSorter()
		if err := s.addMissingRows(ctx, all, topic, info); err != nil {
			return 0, err
		}
		there = all.Rows() - s.sorter.Rows()
	}
	s.reader = s.sorter.Reader()
	return there, nil
}

func (s *sortedTable) addPart(ctx context.Context, p *folder.Part, bad func(string, file.BadRow) error) error {
	badRow := func(b file.BadRow) error { return bad(p.Name, b) }
	add := func(c file.Chunk) error {
		times := s.sortKeys(c.Rows)
		for _, t := range times {
			s.oldest, s.newest = min(s.oldest, t), max(s.newest, t)
		}
		return s.sorter.Add(c.Rows, times)
	}
	return readPart(s.cfg, p, badRow, func(w string) { s.cfg.Warn(p.Name, w) }, func(rs *folder.Rows) error {
		return input.ForEachRowChunk(ctx, rs, input.ChunkRows, func(c file.Chunk) error {
			return file.SplitAroundOversizedRows(p.Name, c, rows.MaxAppend, add, badRow)
		})
	})
}

// sortKeys returns a number for each row that rises with its time, or feature.NoTime. Timestamps and integers keep their full precision.
func (s *sortedTable) sortKeys(rec arrow.RecordBatch) []int64 {
	column := rec.Column(rec.Schema().FieldIndices(s.column)[0])
	keys := make([]int64, column.Len())
	switch column := column.(type) {
	case *array.Timestamp:
		copy(keys, arrow.GetData[int64](arrow.GetBytes(column.TimestampValues())))
	case *array.Int64:
		copy(keys, column.Int64Values())
	default:
		return s.clock.Times(nil, rec)
	}
	for i := 0; column.NullN() > 0 && i < len(keys); i++ {
		if column.IsNull(i) {
			keys[i] = feature.NoTime
		}
	}
	return keys
}

// Next implements produce.SortedRows.
func (s *sortedTable) Next() (arrow.RecordBatch, []uint64, error) {
	rec, _, err := s.reader.Next()
	switch {
	case err != nil:
		return nil, nil, err
	case s.cfg.ID == "": // only the marks of an ID need the hashes
		return rec, make([]uint64, rec.NumRows()), nil
	}
	return rec, hashRows(rec), nil
}
