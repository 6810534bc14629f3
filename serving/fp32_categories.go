package serving

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Many clients send all numbers as FP32, even in a column that the model treats as categorical. The category 9.99 then arrives as
// 9.98999977, which the model would take for a different category. This file finds the category that such a rounded number stands for.

// matchFP32Categories corrects the categorical columns of batch that have a 64-bit type in the model but were sent as FP32. It replaces
// each value with the category that the value stands for. s is nil if the constant baseline serves, and nothing is replaced then. The
// caller releases both batch and the result.
func (v *version) matchFP32Categories(s *predict.Scorer, inputs []Input, place []int, batch arrow.RecordBatch) (arrow.RecordBatch, error) {
	batch.Retain()
	for at, p := range place {
		c := &v.columns[at]
		if s == nil || p == 0 || inputs[p-1].Datatype != "FP32" {
			continue
		}
		isKnown := s.KnownCategories(c.name)
		if isKnown == nil {
			continue
		}
		var matched arrow.Array
		var err error
		i := batch.Schema().FieldIndices(c.name)[0]
		switch sent := batch.Column(i).(type) {
		case *array.Float64:
			matched, err = matchColumn(sent, sent.Float64Values(), isKnown)
		case *array.Int64:
			matched, err = matchColumn(sent, sent.Int64Values(), isKnown)
		case *array.Uint64:
			matched, err = matchColumn(sent, sent.Uint64Values(), isKnown)
		default:
			continue
		}
		defer batch.Release()
		if err != nil {
			return nil, tidemill.Invalid("input %s: %v", "send "+c.datatype, Quote(c.name), err)
		}
		defer matched.Release()
		if batch, err = batch.SetColumn(i, matched); err != nil {
			return nil, err
		}
	}
	return batch, nil
}

// matchColumn replaces each value of a column that was sent as FP32 with the 64-bit category that it was rounded from. The caller
// releases the result.
func matchColumn[T float64 | int64 | uint64](sent arrow.Array, values []T, isKnown func(float64) bool) (arrow.Array, error) {
	values = slices.Clone(values)
	found := map[T]T{}
	for i, x := range values {
		if _, seen := found[x]; !seen && sent.IsValid(i) {
			category, err := matchCategory(float32(x), arrow.IsInteger(sent.DataType().ID()), isKnown)
			if err != nil {
				return nil, fmt.Errorf("row %d: %w", i, err)
			}
			found[x] = T(category)
		}
		values[i] = found[x]
	}
	buffers := []*memory.Buffer{sent.Data().Buffers()[0], memory.NewBufferBytes(arrow.GetBytes(values))}
	data := array.NewData(sent.DataType(), len(values), buffers, nil, sent.NullN(), 0)
	defer data.Release()
	return array.MakeFromData(data), nil
}

// matchCategory returns the known category that rounds to x. If there is none, it returns the shortest decimal number that rounds to x. It
// fails if x could be several categories. whole is true for a column of integers.
func matchCategory(x float32, whole bool, isKnown func(float64) bool) (float64, error) {
	switch size := math.Abs(float64(x)); {
	case x == 0, whole && size < 1<<24:
		return float64(x), nil
	case whole && size >= 1e9:
		return 0, fmt.Errorf("as FP32, %s could be any of 64 or more categories", numtext.Exact(float64(x)))
	}
	known := slices.DeleteFunc(numbersThatRoundTo(x), func(n float64) bool { return !isKnown(n) })
	switch len(known) {
	case 0:
		return strconv.ParseFloat(strconv.FormatFloat(float64(x), 'e', -1, 32), 64)
	case 1:
		return known[0], nil
	}
	return 0, fmt.Errorf("as FP32, the categories %s and %s are the same number", numtext.Exact(known[0]), numtext.Exact(known[1]))
}

// numbersThatRoundTo returns x, and the decimals of up to nine digits whose nearest float32 is x. There are at most about 120.
func numbersThatRoundTo(x float32) []float64 {
	const reach = 64 // how many nine-digit decimals to try on each side of x; enough to cover all that round to x
	mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(float64(x), 'e', 8, 64), "e")
	digits, _ := strconv.Atoi(strings.Replace(mantissa, ".", "", 1)) // x is finite, so both parts are numbers
	power, _ := strconv.Atoi(exponent)
	scale := "e" + strconv.Itoa(power-8)
	all := []float64{float64(x)}
	for d := digits - reach; d <= digits+reach; d++ {
		n, err := strconv.ParseFloat(strconv.Itoa(d)+scale, 64)
		if err == nil && float32(n) == x && n != all[0] {
			all = append(all, n)
		}
	}
	return all
}
