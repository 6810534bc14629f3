package predict

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// A probeStyle is a way to invent the values of a column. A column takes the first style that the model accepts.
type probeStyle int

const (
	typicalValues probeStyle = iota // numbers spread like the real ones, and invented words
	ones                            // 1 as a number or as text
	nulls
)

// SyntheticProbes returns invented probe rows with their predictions, for a copy of the version that must hold no training row. Of
// the version's own probe rows they keep the columns, the length of the longest list, and the rough mean and spread of each number.
// The result is empty if the version has no probe rows, or if the model refuses all invented ones.
func (m *Model) SyntheticProbes() (probes snapshot.Probes, err error) {
	like, err := m.Probe()
	if err != nil || like == nil {
		return probes, err
	}
	defer like.Release()
	for style := typicalValues; style <= nulls && probes.Rows == nil && err == nil; style++ {
		probes, err = m.probesInStyle(like, style)
	}
	return probes, err
}

// probesInStyle is SyntheticProbes for one style. A column that the model refuses takes a later style.
func (m *Model) probesInStyle(like arrow.RecordBatch, style probeStyle) (none snapshot.Probes, err error) {
	styles := slices.Repeat([]probeStyle{style}, int(like.NumCols()))
	all := inventRows(like, styles)
	bad := m.Features().Check(all, false)
	for len(bad) > 0 {
		at := like.Schema().FieldIndices(bad[0].Column)
		if len(at) == 0 || styles[at[0]] == nulls {
			break
		}
		styles[at[0]]++
		all = inventRows(like, styles)
		bad = m.Features().Check(all, false)
	}
	rows := feature.DropRows(all, bad)
	if fewer, _ := m.DropNonFiniteRows(rows); fewer != nil { // an error recurs below
		rows = fewer
	}
	s := m.NewScorer()
	s.keepsSignOfZero = true
	expected, refusal := s.Predict(nil, rows)
	if refusal != nil || len(expected) == 0 || !allFinite(expected) || s.CheckGraphOutputs() != nil {
		return none, nil
	}
	encoded, err := EncodeRows(rows)
	return snapshot.Probes{Rows: encoded, Expected: expected}, err
}

// inventRows returns probeRows rows with the columns of like. They are in Go's heap, and need no release.
func inventRows(like arrow.RecordBatch, styles []probeStyle) arrow.RecordBatch {
	columns := make([]arrow.Array, like.NumCols())
	for j := range columns {
		columns[j] = inventValues(like.Column(j), probeRows, j, styles[j])
	}
	return array.NewRecordBatch(like.Schema(), columns, probeRows)
}

// inventValues returns n values of the type of like. The seed varies their order between columns.
func inventValues(like arrow.Array, n, seed int, style probeStyle) arrow.Array {
	mem, typ := memory.DefaultAllocator, like.DataType()
	if style == nulls || like.NullN() == like.Len() {
		return array.MakeArrayOfNull(mem, typ, n)
	}
	if lists, ok := like.(array.ListLike); ok {
		return inventLists(lists, n, seed, style)
	}
	if _, ok := typ.(arrow.TemporalWithUnit); ok || typ.ID() == arrow.DATE32 || typ.ID() == arrow.DATE64 {
		counts := arrow.PrimitiveTypes.Int64
		if typ.(arrow.FixedWidthDataType).BitWidth() == 32 {
			counts = arrow.PrimitiveTypes.Int32
		}
		return withType(inventValues(withType(like, counts), n, seed, style), typ)
	}
	spread := spreadOf(like)
	b := array.NewBuilder(mem, typ)
	for i := range n {
		rank := (i*(2*seed+5) + seed + i/probeRows*3) % probeRows // an odd step visits each rank once
		text := fmt.Sprintf("example%x", rank)                    // also valid as base64, which a column of bytes expects
		switch {
		case style == ones:
			text = "1"
		case typ.ID() == arrow.BOOL:
			text = strconv.FormatBool(rank%2 == 0)
		case arrow.IsInteger(typ.ID()):
			text = strconv.FormatFloat(math.Round(spread.at(rank)), 'f', 0, 64)
		case arrow.IsFloating(typ.ID()):
			text = strconv.FormatFloat(spread.at(rank), 'g', 15, 64)
		}
		_ = b.AppendValueFromString(text)
		if b.Len() == i { // the type has no such value
			b.AppendNull()
		}
	}
	return b.NewArray()
}

// inventLists is inventValues for lists. All get the length of the longest real one.
func inventLists(like array.ListLike, n, seed int, style probeStyle) arrow.Array {
	length := 0
	for i := range like.Len() {
		from, to := like.ValueOffsets(i)
		length = max(length, int(to-from))
	}
	buffers := []*memory.Buffer{nil}
	if like.DataType().ID() == arrow.LIST {
		offsets := make([]int32, n+1)
		for i := range offsets {
			offsets[i] = int32(i * length)
		}
		buffers = append(buffers, memory.NewBufferBytes(arrow.GetBytes(offsets)))
	} else if like.DataType().ID() != arrow.FIXED_SIZE_LIST {
		return array.MakeArrayOfNull(memory.DefaultAllocator, like.DataType(), n)
	}
	items := inventValues(like.ListValues(), n*length, seed, style)
	return array.MakeFromData(array.NewData(like.DataType(), n, buffers, []arrow.ArrayData{items.Data()}, 0, 0))
}

// withType returns the bytes of a as an array of another type of the same width.
func withType(a arrow.Array, typ arrow.DataType) arrow.Array {
	d := a.Data()
	return array.MakeFromData(array.NewData(typ, d.Len(), d.Buffers(), nil, d.NullN(), d.Offset()))
}

// numberSpread summarizes the finite numbers of a column.
type numberSpread struct{ mean, deviation, least, greatest float64 }

func spreadOf(column arrow.Array) numberSpread {
	var values []float64
	for i := range column.Len() {
		if x, err := strconv.ParseFloat(column.ValueStr(i), 64); err == nil && x-x == 0 {
			values = append(values, x)
		}
	}
	if len(values) == 0 {
		return numberSpread{}
	}
	s, n := numberSpread{least: slices.Min(values), greatest: slices.Max(values)}, float64(len(values))
	for _, x := range values {
		s.mean += x / n
	}
	for _, x := range values {
		s.deviation = math.Hypot(s.deviation, (x-s.mean)/math.Sqrt(n))
	}
	return s
}

// at returns one of probeRows evenly spread values. It rounds to the first digit of the deviation, or to two digits if all numbers are
// equal, so that the result gives no number away.
func (s numberSpread) at(rank int) float64 {
	z := (float64(rank) - (probeRows-1)/2.0) / (probeRows / math.Sqrt(12))
	x, scale := min(max(s.mean+z*s.deviation, s.least), s.greatest), s.deviation
	if s.least == s.greatest {
		scale = math.Abs(x) / 10
	}
	if scale == 0 {
		return 0
	}
	step := math.Pow(10, math.Floor(math.Log10(scale)))
	if rounded := math.Round(x/step) * step; rounded <= s.greatest && rounded >= s.least {
		return rounded
	}
	return math.Trunc(x/step) * step // towards 0, which stays within the range of the type
}
