package ingest

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// addMissingRows adds to s.sorter the rows of all that the topic lacks. Equal rows count as often as they occur.
func (s *sortedTable) addMissingRows(ctx context.Context, all *rowset.Sorter, topic source.Topic, info source.Info) error {
	stored := rowset.NewSorter()
	defer stored.Close()
	dropped, err := s.sortStoredHashes(ctx, stored, topic, info)
	if err != nil {
		return err
	}
	hashes := &storedHashes{reader: stored.Reader()}
	var m rowMatcher
	for reader := all.Reader(); ; {
		rec, times, err := reader.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		var missing []int
		var missingTimes []int64
		for i, h := range hashRows(rec) {
			if !m.isAt(times[i]) {
				at, err := hashes.at(times[i])
				if err != nil {
					return err
				}
				m.begin(times[i], at)
			}
			if !dropped(times[i]) && !m.take(h) {
				missing, missingTimes = append(missing, i), append(missingTimes, times[i])
			}
		}
		if len(missing) == 0 {
			continue
		}
		if rec, err = rows.TakeByIndex(rec, missing, nil); err == nil {
			err = s.sorter.Add(rec, missingTimes)
		}
		if err != nil {
			return err
		}
	}
	if n := m.changedRows(); n > 0 {
		return tidemill.Invalid("%s rows have the times of rows in topic %q and other values, so the table seems to have changed since it was loaded",
			"produce it into a new topic, or name only its new files; if these are other events, append them all with --id NAME", display.Count(n), s.cfg.Topic)
	}
	return s.sorter.Flush()
}

var hashSchema = arrow.NewSchema([]arrow.Field{{Name: "hash", Type: arrow.PrimitiveTypes.Uint64}}, nil)

// sortStoredHashes sorts the hashes of the topic's rows within the table's range of times into stored. The function dropped reports whether
// retention may have deleted a row of a given time, so that the row must not be appended again.
func (s *sortedTable) sortStoredHashes(ctx context.Context, stored *rowset.Sorter, topic source.Topic, info source.Info) (dropped func(int64) bool, err error) {
	fit := rows.NewSchemaConverter(s.cfg.Table.Schema(), nil)
	droppedUpTo, hasDropped := int64(feature.NoTime), false
	for p := range info.Partitions {
		if info.First[p] > 0 && info.First[p] == info.Next[p] {
			return nil, tidemill.Invalid("topic %q has deleted all rows of partition %d, so it cannot tell which rows are new",
				"name only the new files, with an --id of their own", s.cfg.Topic, p)
		}
		for b, err := range source.Scan(ctx, topic, p, tidemill.Range{First: info.First[p], Next: info.Next[p]}, input.ChunkRows) {
			if err != nil {
				return nil, err
			}
			if b.Rows.NumRows() == 0 {
				continue
			}
			rec, err := fit.Fit(b.Rows)
			if err != nil {
				return nil, err
			}
			times := s.sortKeys(rec)
			if b.Range.First == info.First[p] && info.First[p] > 0 {
				droppedUpTo, hasDropped = max(droppedUpTo, times[0]), true
			}
			if slices.Max(times) >= s.oldest && slices.Min(times) <= s.newest {
				err = addHashes(stored, hashRows(rec), times)
			}
			rec.Release()
			if err != nil {
				return nil, err
			}
		}
	}
	return func(t int64) bool { return hasDropped && t <= droppedUpTo }, stored.Flush()
}

func addHashes(to *rowset.Sorter, hashes []uint64, times []int64) error {
	b := array.NewUint64Builder(memory.DefaultAllocator)
	b.AppendValues(hashes, nil)
	return to.Add(array.NewRecordBatch(hashSchema, []arrow.Array{b.NewArray()}, int64(len(hashes))), times)
}

// storedHashes reads the sorted hashes of a topic's rows.
type storedHashes struct {
	reader *rowset.SortedReader
	times  []int64 // the unread rows of the current batch
	hashes []uint64
	result []uint64
}

// at returns the hashes of the rows with time t, which must be later than in the last call. The result is valid until the next call.
func (s *storedHashes) at(t int64) ([]uint64, error) {
	s.result = s.result[:0]
	for {
		for ; len(s.times) > 0 && s.times[0] <= t; s.times, s.hashes = s.times[1:], s.hashes[1:] {
			if s.times[0] == t {
				s.result = append(s.result, s.hashes[0])
			}
		}
		if len(s.times) > 0 {
			return s.result, nil
		}
		rec, times, err := s.reader.Next()
		if errors.Is(err, io.EOF) {
			return s.result, nil
		} else if err != nil {
			return nil, err
		}
		s.times, s.hashes = times, rec.Column(0).(*array.Uint64).Uint64Values()
	}
}

// rowMatcher pairs the rows of a table with equal rows of a topic, one time after the other.
type rowMatcher struct {
	time      int64
	hasBegun  bool
	stored    []uint64 // the sorted hashes of the topic's rows at this time
	taken     []int32  // at the first of equal hashes in stored, the number of them that are paired
	unpaired  int64    // the number of rows in stored that are not paired
	newRows   int64    // the number of the table's rows at this time that the topic lacks
	paired    int64    // the number of pairs at all times
	replaced  int64    // the number of new rows, at earlier times, that may replace an unpaired row
	hasUneven bool     // whether at some earlier time there were new and unpaired rows in different numbers
}

func (m *rowMatcher) isAt(t int64) bool { return m.hasBegun && m.time == t }

// begin ends the current time, and begins time t with the hashes of the topic's rows. It reorders stored, and keeps it until the next call.
func (m *rowMatcher) begin(t int64, stored []uint64) {
	m.replaced += min(m.newRows, m.unpaired)
	m.hasUneven = m.hasUneven || (m.unpaired > 0 && m.newRows != m.unpaired)
	slices.Sort(stored)
	m.time, m.hasBegun, m.stored, m.unpaired, m.newRows = t, true, stored, int64(len(stored)), 0
	m.taken = append(m.taken[:0], make([]int32, len(stored))...)
}

// take pairs a row of the table with an equal row of the topic, and reports whether one was left.
func (m *rowMatcher) take(hash uint64) bool {
	first, found := slices.BinarySearch(m.stored, hash)
	if found {
		if next := first + int(m.taken[first]); next < len(m.stored) && m.stored[next] == hash {
			m.taken[first]++
			m.paired, m.unpaired = m.paired+1, m.unpaired-1
			return true
		}
	}
	m.newRows++
	return false
}

// changedRows ends the comparison, and returns the number of rows that seem to be other versions of rows in the topic. Equal times are no
// evidence for that if the table shares no row with the topic, unless each time has as many rows in both.
func (m *rowMatcher) changedRows() int64 {
	m.begin(math.MaxInt64, nil)
	if m.paired == 0 && m.hasUneven {
		return 0
	}
	return m.replaced
}

// hashRows returns a hash of the values of each row. A null adds nothing, so a row keeps its hash when the table gains a column.
func hashRows(rec arrow.RecordBatch) []uint64 {
	hashes := make([]uint64, rec.NumRows())
	for c, column := range rec.Columns() {
		seed, value, hasNulls := xxh3.HashString(rec.ColumnName(c)), valueBytes(column), column.NullN() > 0
		for i := range hashes {
			if hasNulls && column.IsNull(i) {
				continue
			}
			if v := value(i); len(v) > 0 { // an empty text is a missing value
				hashes[i] += xxh3.HashSeed(v, seed)
			}
		}
	}
	return hashes
}

// valueBytes returns a function that gives equal bytes for equal values of a column. The bytes are valid until its next call.
func valueBytes(column arrow.Array) func(i int) []byte {
	var buffer []byte
	if text, ok := column.(interface{ Value(int) string }); ok {
		return func(i int) []byte {
			buffer = append(buffer[:0], text.Value(i)...)
			return buffer
		}
	}
	if t, ok := column.DataType().(arrow.FixedWidthDataType); ok && t.BitWidth()%8 == 0 {
		data, size := column.Data(), t.BitWidth()/8
		return func(i int) []byte { return data.Buffers()[1].Bytes()[(data.Offset()+i)*size:][:size] }
	}
	return func(i int) []byte {
		buffer = rows.AppendJSONValue(buffer[:0], column, i)
		return buffer
	}
}
