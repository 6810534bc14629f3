package file

import (
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/text/zone"
)

// Value is a number, a boolean or a time that was parsed from text.
type Value struct {
	Null  bool    // whether the text stands for a missing value
	Int   int64   // value of a signed integer, a boolean (0 or 1), or a time or date in the column's unit
	Uint  uint64  // value of an unsigned integer
	Float float64 // value of a floating-point number
}

// ValueParser returns a function that parses one value of type t by the rules for files. It accepts surrounding spaces,
// NA, 1,234.50, 5 January 2026 and Unix times. Without other rows to resolve it, an ambiguous text such as 01/02/2026 is refused.
// The function returns problem "" on success. ValueParser returns nil for text and list types.
//
// Times are converted for the column that the argument times describes. If that has a zone, the function is not safe
// for concurrent use.
func ValueParser(t arrow.DataType, times zone.Column) func(text []byte) (v Value, problem string) {
	per := int64(1)
	if t.ID() == arrow.DATE64 { // DATE64 counts milliseconds, so parse days and scale them
		t, per = arrow.FixedWidthTypes.Date32, 24*60*60*1000
	}
	if t.ID() == arrow.LIST || isStringType(t) {
		return nil
	}
	parse, other := parserForType(t, parseSettings{mark: '.', order: DayFirst}), parserForType(t, parseSettings{mark: ',', order: MonthFirst})
	if parse == nil {
		return nil
	}
	if stamp, ok := t.(*arrow.TimestampType); ok {
		unit, own := new(time.Duration), new(times.Again())
		parse, other = withUnixTimesAndZone(parse, stamp, unit, own), withUnixTimesAndZone(other, stamp, unit, own)
	}
	return func(text []byte) (Value, string) {
		text = trimSpaces(text)
		if len(text) == 0 || IsMissingValue(t, text) {
			return Value{Null: true}, ""
		}
		var c, d cell
		problem := parse(text, &c)
		if !hasOnlyNumberChars(text) { // a plain number always uses a decimal point; only other text can be ambiguous
			switch second := other(text, &d); {
			case second != "":
			case problem != "":
				c, problem = d, ""
			case c.i != d.i || c.u != d.u || c.f != d.f:
				return Value{}, fmt.Sprintf("%s has two meanings", quoteTruncated(text))
			}
		}
		return Value{Int: c.i * per, Uint: c.u, Float: c.f}, problem
	}
}

// JSONFieldTypeInference infers the type of a JSON field whose values may be quoted, as for a column of a file. The zero value has seen
// no values.
type JSONFieldTypeInference struct{ e columnTypeEvidence }

// Add adds a value, without its quotes. An infinity fits numbers and times alike.
func (q *JSONFieldTypeInference) Add(text []byte) {
	if !IsInfinity(text) {
		q.e.base64.Add(text)
		q.e.addText(text)
	}
}

// LooksLikeBase64 reports whether the values look like decimals in base64.
func (q *JSONFieldTypeInference) LooksLikeBase64() bool { return q.e.base64.LooksLikeEncodedDecimals() }

// Type returns the type that all values fit, or the type of texts.
func (q *JSONFieldTypeInference) Type() arrow.DataType {
	t, _ := q.e.typeOfQuotedColumn()
	if q.e.comma > 0 { // records are read with a decimal point
		return arrow.BinaryTypes.String
	}
	return t
}
