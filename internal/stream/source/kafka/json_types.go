package kafka

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// connectSchema is the schema that Kafka Connect writes beside a JSON payload.
type connectSchema struct {
	Type       string          `json:"type"`
	Name       string          `json:"name"` // name of the logical type; empty if there is none
	Field      string          `json:"field"`
	Fields     []connectSchema `json:"fields"`
	Items      *connectSchema  `json:"items"`
	Parameters struct {
		Scale     json.Number `json:"scale"`
		Precision json.Number `json:"connect.decimal.precision"`
	} `json:"parameters"`
}

// dataTypeOfConnectSchema returns the shape of a Connect schema. If text is not such a schema, the shape has no fields.
func dataTypeOfConnectSchema(text []byte) *dataType {
	var c connectSchema
	if bytes.Count(text, []byte("{")) > maxFields || json.Unmarshal(text, &c) != nil {
		return &dataType{}
	}
	return c.toDataType()
}

var connectKinds = map[string]valueKind{
	"boolean": kindBool, "int8": kindInt32, "int16": kindInt32, "int32": kindInt32, "int64": kindInt64, "float": kindFloat32, "float32": kindFloat32,
	"double": kindFloat64, "float64": kindFloat64, "string": kindText, "bytes": kindText, "struct": kindRecord,
}

func (c *connectSchema) toDataType() *dataType {
	s := &dataType{name: c.Type, unit: logicalTimeUnit(c.Name), local: isLocalTimeType(c.Name), kind: connectKinds[c.Type]}
	switch {
	case c.Name == "org.apache.kafka.connect.data.Decimal":
		var err error
		s.kind = kindDecimal
		if s.scale, err = strconv.Atoi(string(c.Parameters.Scale)); err != nil {
			s.scale = anyScale
		}
		precision, _ := c.Parameters.Precision.Int64()
		s.wide = mayOverflowInt64(s.scale, precision)
	case c.Name == variableDecimal:
		s.kind, s.scale = kindDecimal, anyScale
	case s.unit > 0 || isTextTimeType(c.Name):
		s.kind = kindTime
	case c.Type == "array" && c.Items != nil:
		s.kind, s.name = listKindOf(c.Items.toDataType().kind), "array of "+c.Items.Type
	case s.kind == kindRecord:
		for i := range c.Fields {
			s.fields = append(s.fields, schemaField{name: c.Fields[i].Field, shape: c.Fields[i].toDataType()})
		}
	}
	return s
}

// inferJSONDataType returns the shape of JSON records, ignoring Connect's envelope. It uses the schema of the last record that
// has one, and otherwise infers the shape from the values of all records. If current is true, the markers
// for missing values do not count.
func inferJSONDataType(records [][]byte, current bool) *dataType {
	inferred, o := &dataType{kind: kindRecord, name: "object"}, jsonTypeInference{current: current, members: map[typeAndFieldName]*dataType{}}
	for i := range records {
		if schema, _, ok := splitConnectEnvelope(records[len(records)-1-i]); ok {
			if s := dataTypeOfConnectSchema(schema); len(s.fields) > 0 {
				return s
			}
		}
	}
	for _, record := range records {
		if _, payload, ok := splitConnectEnvelope(record); ok {
			record = payload
		}
		if record = bytes.TrimSpace(record); isJSONObject(record) {
			o.widenForValue(inferred, record, 0)
		}
	}
	return inferred
}

// alwaysEmpty is the name of an inferred shape for which no value has been seen yet.
const alwaysEmpty = "always null or empty"

// jsonTypeInference infers a shape from JSON values.
type jsonTypeInference struct {
	current bool
	members map[typeAndFieldName]*dataType // the fields of all inferred objects
}

type typeAndFieldName struct {
	of   *dataType
	name string
}

// isPlaceholder reports whether a JSON value stands for no value, or fits a column of any type.
func (o *jsonTypeInference) isPlaceholder(text []byte) bool {
	text = bytes.Trim(text, `"`)
	return o.current && len(text) > 0 && (isDebeziumPlaceholder(text) || file.IsInfinity(text) || bytes.EqualFold(text, []byte("NaN")))
}

// widenForValue widens an inferred shape so that it holds a JSON value.
func (o *jsonTypeInference) widenForValue(s *dataType, text []byte, depth int) {
	if o.isPlaceholder(text) {
		s.marked = true
		return
	}
	seen := jsonKind(text)
	members, _ := file.SplitObjectList(text)
	if len(members) > 0 {
		seen = kindRecord
	}
	switch is := func(a, b valueKind) bool { return s.kind == a && seen == b || s.kind == b && seen == a }; {
	case isNull(text) || string(text) == `""` || text[0] == '[' && string(bytes.TrimSpace(text[1:])) == "]":
		return
	case s.name == alwaysEmpty:
		s.kind, s.name = seen, cmp.Or(map[valueKind]string{kindNone: "a list of values other than numbers or texts", kindRecord: "object"}[seen], "value")
	case s.kind == seen || s.kind == kindNone:
	case is(kindInt64, kindFloat64):
		s.kind = kindFloat64
	case is(kindInts, kindFloats):
		s.kind = kindFloats
	case seen != kindNone && max(s.kind, seen) <= kindTime: // scalars of different kinds are all read as text
		s.kind = kindText
	default:
		*s = dataType{name: "values of different types"}
	}
	if seen != kindNone && seen <= kindTime {
		s.values = cmp.Or(s.values, new(file.JSONFieldTypeInference))
		s.values.Add(bytes.Trim(text, `"`))
	}
	if s.kind != kindRecord || depth == maxAvroDepth {
		return
	}
	addMember := func(name, value []byte) {
		key := typeAndFieldName{s, string(name)}
		inner := o.members[key]
		if inner == nil && len(name) > 0 && len(s.fields) <= maxAvroTypes && len(o.members) < maxFields {
			inner = &dataType{name: alwaysEmpty}
			s.fields, o.members[key] = append(s.fields, schemaField{name: key.name, shape: inner}), inner
		}
		if inner != nil {
			o.widenForValue(inner, value, depth+1)
		}
	}
	file.ForEachJSONMember(text, addMember)
	for _, m := range members {
		addMember([]byte(m.Name), m.JSON)
	}
}

// inferKindsOfQuotedValues gives the inferred fields whose texts are all numbers, or all booleans, the kind that they have in a file.
func (s *dataType) inferKindsOfQuotedValues() {
	for _, l := range s.leafFields() {
		if of := l.shape; of.marked && of.name == alwaysEmpty {
			of.kind, of.name = kindText, "value"
		} else if of.values != nil && of.kind == kindText {
			of.kind = cmp.Or(map[arrow.Type]valueKind{arrow.INT64: kindInt64, arrow.FLOAT64: kindFloat64, arrow.BOOL: kindBool}[of.values.Type().ID()], kindText)
		}
	}
}

// jsonKind returns the kind of a valid JSON value.
func jsonKind(text []byte) valueKind {
	switch text[0] {
	case '{':
		return kindRecord
	case 't', 'f':
		return kindBool
	case 'n':
		return kindNone
	case '"':
		if _, err := tidemill.ParseTime(string(bytes.Trim(text, `"`))); err == nil {
			return kindTime
		}
		return kindText
	case '[':
		switch {
		case json.Unmarshal(text, new([]int64)) == nil:
			return kindInts
		case json.Unmarshal(text, new([]float64)) == nil:
			if !bytes.ContainsAny(text, ".eE") {
				return kindTexts // an integer is too large for int64
			}
			return kindFloats
		case json.Unmarshal(text, new([]string)) == nil:
			return kindTexts
		}
		return kindNone
	}
	if _, err := strconv.ParseInt(string(text), 10, 64); err == nil {
		return kindInt64
	}
	if !bytes.ContainsAny(text, ".eE") {
		return kindText // the integer is too large for int64, and a float would lose its last digits
	}
	return kindFloat64
}
