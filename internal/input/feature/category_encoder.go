package feature

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
)

// categoryEncoder turns values into ids. A raw id identifies a value or null. A final id is the key in a table: the raw id
// after reduction to hash buckets, or after values outside the vocabulary have been merged.
type categoryEncoder struct {
	seed    uint64
	buckets uint64        // number of hash buckets; 0 means that ids keep all 64 bits
	vocab   *idToIndexMap // vocabulary listed in the spec, or nil
	learned int           // index of the learned vocabulary in the state; -1 if there is none
	null    uint64
	other   uint64
	unknown uint64
	// composed enables Unicode normalization (NFC), so that an accented letter equals the letter followed by a
	// combining accent, as macOS writes it.
	composed bool
	empty    uint64 // id of the empty text if the field treats it as a missing value; otherwise 0
}

func newCategoryEncoder(seed uint64) categoryEncoder {
	return categoryEncoder{
		seed:    seed,
		learned: -1,
		null:    specialValueID(seed, tagNull),
		other:   specialValueID(seed, tagOther),
		unknown: specialValueID(seed, tagUnknown),
	}
}

// usesRawIDs reports whether raw ids are used as final ids without change.
func (c *categoryEncoder) usesRawIDs() bool { return c.buckets == 0 && c.vocab == nil && c.learned < 0 }

func hashSigned[T ~int8 | ~int16 | ~int32 | ~int64](dst []uint64, seed uint64, src []T) {
	dst = dst[:len(src)]
	for i, v := range src {
		dst[i] = hashNumber(seed, uint64(int64(v)))
	}
}

func hashUnsigned[T ~uint8 | ~uint16 | ~uint32 | ~uint64](dst []uint64, seed uint64, src []T) {
	dst = dst[:len(src)]
	for i, v := range src {
		dst[i] = hashNumber(seed, canonicalUintBits(uint64(v)))
	}
}

func hashFloats[T ~float32 | ~float64](dst []uint64, seed uint64, src []T) {
	dst = dst[:len(src)]
	for i, v := range src {
		dst[i] = hashNumber(seed, canonicalFloatBits(float64(v)))
	}
}

// hashRawIDs hashes the values arr[lo:lo+len(dst)] to ids in dst, without applying hash buckets or a vocabulary.
func (c *categoryEncoder) hashRawIDs(dst []uint64, w *Workspace, arr arrow.Array, lo int) error {
	hi := lo + len(dst)
	switch a := arr.(type) {
	case *array.String:
		// Plain string arrays are the most common layout, so they have a fast path.
		if len(dst) == 0 {
			return nil
		}
		empty := c.null
		if c.empty == 0 {
			empty = hashText(c.seed, nil)
		}
		hashTexts(dst, c.seed, empty, w.textBuffer(arr), a.ValueOffsets()[lo:hi+1])
		if c.composed {
			c.rehashNonNFC(dst, w.textBuffer(arr), a.ValueOffsets()[lo:hi+1])
		}
	case *array.Dictionary:
		err := c.hashDictionaryIDs(dst, w, a, lo)
		c.setNullIDForEmptyTexts(dst)
		return err
	case *array.Int64:
		hashSigned(dst, c.seed, a.Int64Values()[lo:hi])
	case *array.Int32:
		hashSigned(dst, c.seed, a.Int32Values()[lo:hi])
	case *array.Int16:
		hashSigned(dst, c.seed, a.Int16Values()[lo:hi])
	case *array.Int8:
		hashSigned(dst, c.seed, a.Int8Values()[lo:hi])
	case *array.Uint64:
		hashUnsigned(dst, c.seed, a.Uint64Values()[lo:hi])
	case *array.Uint32:
		hashUnsigned(dst, c.seed, a.Uint32Values()[lo:hi])
	case *array.Uint16:
		hashUnsigned(dst, c.seed, a.Uint16Values()[lo:hi])
	case *array.Uint8:
		hashUnsigned(dst, c.seed, a.Uint8Values()[lo:hi])
	case *array.Float64:
		hashFloats(dst, c.seed, a.Float64Values()[lo:hi])
	case *array.Float32:
		hashFloats(dst, c.seed, a.Float32Values()[lo:hi])
	case *array.Float16:
		for i, v := range a.Values()[lo:hi] {
			dst[i] = hashNumber(c.seed, canonicalFloatBits(float64(v.Float32())))
		}
	case *array.Boolean:
		for i := range dst {
			var x uint64
			if a.Value(lo + i) {
				x = 1
			}
			dst[i] = hashNumber(c.seed, x)
		}
	case *array.Timestamp, *array.Date32, *array.Date64:
		ms := grow(&w.millis, arr.Len())
		if err := loadUnixMillis(ms, arr); err != nil {
			return err
		}
		hashSigned(dst, c.seed, ms[lo:hi])
	default:
		t, err := newTextReader(arr)
		if err != nil {
			return err
		}
		for i := range dst {
			dst[i] = c.textID(t.at(lo + i))
		}
		c.setNullIDForEmptyTexts(dst)
	}
	fillNullsAtOffset(dst, arr, lo, c.null)
	return nil
}

// treatEmptyTextAsNull makes the field treat an empty text as null, as an empty cell of a file is. A missing value then means
// the same in a stream, a request and a file. It does nothing if the vocabulary lists the empty text.
func (f *sparseField) treatEmptyTextAsNull() {
	if f.role == roleBucket || f.role == roleCross || f.role == roleConstant || f.part != "" {
		return
	}
	if id := hashText(f.seed, nil); f.vocab == nil || f.vocab.get(id) < 0 {
		f.categoryEncoder.empty = id
	}
}

// setNullIDForEmptyTexts replaces the ids of empty texts with the null id, if the field treats them as missing.
func (c *categoryEncoder) setNullIDForEmptyTexts(ids []uint64) {
	if c.empty == 0 {
		return
	}
	// The CPU cannot predict the empty texts. Storing every id lets the compiler use a conditional move instead of a branch.
	empty, null := c.empty, c.null
	for i, id := range ids {
		if id == empty {
			id = null
		}
		ids[i] = id
	}
}

// hashDictionaryIDs implements raw for dictionary-encoded text. If the dictionary has no more entries than there are rows,
// it is hashed once. Otherwise, as for a few rows of a large table, only the used entries are hashed.
func (c *categoryEncoder) hashDictionaryIDs(dst []uint64, w *Workspace, a *array.Dictionary, lo int) error {
	d := a.Data().Dictionary()
	t, err := textReaderForArrayData(d)
	if err != nil {
		return err
	}
	var valid []byte
	if bufs := d.Buffers(); d.NullN() != 0 && bufs[0] != nil {
		valid = bufs[0].Bytes()
	}
	bitmap, off := validityBitmap(a)
	var table []uint64
	if t.n <= len(dst) {
		table = grow(&w.dict, t.n)
		for k := range table {
			table[k] = c.textID(t.at(k))
		}
	}
	for i := range dst {
		if bitmap != nil && bitutil.BitIsNotSet(bitmap, off+lo+i) {
			dst[i] = c.null
			continue
		}
		k := a.GetValueIndex(lo + i)
		switch {
		case k >= t.n:
			return typeMismatchError(a, "a dictionary whose indices are in range")
		case valid != nil && bitutil.BitIsNotSet(valid, t.off+k):
			dst[i] = c.null
		case table != nil:
			dst[i] = table[k]
		default:
			dst[i] = c.textID(t.at(k))
		}
	}
	return nil
}

// toTableKeys converts hashed values to table keys in place, by applying the field's hash buckets or vocabulary.
func (c *categoryEncoder) toTableKeys(ids []uint64, st *State) {
	switch {
	case c.buckets > 0:
		for i, id := range ids {
			if id != c.null {
				ids[i] = hashBucketID(c.seed, id, c.buckets)
			}
		}
	case c.vocab != nil:
		for i, id := range ids {
			if id != c.null && c.vocab.get(id) < 0 {
				ids[i] = c.other
			}
		}
	case c.learned >= 0:
		v := &st.vocabs[c.learned]
		for i, id := range ids {
			switch {
			case id == c.null:
			case !v.frozen:
				ids[i] = c.unknown
			case v.set.get(id) < 0:
				ids[i] = v.other
			}
		}
	}
}

// textBuffer returns the whole data buffer of a text array, into which its offsets point.
func (w *Workspace) textBuffer(arr arrow.Array) []byte {
	if b := arr.Data().Buffers()[2]; b != nil {
		return b.Bytes()
	}
	return nil
}
