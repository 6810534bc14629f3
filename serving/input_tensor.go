package serving

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/jsonread"
)

// Input is one column of a Call. Exactly one of Raw, Values and JSON is set.
type Input struct {
	Name     string
	Datatype string // datatype of the Open Inference Protocol; empty means the column's own datatype
	Shape    []int64
	Raw      []byte  // row-major, little-endian elements; each BYTES element has a 4-byte length prefix
	Values   *Values // elements that the protocol has already decoded
	JSON     []byte  // JSON array, flat or nested according to the shape; null marks a missing value
	Nulls    string  // for Raw and Values: comma-separated positions of the missing elements
	// Lengths is for a list column whose rows differ in length. It holds the comma-separated length of each row, with
	// -1 for a missing list. The data then has the elements of all rows without padding. JSON input may instead have an
	// array or a null for each row.
	Lengths string

	// Missing is for an input without a shape and data, which only names a column that the version does not read. It is
	// the number of rows that have no value.
	Missing int
	// Cells is for such an input too. It holds the values for the request log, if Description.Logged is set.
	Cells []Cell
	// Member is for such an input too, and says whether it may be ignored if the topic has no column of that name.
	Member MemberKind
	// Omitted is true if some event lacked the input, and got a missing value in its place.
	Omitted bool
	// ForLog is true if the client sends one of Call.Others only for the request log. The topic need not have such a column.
	ForLog bool

	ragged *raggedListShape // row lengths of a list column; set by the method measureRowLengths
}

// MemberKind describes a member of the events in a request. The zero value is for a name that must be known.
type MemberKind uint8

const (
	EmptyMember MemberKind = iota + 1 // no row has a value that would give the topic a column
	NewMember                         // some row has such a value; the name must not resemble an input that the events omit
)

// Values are a tensor's elements in order. Which slice is used depends on the datatype.
type Values struct {
	Ints    []int64   // elements of BOOL (0 or 1) and of all integer types except UINT64
	Uints   []uint64  // elements of UINT64
	Floats  []float64 // elements of FP16, BF16, FP32 and FP64
	Offsets []int32   // BYTES: element i is Data[Offsets[i]:Offsets[i+1]]
	Data    []byte
	Nulls   []bool // marks the missing elements; nil if there are none

	parsed bool // the values were parsed from text, so times are already in the column's unit
}

type elementKind byte

const (
	kindBool elementKind = iota
	kindInt
	kindUint64
	kindFloat
	kindBytes
)

// datatype is a datatype of the Open Inference Protocol.
type datatype struct {
	name     string
	kind     elementKind
	size     int // size of an element in bytes; 0 for BYTES
	min, max int64
}

var datatypes = map[string]datatype{
	"BOOL": {"BOOL", kindBool, 1, 0, 1}, "BYTES": {name: "BYTES", kind: kindBytes},
	"INT8": {"INT8", kindInt, 1, math.MinInt8, math.MaxInt8}, "UINT8": {"UINT8", kindInt, 1, 0, math.MaxUint8},
	"INT16": {"INT16", kindInt, 2, math.MinInt16, math.MaxInt16}, "UINT16": {"UINT16", kindInt, 2, 0, math.MaxUint16},
	"INT32": {"INT32", kindInt, 4, math.MinInt32, math.MaxInt32}, "UINT32": {"UINT32", kindInt, 4, 0, math.MaxUint32},
	"INT64": {"INT64", kindInt, 8, math.MinInt64, math.MaxInt64}, "UINT64": {name: "UINT64", kind: kindUint64, size: 8},
	"FP16": {name: "FP16", kind: kindFloat, size: 2}, "BF16": {name: "BF16", kind: kindFloat, size: 2},
	"FP32": {name: "FP32", kind: kindFloat, size: 4}, "FP64": {name: "FP64", kind: kindFloat, size: 8},
}

func datatypeOf(name string) (datatype, error) {
	d, ok := datatypes[name]
	if !ok {
		return d, tidemill.Invalid("datatype %s", "one of BOOL, INT8 to INT64, UINT8 to UINT64, FP16, BF16, FP32, FP64, BYTES", Quote(name))
	}
	return d, nil
}

// DatatypeRange returns the value range of an integer datatype. The boolean is false for UINT64 and for non-integer
// datatypes. An unknown name gives ErrInvalid.
func DatatypeRange(name string) (lo, hi int64, whole bool, err error) {
	d, err := datatypeOf(name)
	return d.min, d.max, d.kind == kindInt, err
}

// maxWidth is the maximum number of elements in one row of a list column.
const maxWidth = 1 << 16

// checkShape rejects a shape that no column can have, before any memory is allocated for it.
func (t *Input) checkShape(maxRows int) error {
	if len(t.Shape) < 1 || len(t.Shape) > 2 {
		return tidemill.Invalid("input %s has %d dimensions", "its shape is [rows] or [rows, 1]", Quote(t.Name), len(t.Shape))
	}
	for _, d := range t.Shape {
		if d < 0 {
			return tidemill.Invalid("input %s has dimension %d", "dimensions are ≥ 0", Quote(t.Name), d)
		}
	}
	switch rows := t.Shape[0]; {
	case rows == 0:
		return tidemill.Invalid("input %s has no rows", "send at least one", Quote(t.Name))
	case rows > int64(maxRows):
		return tidemill.Invalid("input %s has %d rows, the model takes at most %d", "send smaller batches, or raise serve.max_batch of the job", Quote(t.Name), rows, maxRows)
	}
	if len(t.Shape) == 2 && t.Shape[1] > maxWidth {
		return tidemill.Invalid("input %s has %d elements per row", "at most 65536", Quote(t.Name), t.Shape[1])
	}
	return nil
}

// elementCount returns the number of elements, which checkShape has bounded.
func (t *Input) elementCount() int {
	if t.ragged != nil {
		return int(t.ragged.offsets[t.Shape[0]])
	}
	n := t.Shape[0]
	if len(t.Shape) == 2 {
		n *= t.Shape[1]
	}
	return int(n)
}

// decode returns the elements of t.
func (t *Input) decode() (datatype, *Values, error) {
	d, err := datatypeOf(t.Datatype)
	if err != nil {
		return d, nil, err
	}
	n := t.elementCount()
	var v *Values
	switch {
	case t.Values != nil:
		if v = t.Values; v.count(d.kind) != n {
			return d, nil, tidemill.Invalid("%d elements where the shape wants %d", "", v.count(d.kind), n)
		}
	case t.JSON != nil:
		if v, err = decodeJSONElements(t, d, false); errors.Is(err, errOtherKind) {
			d = datatypes["BYTES"]
			v, err = decodeJSONElements(t, d, true)
		}
	case d.kind == kindBytes:
		v, err = decodeBytes(t.Raw, n)
	default:
		v, err = decodeRaw(t.Raw, d, n)
	}
	if err == nil && t.Nulls != "" {
		v.Nulls, err = parseMissingMask(t.Nulls, n)
	}
	return d, v, err
}

// parseMissingMask parses a comma-separated list of missing positions into a mask of n elements.
func parseMissingMask(list string, n int) ([]bool, error) {
	nulls := make([]bool, n)
	for at := range strings.SplitSeq(list, ",") {
		i, err := strconv.Atoi(at)
		if err != nil || i < 0 || i >= n {
			return nil, tidemill.Invalid("%s in parameter nulls is not a valid element position", "list the positions of the missing elements, as in 0,5", Quote(at))
		}
		nulls[i] = true
	}
	return nulls, nil
}

func (v *Values) count(k elementKind) int {
	switch k {
	case kindUint64:
		return len(v.Uints)
	case kindFloat:
		return len(v.Floats)
	case kindBytes:
		return max(0, len(v.Offsets)-1)
	}
	return len(v.Ints)
}

// decodeRaw reads n elements of a fixed-size datatype.
func decodeRaw(raw []byte, d datatype, n int) (*Values, error) {
	if len(raw) != n*d.size {
		return nil, tidemill.Invalid("%d bytes where %d elements of %s have %d", "", len(raw), n, d.name, n*d.size)
	}
	v := new(Values)
	switch d.kind {
	case kindUint64:
		v.Uints = make([]uint64, n)
		for i := range v.Uints {
			v.Uints[i] = binary.LittleEndian.Uint64(raw[8*i:])
		}
	case kindFloat:
		v.Floats = make([]float64, n)
		decodeRawFloats(v.Floats, raw, d)
	default:
		v.Ints = make([]int64, n)
		decodeRawInts(v.Ints, raw, d)
		if d.kind == kindBool {
			for i, x := range v.Ints {
				if x > 1 {
					return nil, tidemill.Invalid("row %d: byte %d is not a valid BOOL", "0 or 1", i, x)
				}
			}
		}
	}
	return v, nil
}

func decodeRawInts(dst []int64, raw []byte, d datatype) {
	signed := d.min < 0
	for i := range dst {
		var u uint64
		switch d.size {
		case 1:
			u = uint64(raw[i])
		case 2:
			u = uint64(binary.LittleEndian.Uint16(raw[2*i:]))
		case 4:
			u = uint64(binary.LittleEndian.Uint32(raw[4*i:]))
		default:
			u = binary.LittleEndian.Uint64(raw[8*i:])
		}
		if signed {
			shift := 64 - 8*d.size
			dst[i] = int64(u<<shift) >> shift
		} else {
			dst[i] = int64(u)
		}
	}
}

func decodeRawFloats(dst []float64, raw []byte, d datatype) {
	for i := range dst {
		switch d.name {
		case "FP16":
			dst[i] = decodeFloat16(binary.LittleEndian.Uint16(raw[2*i:]))
		case "BF16":
			dst[i] = float64(math.Float32frombits(uint32(binary.LittleEndian.Uint16(raw[2*i:])) << 16))
		case "FP32":
			dst[i] = float64(math.Float32frombits(binary.LittleEndian.Uint32(raw[4*i:])))
		default:
			dst[i] = math.Float64frombits(binary.LittleEndian.Uint64(raw[8*i:]))
		}
	}
}

// decodeFloat16 returns the value of an IEEE 754 binary16 number.
func decodeFloat16(h uint16) float64 {
	sign := 1.0
	if h&0x8000 != 0 {
		sign = -1
	}
	exp, frac := int(h>>10)&31, float64(h&0x3ff)
	switch exp {
	case 0:
		return sign * math.Ldexp(frac, -24)
	case 31:
		if frac != 0 {
			return math.NaN()
		}
		return math.Inf(int(sign))
	}
	return sign * math.Ldexp(1024+frac, exp-25)
}

// decodeBytes reads n elements, each a 4-byte little-endian length followed by that many bytes.
func decodeBytes(raw []byte, n int) (*Values, error) {
	if int64(len(raw)) < 4*int64(n) {
		return nil, tidemill.Invalid("%d bytes, too few for %d elements of BYTES", "each has a length of 4 bytes before it", len(raw), n)
	}
	if len(raw) > math.MaxInt32 {
		return nil, tidemill.Invalid("%d bytes of BYTES", "send smaller batches", len(raw))
	}
	v := &Values{Offsets: make([]int32, 1, n+1), Data: make([]byte, 0, len(raw)-4*n)}
	rest := raw
	for i := range n {
		if len(rest) < 4 {
			return nil, tidemill.Invalid("element %d of BYTES: its length is cut off", "each has a length of 4 bytes before it", i)
		}
		size := binary.LittleEndian.Uint32(rest)
		rest = rest[4:]
		if uint64(size) > uint64(len(rest)) {
			return nil, tidemill.Invalid("element %d of BYTES has length %d, and %d bytes are left", "", i, size, len(rest))
		}
		v.Data = append(v.Data, rest[:size]...)
		v.Offsets = append(v.Offsets, int32(len(v.Data)))
		rest = rest[size:]
	}
	if len(rest) > 0 {
		return nil, tidemill.Invalid("%d bytes are left after %d elements of BYTES", "", len(rest), n)
	}
	return v, nil
}

// describeElement describes element i for an error message: its row and, in a list, its position in the row.
func (t *Input) describeElement(i int) string {
	if t.ragged != nil {
		row, place := t.ragged.locateElement(max(i, 0))
		return fmt.Sprintf("row %d, element %d", row, place)
	}
	if len(t.Shape) == 2 && t.Shape[1] > 1 {
		return fmt.Sprintf("row %d, element %d", int64(i)/t.Shape[1], int64(i)%t.Shape[1])
	}
	return fmt.Sprintf("row %d", i)
}

// Quote shortens and quotes a client's string for an error message.
func Quote(s string) string { return strconv.Quote(jsonread.TruncateForMessage(s)) }
