package jsonread

import (
	"bytes"
	"hash/maphash"
	"slices"
	"strconv"
)

// uncountedKeys is the number of keys of each object that do not count towards maxKeys.
const uncountedKeys = 8

// Object reads an object and calls field for each key. field must consume the key's value.
func (r *Reader) Object(field func(key string) error) error {
	return r.Members(func(key []byte) error { return field(string(key)) })
}

// Members is like Object, but allocates nothing for an object of usual size. field must not modify the key.
func (r *Reader) Members(field func(key []byte) error) error { return r.MembersLike(nil, field) }

// Layout holds the keys of the object that was read last, in their order. It refers to the Reader's data.
type Layout []writtenKey

type writtenKey struct {
	text []byte // the input from the end of the previous value, or from the opening brace, to the end of the colon
	key  []byte
}

// MembersLike is like Members, for one of the objects in an array. As long as the object repeats the keys of the previous one, each key
// takes one comparison, because it is already known to be valid and distinct. MembersLike updates previous, which may be nil.
func (r *Reader) MembersLike(previous *Layout, field func(key []byte) error) error {
	if r.Next() != '{' {
		return r.ErrorAtOffset("an object is expected")
	}
	if err := r.enterNesting(); err != nil {
		return err
	}
	outerKeys, repeated := r.keys, 0
	for ; previous != nil && repeated < len(*previous); repeated++ {
		k := &(*previous)[repeated]
		if !bytes.HasPrefix(r.data[r.pos:], k.text) {
			break
		}
		r.pos += len(k.text)
		r.keys = outerKeys + max(0, repeated+1-uncountedKeys)
		if err := field(k.key); err != nil {
			return err
		}
	}
	start := r.pos
	if r.Next() != '}' {
		r.pos = start
		if err := r.remainingMembers(previous, repeated, field); err != nil {
			return err
		}
	}
	r.pos++
	r.depth--
	r.keys = outerKeys
	return nil
}

// remainingMembers reads an object up to its closing brace, after the given number of keys that it shares with layout.
func (r *Reader) remainingMembers(layout *Layout, shared int, field func(key []byte) error) error {
	var seen keySet
	if layout != nil {
		*layout = (*layout)[:shared]
		for _, k := range *layout {
			seen.add(k.key)
		}
	}
	for start := r.pos; r.Next() != '}'; start = r.pos {
		if seen.n > 0 {
			if r.Next() != ',' {
				return r.ErrorAtOffset("a comma or } is expected")
			}
			r.pos++
			if r.TrailingCommas && r.Next() == '}' {
				break
			}
		}
		key, err := r.key(&seen)
		if err != nil {
			return err
		}
		if layout != nil {
			*layout = append(*layout, writtenKey{r.data[start:r.pos], key})
		}
		if err := field(key); err != nil {
			return err
		}
	}
	return nil
}

// key reads a key and its colon, and adds the key to those that its object has.
func (r *Reader) key(seen *keySet) (key []byte, err error) {
	if r.Next() != '"' {
		return nil, r.ErrorAtOffset("a key is expected")
	}
	r.keyAt = r.pos
	key, plain := r.plainText()
	if !plain {
		if key, err = r.AppendText(nil); err != nil {
			return nil, err
		}
	}
	switch {
	case r.Unchecked:
		seen.n++
	case !seen.add(key):
		return nil, r.ErrorAtOffset("key " + strconv.Quote(TruncateForMessage(string(key))) + " is given twice")
	case seen.n > uncountedKeys:
		if r.keys == maxKeys {
			return nil, r.ErrorAtOffset("more than " + strconv.Itoa(maxKeys) + " keys")
		}
		r.keys++
	}
	if r.Next() != ':' {
		return nil, r.ErrorAtOffset("a colon is expected")
	}
	r.pos++
	return key, nil
}

// keySet holds the keys of one object. The first keys are kept in an array. A Bloom filter with one hash function tells that most new
// keys are not in that array, without a search.
type keySet struct {
	n      int // number of keys in the set
	first  [64][]byte
	filter [32]uint64
	others map[string]bool // the keys that do not fit in first
}

var keySeed = maphash.MakeSeed()

// add adds a key, and reports whether it is new. The set keeps the slice.
func (s *keySet) add(key []byte) bool {
	hash := maphash.Bytes(keySeed, key)
	word := &s.filter[hash/64%uint64(len(s.filter))]
	bit := uint64(1) << (hash % 64)
	isKey := func(other []byte) bool { return bytes.Equal(other, key) }
	if *word&bit != 0 && slices.ContainsFunc(s.first[:min(s.n, len(s.first))], isKey) {
		return false
	}
	switch {
	case s.n < len(s.first):
		s.first[s.n] = key
		*word |= bit
	case s.others == nil:
		s.others = map[string]bool{string(key): true}
	case s.others[string(key)]:
		return false
	default:
		s.others[string(key)] = true
	}
	s.n++
	return true
}
