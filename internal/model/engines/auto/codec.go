package auto

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// codec reads or writes a sequence of little-endian values, so that the same code both encodes and decodes a structure.
// Writing must not assign to the values, because another goroutine may be growing trees from them.
type codec struct {
	data    []byte
	writing bool
	aged    bool // true if the format includes the job's age and the other fields for renewals (job_age_reset.go)
	// restarted is true if the format records when each column's statistics were reset (column_reset.go). A writer sets it
	// before it calls paramLayout.encodeOrDecodeFormat.
	restarted bool
	// reviewed is true if the format includes the fields for sleeping parts (sleeping_parts.go). A writer sets it likewise.
	reviewed bool
	err      error
}

func corruptError(what string) error { return fmt.Errorf("auto: %s: %w", what, tidemill.ErrCorrupt) }

// nextBytes returns the next n bytes to read. If too few remain, it records an error and returns nil.
func (c *codec) nextBytes(n int) []byte {
	if c.err != nil {
		return nil
	}
	if len(c.data) < n {
		c.err = corruptError("the state is truncated")
		return nil
	}
	b := c.data[:n]
	c.data = c.data[n:]
	return b
}

// finishDecoding returns the first decoding error, or an error if unread bytes remain.
func (c *codec) finishDecoding() error {
	if c.err == nil && len(c.data) > 0 {
		c.err = corruptError("the state has trailing bytes")
	}
	return c.err
}

func (c *codec) word(v *uint64) {
	if c.writing {
		c.data = binary.LittleEndian.AppendUint64(c.data, *v)
	} else if b := c.nextBytes(8); b != nil {
		*v = binary.LittleEndian.Uint64(b)
	}
}

// beginsOptionalPart reads or writes the format number of a part that a state may lack, and reports whether the part follows. has says
// whether a writer has the part.
func (c *codec) beginsOptionalPart(format uint64, has bool) bool {
	if !c.writing {
		has = len(c.data) >= 8 && binary.LittleEndian.Uint64(c.data) == format
	}
	if has {
		c.word(&format)
	}
	return has
}

// boundedCount reads or writes a count, which must lie between 0 and the given maximum.
func (c *codec) boundedCount(n *int, most int) {
	v := uint64(*n)
	c.word(&v)
	if !c.writing && c.err == nil {
		if v > uint64(most) {
			c.err = corruptError("a count is too large")
			v = 0
		}
		*n = int(v)
	}
}

func (c *codec) int64(v *int64) {
	w := uint64(*v)
	c.word(&w)
	if !c.writing {
		*v = int64(w)
	}
}

func (c *codec) flag(b *bool) {
	n := 0
	if *b {
		n = 1
	}
	c.boundedCount(&n, 1)
	if !c.writing {
		*b = n == 1
	}
}

func (c *codec) float(v *float64) {
	w := math.Float64bits(*v)
	c.word(&w)
	if !c.writing {
		*v = math.Float64frombits(w)
	}
}

func (c *codec) word16(v *uint16) {
	if c.writing {
		c.data = binary.LittleEndian.AppendUint16(c.data, *v)
	} else if b := c.nextBytes(2); b != nil {
		*v = binary.LittleEndian.Uint16(b)
	}
}

func (c *codec) word32(v *uint32) {
	if c.writing {
		c.data = binary.LittleEndian.AppendUint32(c.data, *v)
	} else if b := c.nextBytes(4); b != nil {
		*v = binary.LittleEndian.Uint32(b)
	}
}

func (c *codec) float32(v *float32) {
	w := math.Float32bits(*v)
	c.word32(&w)
	if !c.writing {
		*v = math.Float32frombits(w)
	}
}

// floats reads or writes len(v) values.
func (c *codec) floats(v []float64) { encodeOrDecodeArray(c, v) }

// encodeOrDecodeArray reads or writes len(v) values with one copy. It relies on a little-endian machine, as Arrow's buffers do.
func encodeOrDecodeArray[T float64 | float32 | uint32](c *codec, v []T) {
	b := arrow.GetBytes(v)
	if c.writing {
		c.data = append(c.data, b...)
	} else {
		copy(b, c.nextBytes(len(b)))
	}
}

func (c *codec) uint32s(v []uint32) { encodeOrDecodeArray(c, v) }

func (c *codec) floats32(v []float32) { encodeOrDecodeArray(c, v) }

// resizedFloats reads or writes a slice of n float64 values. When reading, it first resizes the slice to n.
func (c *codec) resizedFloats(v *[]float64, n int) {
	if !c.writing {
		if c.err != nil || len(c.data) < 8*n {
			n = 0
			c.err = corruptError("the state is truncated")
		}
		*v = resizeSlice(*v, n)
	}
	c.floats(*v)
}

func (c *codec) resizedFloats32(v *[]float32, n int) {
	if !c.writing {
		if c.err != nil || len(c.data) < 4*n {
			n = 0
			c.err = corruptError("the state is truncated")
		}
		*v = resizeSlice(*v, n)
	}
	c.floats32(*v)
}

// resizedUint32s reads or writes a slice of n uint32 values. When reading, it first resizes the slice to n.
func (c *codec) resizedUint32s(v *[]uint32, n int) {
	if !c.writing {
		if c.err != nil || len(c.data) < 4*n {
			n = 0
			c.err = corruptError("the state is truncated")
		}
		*v = resizeSlice(*v, n)
	}
	c.uint32s(*v)
}

// resizeSlice returns a slice of length n, reusing s if its capacity suffices. The contents are unspecified.
func resizeSlice[T any](s []T, n int) []T {
	if cap(s) < n {
		return make([]T, n, n+n/4)
	}
	return s[:n]
}
