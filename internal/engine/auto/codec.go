package auto

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
)

// codec reads or writes values one after the other, little-endian: what is written and how it is read are the same lines of code.
// Writing must not assign to the values, because trees are grown from them at the same time.
type codec struct {
	data    []byte
	writing bool
	aged    bool // the format has the fields of renewal
	err     error
}

func corrupt(what string) error { return fmt.Errorf("auto: %s: %w", what, tidemill.ErrCorrupt) }

// next returns the next n bytes to read, or nil, once there are too few.
func (c *codec) next(n int) []byte {
	if c.err != nil {
		return nil
	}
	if len(c.data) < n {
		c.err = corrupt("the state ends too early")
		return nil
	}
	b := c.data[:n]
	c.data = c.data[n:]
	return b
}

// end reports what went wrong, also that something is left.
func (c *codec) end() error {
	if c.err == nil && len(c.data) > 0 {
		c.err = corrupt("the state goes on after its end")
	}
	return c.err
}

func (c *codec) word(v *uint64) {
	if c.writing {
		c.data = binary.LittleEndian.AppendUint64(c.data, *v)
	} else if b := c.next(8); b != nil {
		*v = binary.LittleEndian.Uint64(b)
	}
}

// count is a number of things, from 0 to most.
func (c *codec) count(n *int, most int) {
	v := uint64(*n)
	c.word(&v)
	if !c.writing && c.err == nil {
		if v > uint64(most) {
			c.err = corrupt("a count is too large")
			v = 0
		}
		*n = int(v)
	}
}

func (c *codec) whole(v *int64) {
	w := uint64(*v)
	if c.word(&w); !c.writing {
		*v = int64(w)
	}
}

func (c *codec) flag(b *bool) {
	n := 0
	if *b {
		n = 1
	}
	if c.count(&n, 1); !c.writing {
		*b = n == 1
	}
}

func (c *codec) float(v *float64) {
	w := math.Float64bits(*v)
	if c.word(&w); !c.writing {
		*v = math.Float64frombits(w)
	}
}

func (c *codec) word16(v *uint16) {
	if c.writing {
		c.data = binary.LittleEndian.AppendUint16(c.data, *v)
	} else if b := c.next(2); b != nil {
		*v = binary.LittleEndian.Uint16(b)
	}
}

func (c *codec) word32(v *uint32) {
	if c.writing {
		c.data = binary.LittleEndian.AppendUint32(c.data, *v)
	} else if b := c.next(4); b != nil {
		*v = binary.LittleEndian.Uint32(b)
	}
}

func (c *codec) float32(v *float32) {
	w := math.Float32bits(*v)
	if c.word32(&w); !c.writing {
		*v = math.Float32frombits(w)
	}
}

// floats is as many as v has.
func (c *codec) floats(v []float64) {
	if c.writing {
		for _, x := range v {
			c.data = binary.LittleEndian.AppendUint64(c.data, math.Float64bits(x))
		}
		return
	}
	if b := c.next(8 * len(v)); b != nil {
		for i := range v {
			v[i] = math.Float64frombits(binary.LittleEndian.Uint64(b[8*i:]))
		}
	}
}

func (c *codec) floats32(v []float32) {
	if c.writing {
		for _, x := range v {
			c.data = binary.LittleEndian.AppendUint32(c.data, math.Float32bits(x))
		}
		return
	}
	if b := c.next(4 * len(v)); b != nil {
		for i := range v {
			v[i] = math.Float32frombits(binary.LittleEndian.Uint32(b[4*i:]))
		}
	}
}

// sized is floats of a slice whose length is only known now.
func (c *codec) sized(v *[]float64, n int) {
	if !c.writing {
		if c.err != nil || len(c.data) < 8*n {
			n = 0
			c.err = corrupt("the state ends too early")
		}
		*v = grow(*v, n)
	}
	c.floats(*v)
}

func (c *codec) sized32(v *[]float32, n int) {
	if !c.writing {
		if c.err != nil || len(c.data) < 4*n {
			n = 0
			c.err = corrupt("the state ends too early")
		}
		*v = grow(*v, n)
	}
	c.floats32(*v)
}

// sizedWords is for words what sized32 is for floats.
func (c *codec) sizedWords(v *[]uint32, n int) {
	if !c.writing {
		if c.err != nil || len(c.data) < 4*n {
			n = 0
			c.err = corrupt("the state ends too early")
		}
		*v = grow(*v, n)
	}
	for i := range *v {
		c.word32(&(*v)[i])
	}
}

// grow returns a slice of length n, s itself where it is large enough. Its contents are unspecified.
func grow[T any](s []T, n int) []T {
	if cap(s) < n {
		return make([]T, n, n+n/4)
	}
	return s[:n]
}
