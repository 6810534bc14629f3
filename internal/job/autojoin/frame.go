package autojoin

import (
	"context"
	"math"
	"math/bits"
	"math/rand/v2"
	"regexp"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// maxHashedRows is the largest number of rows that are read to infer how a table is joined.
const maxHashedRows = 2_000_000

// hashedRowBytes estimates the memory for one such row, with its place in a rowIndexesByKey and the collector's headroom.
const hashedRowBytes = 128

// hashedRows is a compact copy of a table or of the events, from which their join is inferred. It holds hashes in place of the values,
// except for times. Every slice other than timeColumns has one element for each row, in the order of the rows.
type hashedRows struct {
	schema             *arrow.Schema
	timeColumns        []string
	keyHashesByColumn  map[string][]uint64 // hashes of the possible key columns; lookup.NoKey stands for a missing value
	timeMillisByColumn map[string][]int64  // the time columns, in milliseconds of local time; feature.NoTime stands for a missing value
	rowHashes          []uint64            // a hash of all columns of a row other than its times
	// columnMasksOfOnes holds a bit mask for each row, in which bit c is set if column c holds the integer 1. columnMasksOfZeros does the
	// same for 0. Only the first 64 columns are covered. The masks help to detect a column that numbers the rows of each key from 0 or 1,
	// such as an order's line numbers.
	columnMasksOfOnes, columnMasksOfZeros []uint64
}

// readHashedRows reads up to maxHashedRows rows from the start of set. keys names the possible key columns, and times names the time
// columns. clock converts timestamps that have a zone to local time.
func readHashedRows(ctx context.Context, set rowset.Set, keys, times []string, clock *zone.Converter) (*hashedRows, error) {
	f := &hashedRows{schema: set.Schema, timeColumns: times, keyHashesByColumn: map[string][]uint64{}, timeMillisByColumn: map[string][]int64{}}
	return f, set.Head(maxHashedRows).Scan(ctx, func(batch arrow.RecordBatch) error {
		n := int(batch.NumRows())
		contents, ones, zeros := make([]uint64, n), make([]uint64, n), make([]uint64, n)
		for c, field := range batch.Schema().Fields() {
			column := batch.Column(c)
			hashes := lookup.HashKeys([]arrow.Array{column}, n)
			if slices.Contains(keys, field.Name) {
				f.keyHashesByColumn[field.Name] = append(f.keyHashesByColumn[field.Name], hashes...)
			}
			if slices.Contains(times, field.Name) {
				f.timeMillisByColumn[field.Name] = append(f.timeMillisByColumn[field.Name], wallTimes(field, column, clock)...)
				continue
			}
			for i, h := range hashes {
				contents[i] = combine(contents[i], h)
			}
			if typeOf(field) != expr.BigInt {
				continue
			}
			for i, v := range numbersOf(column) {
				switch v {
				case 0:
					zeros[i] |= 1 << c
				case 1:
					ones[i] |= 1 << c
				}
			}
		}
		f.rowHashes = append(f.rowHashes, contents...)
		f.columnMasksOfOnes = append(f.columnMasksOfOnes, ones...)
		f.columnMasksOfZeros = append(f.columnMasksOfZeros, zeros...)
		return nil
	})
}

func wallTimes(f arrow.Field, a arrow.Array, clock *zone.Converter) []int64 {
	times := feature.TimeRule{Zone: clock}.UnixMillis(nil, f, a)
	for i, t := range times {
		if t != feature.NoTime {
			times[i] = clock.ToWallClock(t*1000) / 1000
		}
	}
	return times
}

// numbersOf returns the values of a column of numbers or booleans, with NaN for null.
func numbersOf(a arrow.Array) []float64 {
	values := make([]float64, a.Len())
	_ = new(feature.Reader).Numbers(values, a) // cannot fail for an array of numbers or booleans
	feature.FillNulls(values, a, math.NaN())
	return values
}

func combine(a, b uint64) uint64 { return bits.RotateLeft64(a, 29)*0x9e3779b97f4a7c15 + b }

func typeOf(f arrow.Field) expr.Type {
	t, _ := expr.TypeOf(f.Type)
	return t
}

// rowIndexesByKey maps the hash of a join key to the indexes of the rows that have this key.
type rowIndexesByKey map[uint64][]int32

// groupBy groups the rows that have a value in all the given columns.
func (f *hashedRows) groupBy(columns []string) rowIndexesByKey {
	out := rowIndexesByKey{}
	for i := range f.rowHashes {
		key, complete := uint64(0), true
		for _, name := range columns {
			h := f.keyHashesByColumn[name][i]
			key = combine(key, h)
			complete = complete && h != lookup.NoKey
		}
		if complete {
			out[key] = append(out[key], int32(i))
		}
	}
	return out
}

// rowsPerKey returns the mean number of rows that a key has.
func (g rowIndexesByKey) rowsPerKey() float64 {
	n := 0
	for _, members := range g {
		n += len(members)
	}
	return float64(n) / float64(max(1, len(g)))
}

// shareIn returns the share of the rows whose key is also in other.
func (g rowIndexesByKey) shareIn(other rowIndexesByKey) float64 {
	var found conditionTally
	for key, members := range g {
		found.totalCount += len(members)
		if other[key] != nil {
			found.trueCount += len(members)
		}
	}
	return found.share()
}

// A conditionTally counts how often a condition holds.
type conditionTally struct{ trueCount, totalCount int }

func (t *conditionTally) add(holds bool) {
	t.totalCount++
	if holds {
		t.trueCount++
	}
}

// share returns the share of the cases in which the condition held, or 0 if there were none.
func (t conditionTally) share() float64 { return float64(t.trueCount) / float64(max(1, t.totalCount)) }

// maxSampleBytes limits the size of a sample.
const maxSampleBytes = 32 << 20

// sampleOf returns a random sample of about n rows of set, in their original order, and the number of rows in set. The
// caller releases the sample.
func sampleOf(ctx context.Context, set rowset.Set, n int) (sample []arrow.RecordBatch, total int, err error) {
	size := 0
	err = set.Scan(ctx, func(batch arrow.RecordBatch) error {
		total += int(batch.NumRows())
		size += rows.Size(batch)
		return nil
	})
	if err != nil {
		return nil, 0, err
	}
	share := min(float64(n)/float64(total), maxSampleBytes/float64(size))
	random := rand.New(rand.NewPCG(1, 1))
	err = set.Scan(ctx, func(batch arrow.RecordBatch) error {
		var taken []rows.RowRef
		for i := range batch.NumRows() {
			if random.Float64() < share {
				taken = append(taken, rows.RowRef{Row: int32(i)})
			}
		}
		if len(taken) == 0 {
			return nil
		}
		part, err := rows.GatherFromBatches([]arrow.RecordBatch{batch}, taken, nil)
		if err == nil {
			sample = append(sample, part)
		}
		return err
	})
	return sample, total, err
}

// timeColumnsOf returns the columns of a sample that hold timestamps, dates or Unix times.
func timeColumnsOf(schema *arrow.Schema, sample []arrow.RecordBatch) (names []string) {
	inferred := autospec.TimeColumns(schema, sample)
	for c, f := range schema.Fields() {
		t := typeOf(f)
		isNumber := t == expr.BigInt || t == expr.Double
		if t == expr.Timestamp || (isNumber && (slices.Contains(inferred, f.Name) || holdsUnixTimes(sample, c))) {
			names = append(names, f.Name)
		}
	}
	return names
}

var timeName = namesWith("ts|at|time|timestamp|date|day|changed|created|updated|modified|" + startWords + "|" + endWords)

// holdsUnixTimes reports whether column c has a name that suggests a time, and only values that are 0 or Unix times since 1980. It does
// not require many or sorted values: unlike the times of events, the times in a table may be few and unsorted.
func holdsUnixTimes(sample []arrow.RecordBatch, c int) bool {
	var recent conditionTally
	for _, batch := range sample {
		for _, t := range feature.ColumnToUnixMillis(nil, batch.Column(c)) {
			if t != feature.NoTime && t != 0 {
				recent.add(t >= feature.EarliestUnixTime)
			}
		}
	}
	return recent.share() == 1 && timeName(sample[0].ColumnName(c))
}

var wordBoundary = regexp.MustCompile(`([a-z])([A-Z])`)

// namesWith returns a function that reports whether a column name contains one of the words, and is not the name of an id.
// The words are separated by |.
func namesWith(words string) func(name string) bool {
	pattern := regexp.MustCompile(`(?i)(^|[^a-z])(` + words + `)($|[^a-z])`)
	return func(name string) bool {
		return pattern.MatchString(wordBoundary.ReplaceAllString(name, "${1}_$2")) && !autospec.NameSuggestsID(name)
	}
}
