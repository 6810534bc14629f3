package kafka

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
)

// This file decides how the bytes of a key or a header without a schema are read. The bytes of one value do not tell: many
// integers of Kafka's serializers are also valid text.

// Values of ColumnSpec.Encoding. For "", see bytesAsJSON.
const (
	encodingInteger = "integer" // big-endian and signed, in 1, 2, 4 or 8 bytes
	encodingFloat   = "float"   // big-endian IEEE 754, in 4 or 8 bytes
	encodingHex     = "hex"     // any bytes, which become hexadecimal text
	// The listed type is an integer, and the sample had no value. Decimal digits are read as such, and other bytes as with encodingInteger.
	encodingDigitsOrInteger = "digits_or_integer"
)

// outlierShare is the share of a sample's values that may contradict an encoding.
const outlierShare = 0.02

// chooseMetadataEncoding sets the encoding of a column that is the key or a header, unless it has one.
func (c *specCompleter) chooseMetadataEncoding(column *tidemill.ColumnSpec) {
	isKey := column.Name == keyColumn && !c.k.KeySchema
	if column.Encoding != "" || !isKey && !strings.HasPrefix(column.Name, headerPrefix) {
		return
	}
	var values [][]byte
	for _, r := range c.records {
		value := r.Key
		if !isKey {
			value = lastHeader(r, strings.TrimPrefix(column.Name, headerPrefix))
		} else if text := keyJSONText(r); text != nil && !isIntegerWidth(len(value)) {
			value = text
		}
		if len(value) > 0 {
			values = append(values, value)
		}
	}
	column.Encoding = chooseEncoding(column.Type, values)
	if len(values) == 0 && column.Encoding == "" && column.Type == "text" {
		c.addNote("no sampled record has a value for %s, so it is taken for text; if it holds binary integers, list it as int64 under stream.kafka.schema", column.Name)
	}
}

// lastHeader returns the value of the last header with a name, or nil.
func lastHeader(r *kgo.Record, name string) []byte {
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == name {
			return h.Value
		}
	}
	return nil
}

// chooseEncoding returns the encoding of a column from its type and its sampled values, none of which is empty.
func chooseEncoding(columnType string, values [][]byte) string {
	isInteger, isFloat := columnType == "int64" || columnType == "int32", columnType == "float64" || columnType == "float32"
	if len(values) == 0 && isInteger {
		return encodingDigitsOrInteger
	}
	var notText, otherWidth, notFloat float64
	for _, v := range values {
		_, err := strconv.ParseFloat(strings.Trim(string(v), "\" \n"), 64)
		if !isText(v) || (isInteger || isFloat) && err != nil {
			notText++
		}
		if !isIntegerWidth(len(v)) {
			otherWidth++
		}
		if _, ok := decodeFloat(v); !ok {
			notFloat++
		}
	}
	n := float64(len(values))
	switch outliers := outlierShare * n; {
	case notText <= outliers:
		return ""
	case !slices.ContainsFunc(values, func(v []byte) bool { return !isText(v) }) && (notText <= n/2 || !isInteger):
		return "" // texts that do not fit the listed type, such as NA
	case isFloat && notFloat <= outliers:
		return encodingFloat
	case otherWidth <= outliers:
		return encodingInteger
	case notText > n/2 && !isInteger && !isFloat:
		return encodingHex
	}
	return ""
}

func isText(b []byte) bool {
	isControl := func(r rune) bool { return r < ' ' && r != '\t' && r != '\n' && r != '\r' }
	return utf8.Valid(b) && !bytes.ContainsFunc(b, isControl)
}

func isIntegerWidth(n int) bool { return n == 1 || n == 2 || n == 4 || n == 8 }

// decodeInteger decodes a big-endian signed integer of up to eight bytes.
func decodeInteger(b []byte) int64 {
	v := int64(int8(b[0]))
	for _, c := range b[1:] {
		v = v<<8 | int64(c)
	}
	return v
}

// decodeFloat decodes a big-endian float. The result ok is false for other lengths and for subnormal numbers, which are the
// bytes of small integers.
func decodeFloat(b []byte) (x float64, ok bool) {
	switch len(b) {
	case 4:
		x = float64(math.Float32frombits(binary.BigEndian.Uint32(b)))
		return x, x == 0 || !(math.Abs(x) < 0x1p-126)
	case 8:
		x = math.Float64frombits(binary.BigEndian.Uint64(b))
		return x, x == 0 || !(math.Abs(x) < 0x1p-1022)
	}
	return 0, false
}

// encodedBytesAsJSON returns a key or a header without a schema as a JSON value.
func encodedBytesAsJSON(b []byte, encoding string) ([]byte, error) {
	if len(b) == 0 || encoding == "" {
		return bytesAsJSON(b), nil
	}
	switch encoding {
	case encodingHex:
		return appendString(nil, hex.AppendEncode(nil, b)), nil
	case encodingFloat:
		if len(b) == 4 || len(b) == 8 {
			x, _ := decodeFloat(b)
			return (&fieldValue{kind: kindFloat64, f: x}).asJSON()
		}
		return nil, fmt.Errorf("it has %d bytes, and a binary float has 4 or 8", len(b))
	case encodingDigitsOrInteger:
		if v, err := strconv.ParseInt(string(b), 10, 64); err == nil {
			return strconv.AppendInt(nil, v, 10), nil
		}
	}
	if !isIntegerWidth(len(b)) {
		return nil, fmt.Errorf("it has %d bytes, and a binary integer has 1, 2, 4 or 8", len(b))
	}
	return strconv.AppendInt(nil, decodeInteger(b), 10), nil
}

// bytesAsJSON returns a key or a header of a column without an encoding as a JSON value. Text stays text. Other values of
// four or eight bytes are integers, and the rest is written in hexadecimal.
func bytesAsJSON(b []byte) []byte {
	switch {
	case len(b) == 0:
		return []byte("null")
	case isText(b):
		return appendString(nil, b)
	case len(b) == 4 || len(b) == 8:
		return strconv.AppendInt(nil, decodeInteger(b), 10)
	}
	return appendString(nil, hex.AppendEncode(nil, b))
}
