package rows

import (
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// arrowTypesByName lists the type names that users write in schema files and specs, with their Arrow types.
func arrowTypesByName() []struct {
	name string
	t    arrow.DataType
} {
	return []struct {
		name string
		t    arrow.DataType
	}{
		{"int64", arrow.PrimitiveTypes.Int64},
		{"float64", arrow.PrimitiveTypes.Float64},
		{"float32", arrow.PrimitiveTypes.Float32},
		{"int32", arrow.PrimitiveTypes.Int32},
		{"bool", arrow.FixedWidthTypes.Boolean},
		{"text", arrow.BinaryTypes.String},
		{"timestamp", arrow.FixedWidthTypes.Timestamp_us},
	}
}

// TypeNames lists the names that TypeOf accepts.
func TypeNames() []string {
	var names []string
	for _, k := range arrowTypesByName() {
		names = append(names, k.name)
	}
	return names
}

// TypeOf returns the Arrow type for a user-facing type name, or nil if the name is unknown. "timestamp" means
// microseconds in UTC.
func TypeOf(name string) arrow.DataType {
	for _, k := range arrowTypesByName() {
		if k.name == name {
			return k.t
		}
	}
	return nil
}

// TypeName returns the user-facing name of t. Timestamps of any unit are "timestamp". Other types that TypeOf does not
// support get their Arrow name.
func TypeName(t arrow.DataType) string {
	for _, k := range arrowTypesByName() {
		if arrow.TypeEqual(k.t, t) {
			return k.name
		}
	}
	if t.ID() == arrow.TIMESTAMP {
		return "timestamp"
	}
	return t.String()
}

// KafkaColumnTypeNames lists the names that KafkaColumnTypeOf accepts.
func KafkaColumnTypeNames() []string {
	return append(TypeNames(), "bytes", "int64_list", "float64_list", "text_list")
}

// KafkaColumnTypeOf returns the Arrow type for the type name of a column of Kafka records, or nil if the name is unknown. It
// accepts bytes and lists in addition to the names that TypeOf accepts.
func KafkaColumnTypeOf(name string) arrow.DataType {
	switch name {
	case "bytes":
		return arrow.BinaryTypes.Binary
	case "int64_list":
		return arrow.ListOf(arrow.PrimitiveTypes.Int64)
	case "float64_list":
		return arrow.ListOf(arrow.PrimitiveTypes.Float64)
	case "text_list":
		return arrow.ListOf(arrow.BinaryTypes.String)
	}
	return TypeOf(name)
}

// UnixTimeUnit returns the duration of a named Unix time unit: days, s, ms, us or ns. It returns 0 for any other name.
func UnixTimeUnit(name string) time.Duration {
	return map[string]time.Duration{"days": 24 * time.Hour, "s": time.Second, "ms": time.Millisecond, "us": time.Microsecond, "ns": time.Nanosecond}[name]
}
