package windowed

import (
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// exactState holds the rows that the exact windows of one log may still read.
type exactState struct {
	inputs  []exactInputState // indexed like Plan.inputs
	expiry  exactExpiry
	times   []int64 // of the last batch, in microseconds
	written []int64 // the same times as they were written, in milliseconds; set only if an input needs them
	tooLate []int   // see Pages.TooLate
}

type exactInputState struct {
	rowStore
	pairs  rowStore // used only by a distinct count
	reader inputReader

	// The arguments of the current batch. The entries have no times, and a text is not yet in the store.
	values  []entry
	texts   [][]byte
	widened bool // whether the argument has floats, although the plan may have been compiled for integers
}

func (p *Plan) newExactState() exactState {
	x := exactState{inputs: make([]exactInputState, len(p.inputs)), expiry: exactExpiry{Earliest: farTime, Now: -farTime}}
	for i := range p.inputs {
		in, s := &p.inputs[i], &x.inputs[i]
		s.rowStore, s.pairs = newRowStore(in.kind, in.reach == unbounded), newRowStore(summaryCount, in.reach == unbounded)
		switch c := &p.exact[in.columns[0]]; {
		case c.function == tidemill.MeasureDistinct:
			s.rowStore = newRowStore(summarySum, true)
		case c.function == tidemill.MeasureRecent && s.folds: // a summary cannot stand for a list
			s.spare = c.n
		}
		s.reader = inputReader{emptyIsText: p.spec.Former.EmptyIsText, computing: make([]*expr.Evaluator, 1)}
	}
	return x
}

// TooLate returns the rows of the last batch whose exact windows are null because rows of their frames were dropped, in ascending order.
func (m *Pages) TooLate() []int { return m.exact.tooLate }

// exactColumns adds the rows to the exact windows, and returns their columns. m.times must hold the rows' times. The caller releases the result.
func (p *Plan) exactColumns(m *Pages, batch arrow.RecordBatch) ([]arrow.Array, error) {
	if len(p.exact) == 0 {
		return nil, nil
	}
	x := &m.exact
	x.times, x.tooLate = resize(x.times, len(m.times)), x.tooLate[:0]
	for i, ms := range m.times {
		x.times[i] = 1000 * min(max(ms, -farTime/2000), farTime/2000)
	}
	if at := batch.Schema().FieldIndices(p.time.Column()); len(at) > 0 && feature.ComputedColumnExprs(p.spec)[p.time.Column()] == "" {
		addMicroseconds(x.times, batch.Column(at[0]))
	}
	if slices.ContainsFunc(p.inputs, func(in exactInput) bool { return in.asWritten }) {
		x.written = p.time.WrittenTimes(x.written, batch)
	}
	all := make([]arrow.Array, len(p.exact))
	for k := range p.inputs {
		if err := p.computeExactInput(all, x, k, batch); err != nil {
			rows.ReleaseAll(all)
			return nil, err
		}
	}
	slices.Sort(x.tooLate)
	x.tooLate = slices.Compact(x.tooLate)
	if err := p.expireExact(x); err != nil {
		rows.ReleaseAll(all)
		return nil, err
	}
	return all, nil
}

// addMicroseconds adds to each element of dst the part of the time in col that is below a millisecond.
func addMicroseconds(dst []int64, col arrow.Array) {
	below := func(micros int64) int64 { return micros - 1000*floorDiv(micros, 1000) }
	switch a := col.(type) {
	case *array.Timestamp:
		perMicro := map[arrow.TimeUnit]int64{arrow.Microsecond: 1, arrow.Nanosecond: 1000}[a.DataType().(*arrow.TimestampType).Unit]
		for i := 0; perMicro > 0 && i < len(dst); i++ {
			dst[i] += below(floorDiv(int64(a.Value(i)), perMicro))
		}
	case *array.String:
		for i := range dst {
			if t, _, err := tidemill.ParseClock(a.Value(i)); err == nil {
				dst[i] += below(t.UnixMicro())
			}
		}
	}
}

// addWholeTimes adds the values of a column of timestamps to their hashes, which cover only the milliseconds.
func addWholeTimes(hashes []uint64, col arrow.Array) {
	times, ok := col.(*array.Timestamp)
	for i := 0; ok && i < len(hashes); i++ {
		if times.IsValid(i) {
			hashes[i] += uint64(times.Value(i))
		}
	}
}

// computeExactInput adds the rows to the store of input k, and sets the input's columns in dst.
func (p *Plan) computeExactInput(dst []arrow.Array, x *exactState, k int, batch arrow.RecordBatch) error {
	in, s := &p.inputs[k], &x.inputs[k]
	keys, err := s.reader.hashKeys(&in.key, 0, batch)
	if err != nil {
		return err
	}
	first := &p.exact[in.columns[0]]
	col, err := s.readArguments(in, first.function, batch)
	if err != nil {
		return err
	}
	if col != nil {
		defer col.Release()
	}
	builders := make([]array.Builder, len(in.columns))
	for j, c := range in.columns {
		builders[j] = array.NewBuilder(memory.DefaultAllocator, p.exact[c].outputType(s.widened))
		defer builders[j].Release()
		builders[j].Reserve(len(keys))
	}
	var local *zone.Converter
	if in.period > 0 {
		local, _ = zone.New(p.spec.Time.Zone) // submit has checked the zone
	}
	for i, key := range keys {
		time := x.times[i]
		if in.asWritten && max(time, -time) < farTime/2 {
			time += 1000 * (x.written[i] - floorDiv(time, 1000))
		}
		if in.period > 0 {
			ms := floorDiv(time, 1000)
			time += 1000 * (series.ToLocalMillis(local, ms) - ms)
			key = tidemill.Mix(key + uint64(time-floorDiv(time, in.period)*in.period))
		}
		line := s.lines[key]
		compute := func(excludesRow bool) {
			for j, at := range in.columns {
				if c := &p.exact[at]; c.excludesRow == excludesRow && !s.appendResult(builders[j], c, line, key, time) {
					builders[j].AppendNull()
					x.tooLate = append(x.tooLate, i)
				}
			}
		}
		compute(true)
		switch e := s.values[i].at(time); {
		case e.valueType() == nullValue && !in.keepsNull:
		case first.function == tidemill.MeasureDistinct:
			addDistinct(first, &s.rowStore, &s.pairs, key, e.Bits, time)
			line = s.lines[key]
		case e.valueType() == textValue:
			s.LastText++
			e.Bits, s.Texts[s.LastText] = s.LastText, string(s.texts[i])
			fallthrough
		default:
			line = s.add(line, key, e)
		}
		compute(false)
	}
	for j, c := range in.columns {
		dst[c] = builders[j].NewArray()
	}
	return nil
}

// readArguments sets s.values and s.texts for the rows. It returns the column that holds the texts, which the caller releases, or nil for "*".
func (s *exactInputState) readArguments(in *exactInput, function string, batch arrow.RecordBatch) (col arrow.Array, err error) {
	n := int(batch.NumRows())
	s.values = resize(s.values, n)
	for i := range s.values {
		s.values[i] = intEntry(0)
	}
	if in.of.column == AllRows {
		return nil, nil
	}
	if col, err = s.reader.inputColumn(0, &in.of, batch); err != nil {
		return nil, err
	}
	if err := s.readValues(col, function); err != nil {
		col.Release()
		return nil, err
	}
	feature.FillNulls(s.values, col, entry{})
	return col, nil
}

// readValues implements readArguments for a column. NaN counts as null, because some producers use it for a missing value.
func (s *exactInputState) readValues(col arrow.Array, function string) error {
	n, t := len(s.values), col.DataType()
	wholes := resize(s.reader.wholes, n)
	s.reader.wholes = wholes
	switch {
	case function == tidemill.MeasureCount || function == tidemill.MeasureSince:
	case function == tidemill.MeasureDistinct:
		hashes := make([]uint64, n)
		if err := s.reader.Keys(hashes, 1, col); err != nil {
			return err
		}
		addWholeTimes(hashes, col)
		for i, h := range hashes {
			s.values[i].Bits = h
		}
	case isText(t):
		s.texts = resize(s.texts, n)
		null := make([]bool, n)
		if err := feature.ReadTexts(s.texts, null, col); err != nil {
			return err
		}
		for i := range s.values {
			s.values[i] = entry{Stamp: int64(textValue)}
			if null[i] {
				s.values[i] = entry{}
			}
		}
	case t.ID() == arrow.UINT64:
		for i, v := range col.(*array.Uint64).Values() {
			s.values[i] = intEntry(int64(v))
			if v > math.MaxInt64 && function != tidemill.MeasureRecent { // only a history has unsigned values
				s.values[i] = floatEntry(float64(v))
			}
		}
	case s.reader.ReadIntegers(wholes, col):
		for i, v := range wholes {
			s.values[i] = intEntry(v)
		}
	default:
		numbers := make([]float64, n)
		if err := s.reader.Numbers(numbers, col); err != nil {
			return err
		}
		s.widened = t.ID() != arrow.BOOL
		for i, v := range numbers {
			switch {
			case !s.widened:
				s.values[i] = intEntry(int64(v))
			case math.IsNaN(v):
				s.values[i] = entry{}
			default:
				s.values[i] = floatEntry(v)
			}
		}
	}
	return nil
}

// outputType returns the type of the column. widened is true if its argument has floats.
func (c *exactColumn) outputType(widened bool) arrow.DataType {
	switch {
	case !widened:
		return c.typ
	case c.function == tidemill.MeasureRecent:
		return arrow.ListOf(arrow.PrimitiveTypes.Float64)
	}
	return arrow.PrimitiveTypes.Float64
}

// appendResult appends the value of column c for a row, whose key has the timeline line. It appends nothing and returns false if rows of the
// frame were dropped.
func (s *exactInputState) appendResult(b array.Builder, c *exactColumn, line *timeline, key uint64, time int64) bool {
	from, to := time-c.back, time+c.ahead
	switch c.function {
	case tidemill.MeasureRecent:
		return s.appendHistory(b.(*array.ListBuilder), c.n, line, key, from, to)
	case tidemill.MeasureDistinct:
		steps, complete := s.summarize(line, key, -unbounded, time)
		if complete = complete && (c.back == unbounded || s.pairs.holdsAll(from, to)); complete {
			s.appendValue(b, steps.wholeSum())
		}
		return complete
	}
	all, complete := s.summarize(line, key, from, to)
	if !complete {
		return false
	}
	var result entry
	switch _, whole := b.(*array.Int64Builder); {
	case c.function == tidemill.MeasureCount:
		result = intEntry(all.N)
	case all.N == 0:
	case c.function == tidemill.MeasureSum && whole:
		result = all.wholeSum()
	case c.function == tidemill.MeasureSum:
		result = floatEntry(all.sum())
	case c.function == tidemill.MeasureMean:
		result = floatEntry(all.sum() / float64(all.N))
	case c.function == tidemill.MeasureStddev:
		result = floatEntry(math.Sqrt(all.Z / float64(all.N-1))) // NaN for one value
	case c.function == tidemill.MeasureSince:
		result = floatEntry(float64(time-all.Last) / 1e6)
	default:
		result = all.Pick
	}
	s.appendValue(b, result)
	return true
}

// appendHistory implements appendResult for a list of the last n values.
func (s *exactInputState) appendHistory(b *array.ListBuilder, n int, line *timeline, key uint64, from, to int64) bool {
	var newest []entry
	line.backward(from, to, func(e entry) bool {
		newest = append(newest, e)
		return len(newest) < n
	})
	if len(newest) == n {
		from = newest[n-1].time()
	}
	if !s.holdsAllOf(key, from, to) {
		return false
	}
	b.Append(len(newest) > 0)
	for _, e := range newest {
		s.appendValue(b.ValueBuilder(), e)
	}
	return true
}

// appendValue appends the value of e, or null if it is not a number or overflows the builder's type.
func (s *exactInputState) appendValue(b array.Builder, e entry) {
	if e.valueType() == nullValue || (e.valueType() == floatValue && math.IsNaN(e.float())) {
		b.AppendNull()
		return
	}
	switch b := b.(type) {
	case *array.Float64Builder:
		b.Append(e.float())
	case *array.StringBuilder:
		b.Append(s.Texts[e.Bits])
	case *array.BinaryBuilder:
		b.AppendString(s.Texts[e.Bits])
	case *array.Uint64Builder:
		b.Append(e.Bits)
	case *array.Int64Builder:
		if e.valueType() == intValue {
			b.Append(int64(e.Bits))
		} else {
			b.AppendNull()
		}
	}
}
