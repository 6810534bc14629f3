package expr

import "github.com/apache/arrow-go/v18/arrow"

// Type is the type of an expression's values.
type Type uint8

// Expression types, named as in CAST.
const (
	Null   Type = iota // the type of the NULL literal
	BigInt             // a 64-bit integer
	Double             // a 64-bit float
	Boolean
	VarChar
	Timestamp // a time in UTC
)

func (t Type) String() string {
	return [...]string{"NULL", "BIGINT", "DOUBLE", "BOOLEAN", "VARCHAR", "TIMESTAMP"}[t]
}

// describe describes the type for messages, as in "x is a number".
func (t Type) describe() string {
	return [...]string{"null", "a whole number", "a number", "true or false", "text", "a time"}[t]
}

func (t Type) isNumeric() bool { return t == BigInt || t == Double }

// TypeOf returns the expression type for a column's Arrow type. ok is false for unsupported types, such as lists.
func TypeOf(t arrow.DataType) (typ Type, ok bool) {
	switch t.ID() {
	case arrow.INT8, arrow.INT16, arrow.INT32, arrow.INT64, arrow.UINT8, arrow.UINT16, arrow.UINT32, arrow.UINT64:
		return BigInt, true
	case arrow.FLOAT16, arrow.FLOAT32, arrow.FLOAT64:
		return Double, true
	case arrow.BOOL:
		return Boolean, true
	case arrow.TIMESTAMP, arrow.DATE32, arrow.DATE64:
		return Timestamp, true
	case arrow.STRING, arrow.LARGE_STRING, arrow.STRING_VIEW, arrow.BINARY, arrow.LARGE_BINARY, arrow.BINARY_VIEW, arrow.FIXED_SIZE_BINARY:
		return VarChar, true
	case arrow.DICTIONARY:
		return TypeOf(t.(*arrow.DictionaryType).ValueType)
	}
	return Null, false
}

// ArrowType returns the Arrow type of a column with values of type t.
func (t Type) ArrowType() arrow.DataType {
	switch t {
	case Double:
		return arrow.PrimitiveTypes.Float64
	case Boolean:
		return arrow.FixedWidthTypes.Boolean
	case VarChar:
		return arrow.BinaryTypes.String
	case Timestamp:
		return &arrow.TimestampType{Unit: arrow.Microsecond}
	}
	return arrow.PrimitiveTypes.Int64
}

// timestampKind distinguishes the SQL types of Timestamp values.
type timestampKind uint8

const (
	localTime    timestampKind = iota // a wall-clock time without a zone: TIMESTAMP
	dateOnly                          // a calendar day: DATE
	utcTime                           // a TIMESTAMP without a zone that is known to be in UTC
	absoluteTime                      // an absolute time: TIMESTAMP WITH TIME ZONE
)

func (k timestampKind) isInstant() bool { return k == utcTime || k == absoluteTime }
