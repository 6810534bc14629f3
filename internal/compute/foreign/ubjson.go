package foreign

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// UBJSON is a binary form of JSON. Each value is a type letter followed by its data, and numbers are big-endian.
// XGBoost writes typed arrays, which state the type letter once before all elements.

// ubjson is a UBJSON decoder.
type ubjson struct {
	b []byte
	// values is the number of values that may still be decoded. It is needed because some values take no bytes, such as
	// the elements of a typed array of ten billion nulls.
	values int
}

var errShort = errors.New("the file ends early")

const maxDepth = 64

// readUBJSON decodes a value as encoding/json does, except that integers become int64, and typed arrays of any numeric
// type but int64 become []float64.
func readUBJSON(data []byte) (any, error) {
	u := &ubjson{b: data, values: 2*len(data) + 64}
	t, err := u.readMarker()
	if err != nil {
		return nil, err
	}
	v, err := u.value(t, 0)
	if err != nil {
		return nil, fmt.Errorf("UBJSON at byte %d: %w", len(data)-len(u.b), err)
	}
	return v, nil
}

func (u *ubjson) readMarker() (byte, error) {
	b, err := u.take(1)
	if err != nil {
		return 0, err
	}
	return b[0], nil
}

func (u *ubjson) take(n int) ([]byte, error) {
	if n > len(u.b) {
		return nil, errShort
	}
	b := u.b[:n]
	u.b = u.b[n:]
	return b, nil
}

// ubjsonNumberSize returns the size in bytes of a number of type t, or 0 if t is not a numeric type.
func ubjsonNumberSize(t byte) int {
	switch t {
	case 'i', 'U':
		return 1
	case 'I':
		return 2
	case 'l', 'd':
		return 4
	case 'L', 'D':
		return 8
	}
	return 0
}

// decodeUBJSONNumber decodes a number of type t. whole reports whether t is an integer type.
func decodeUBJSONNumber(t byte, b []byte) (f float64, i int64, whole bool) {
	switch t {
	case 'i':
		i = int64(int8(b[0]))
	case 'U':
		i = int64(b[0])
	case 'I':
		i = int64(int16(binary.BigEndian.Uint16(b)))
	case 'l':
		i = int64(int32(binary.BigEndian.Uint32(b)))
	case 'L':
		i = int64(binary.BigEndian.Uint64(b))
	case 'd':
		return float64(math.Float32frombits(binary.BigEndian.Uint32(b))), 0, false
	default:
		return math.Float64frombits(binary.BigEndian.Uint64(b)), 0, false
	}
	return float64(i), i, true
}

func (u *ubjson) value(t byte, depth int) (any, error) {
	if u.values--; u.values < 0 || depth > maxDepth {
		return nil, errors.New("it has more values than bytes, or is nested too deeply")
	}
	if w := ubjsonNumberSize(t); w > 0 {
		b, err := u.take(w)
		if err != nil {
			return nil, err
		}
		if f, i, whole := decodeUBJSONNumber(t, b); !whole {
			return f, nil
		} else {
			return i, nil
		}
	}
	switch t {
	case 'Z':
		return nil, nil
	case 'T':
		return true, nil
	case 'F':
		return false, nil
	case 'C':
		b, err := u.take(1)
		return string(b), err
	case 'S':
		return u.text()
	case '[':
		return u.array(depth)
	case '{':
		return u.object(depth)
	}
	return nil, fmt.Errorf("unknown value type %q", t)
}

func (u *ubjson) length() (int, error) {
	t, err := u.readMarker()
	if err != nil {
		return 0, err
	}
	w := ubjsonNumberSize(t)
	if w == 0 || t == 'd' || t == 'D' {
		return 0, fmt.Errorf("invalid type %q for a length", t)
	}
	b, err := u.take(w)
	if err != nil {
		return 0, err
	}
	if _, n, _ := decodeUBJSONNumber(t, b); n >= 0 && n <= int64(len(u.b)) {
		return int(n), nil
	}
	return 0, errShort
}

func (u *ubjson) text() (string, error) {
	n, err := u.length()
	if err != nil {
		return "", err
	}
	b, err := u.take(n)
	return string(b), err
}

// readContainerHeader reads the optional header of an array or object. t is the element type, or 0 if each element has its own. count
// is the number of elements, or -1 if an end marker follows them.
func (u *ubjson) readContainerHeader() (t byte, count int, err error) {
	if len(u.b) > 1 && u.b[0] == '$' {
		t, u.b = u.b[1], u.b[2:]
	}
	if len(u.b) > 0 && u.b[0] == '#' {
		u.b = u.b[1:]
		count, err = u.length()
		return t, count, err
	}
	if t != 0 {
		return 0, 0, errors.New("a typed container has no element count")
	}
	return 0, -1, nil
}

// atContainerEnd reports whether a container ends before element i. If the container has no count, it consumes the end marker.
func (u *ubjson) atContainerEnd(count, i int, end byte) bool {
	if count >= 0 {
		return i >= count
	}
	if len(u.b) > 0 && u.b[0] == end {
		u.b = u.b[1:]
		return true
	}
	return false
}

func (u *ubjson) array(depth int) (any, error) {
	t, count, err := u.readContainerHeader()
	if err != nil {
		return nil, err
	}
	if w := ubjsonNumberSize(t); w > 0 && t != 'L' {
		b, err := u.take(w * count)
		if err != nil {
			return nil, err
		}
		out := make([]float64, count)
		for i := range out {
			out[i], _, _ = decodeUBJSONNumber(t, b[i*w:])
		}
		return out, nil
	}
	all := []any{}
	for i := 0; !u.atContainerEnd(count, i, ']'); i++ {
		v, err := u.next(t, depth)
		if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
	return all, nil
}

func (u *ubjson) object(depth int) (any, error) {
	t, count, err := u.readContainerHeader()
	if err != nil {
		return nil, err
	}
	all := map[string]any{}
	for i := 0; !u.atContainerEnd(count, i, '}'); i++ {
		key, err := u.text()
		if err != nil {
			return nil, err
		}
		if all[key], err = u.next(t, depth); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (u *ubjson) next(t byte, depth int) (v any, err error) {
	if t == 0 {
		if t, err = u.readMarker(); err != nil {
			return nil, err
		}
	}
	return u.value(t, depth+1)
}
