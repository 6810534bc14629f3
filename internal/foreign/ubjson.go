package foreign

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// UBJSON is JSON in bytes: a letter for a value's type, then the value, numbers with the highest byte first. XGBoost writes arrays of one
// type, whose letter stands once before them.

// ubjson reads values.
type ubjson struct {
	b []byte
	// values is how many more there can be: some take no byte of their own, such as ten billion nulls of one type.
	values int
}

var errShort = errors.New("the file ends early")

const maxDepth = 64

// readUBJSON returns a value as encoding/json does, but that whole numbers are int64 and typed arrays of other numbers than int64 are []float64.
func readUBJSON(data []byte) (any, error) {
	u := &ubjson{b: data, values: 2*len(data) + 64}
	t, err := u.letter()
	if err != nil {
		return nil, err
	}
	v, err := u.value(t, 0)
	if err != nil {
		return nil, fmt.Errorf("UBJSON at byte %d: %w", len(data)-len(u.b), err)
	}
	return v, nil
}

func (u *ubjson) letter() (byte, error) {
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

// width is how many bytes a number of a type has, 0 for what is none.
func width(t byte) int {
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

// number reads one; whole reports whether its type is of whole numbers.
func number(t byte, b []byte) (f float64, i int64, whole bool) {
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
		return nil, errors.New("it has more values than bytes, or too many inside each other")
	}
	if w := width(t); w > 0 {
		b, err := u.take(w)
		if err != nil {
			return nil, err
		}
		if f, i, whole := number(t, b); !whole {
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
	return nil, fmt.Errorf("a value of type %q", t)
}

func (u *ubjson) length() (int, error) {
	t, err := u.letter()
	if err != nil {
		return 0, err
	}
	w := width(t)
	if w == 0 || t == 'd' || t == 'D' {
		return 0, fmt.Errorf("a length of type %q", t)
	}
	b, err := u.take(w)
	if err != nil {
		return 0, err
	}
	if _, n, _ := number(t, b); n >= 0 && n <= int64(len(u.b)) {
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

// start reads what may stand before the values of an array or an object: their type, 0 for one each, and how many there are, -1 for those
// before an end.
func (u *ubjson) start() (t byte, count int, err error) {
	if len(u.b) > 1 && u.b[0] == '$' {
		t, u.b = u.b[1], u.b[2:]
	}
	if len(u.b) > 0 && u.b[0] == '#' {
		u.b = u.b[1:]
		count, err = u.length()
		return t, count, err
	}
	if t != 0 {
		return 0, 0, errors.New("a type without a number of values")
	}
	return 0, -1, nil
}

// ended takes the end of a list that has no length.
func (u *ubjson) ended(count, i int, end byte) bool {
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
	t, count, err := u.start()
	if err != nil {
		return nil, err
	}
	if w := width(t); w > 0 && t != 'L' {
		b, err := u.take(w * count)
		if err != nil {
			return nil, err
		}
		out := make([]float64, count)
		for i := range out {
			out[i], _, _ = number(t, b[i*w:])
		}
		return out, nil
	}
	all := []any{}
	for i := 0; !u.ended(count, i, ']'); i++ {
		v, err := u.next(t, depth)
		if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
	return all, nil
}

func (u *ubjson) object(depth int) (any, error) {
	t, count, err := u.start()
	if err != nil {
		return nil, err
	}
	all := map[string]any{}
	for i := 0; !u.ended(count, i, '}'); i++ {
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
		if t, err = u.letter(); err != nil {
			return nil, err
		}
	}
	return u.value(t, depth+1)
}
