package windowed

import (
	"encoding/gob"
	"errors"
	"slices"
)

// This file writes and reads the state of a pipe's windows, as a sequence of gob values.
//
// # Stored form
//
// A pipe with exact windows or dedup saves their state as the object tables/windows-NAME/ID-ROWS in the store. ID is a hash of the topics'
// identities and of the settings that the state depends on. ROWS is the sum of the cut's offsets, in 20 digits. Checkpoints outlast the
// pipe's end, and deleting the pipe deletes them.
//
// The object is a gob stream, followed by its CRC-32 (IEEE) in 4 big-endian bytes. The first value has Format (1), Cut (the state holds the
// rows before it) and Origin (the offsets of its first rows). These values follow for dedup, and then for the statement's windows:
//
//	value                                                    content
//	exactExpiry                                              the position in the current block of rows
//	rowStore, twice for each pair of a key and an argument   the summaries of dropped rows, the texts, and the range of times that was
//	                                                         dropped. Only a distinct count uses the second
//	savedLines after each rowStore, until More is false      the hashes of keys, and their entries in time order. Stamp is 4 times the
//	                                                         Unix microseconds, plus 0 for null, 1 for an integer, 2 for a float or 3 for
//	                                                         a text's number. Bits is the value
//	savedPages for each table of tiles, until More is false  the pages of the windows that are estimates

// savedEntriesLimit is the number of entries, or words of pages, after which a value ends. It bounds the buffer of the encoder.
const savedEntriesLimit = 1 << 16

var errSavedLengths = errors.New("the lengths of the saved lists do not match")

// savedLines holds timelines. The first Lengths[0] entries belong to Keys[0], and so on.
type savedLines struct {
	Keys    []uint64
	Lengths []int
	Entries []entry
	More    bool // whether another value of this type follows
}

// savedPages holds pages of a window on tiles.
type savedPages struct {
	IDs   []uint64
	Until []int64
	Words []float32
	More  bool
}

// Save writes the state of a pipe's windows.
func (m *Pages) Save(out *gob.Encoder) error {
	if err := out.Encode(&m.exact.expiry); err != nil {
		return err
	}
	for _, s := range m.exact.stores() {
		if err := s.save(out); err != nil {
			return err
		}
	}
	for i := range m.tables {
		if err := m.tables[i].save(out); err != nil {
			return err
		}
	}
	return nil
}

// LoadPages reads what Pages.Save has written for a plan with the same Key.
func (p *Plan) LoadPages(in *gob.Decoder) (*Pages, error) {
	m := p.Pages()
	m.exact.expiry = exactExpiry{} // gob does not write fields that are 0
	if err := in.Decode(&m.exact.expiry); err != nil {
		return nil, err
	}
	for _, s := range m.exact.stores() {
		if err := s.load(in); err != nil {
			return nil, err
		}
	}
	for i := range m.tables {
		if err := m.tables[i].load(in, &m.clock); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func (s *rowStore) save(out *gob.Encoder) error {
	if err := out.Encode(s); err != nil {
		return err
	}
	var part savedLines
	for key, line := range s.lines {
		if len(part.Entries) >= savedEntriesLimit {
			part.More = true
			if err := out.Encode(&part); err != nil {
				return err
			}
			part = savedLines{Keys: part.Keys[:0], Lengths: part.Lengths[:0], Entries: part.Entries[:0]}
		}
		from := len(part.Entries)
		line.backward(-unbounded, unbounded, func(e entry) bool {
			part.Entries = append(part.Entries, e)
			return true
		})
		slices.Reverse(part.Entries[from:])
		part.Keys, part.Lengths = append(part.Keys, key), append(part.Lengths, len(part.Entries)-from)
	}
	return out.Encode(&part)
}

func (s *rowStore) load(in *gob.Decoder) error {
	s.GoneFrom, s.GoneBefore = 0, 0 // gob does not write fields that are 0
	if err := in.Decode(s); err != nil {
		return err
	}
	for more := true; more; {
		var part savedLines
		if err := in.Decode(&part); err != nil {
			return err
		}
		for i, key := range part.Keys {
			if i >= len(part.Lengths) || part.Lengths[i] < 0 || part.Lengths[i] > len(part.Entries) {
				return errSavedLengths
			}
			line := s.lines[key]
			for _, e := range part.Entries[:part.Lengths[i]] {
				line = s.add(line, key, e)
			}
			part.Entries = part.Entries[part.Lengths[i]:]
		}
		more = part.More
	}
	return nil
}

func (t *pageTable) save(out *gob.Encoder) error {
	var part savedPages
	for id, at := range t.index {
		if len(part.Words) >= savedEntriesLimit {
			part.More = true
			if err := out.Encode(&part); err != nil {
				return err
			}
			part = savedPages{}
		}
		part.IDs, part.Until, part.Words = append(part.IDs, id), append(part.Until, t.until[at]), append(part.Words, t.page(at)...)
	}
	return out.Encode(&part)
}

func (t *pageTable) load(in *gob.Decoder, clock *medianEventTimeClock) error {
	for more := true; more; {
		var part savedPages
		if err := in.Decode(&part); err != nil {
			return err
		}
		if len(part.Until) != len(part.IDs) || len(part.Words) != len(part.IDs)*t.words {
			return errSavedLengths
		}
		for i, id := range part.IDs {
			copy(t.findOrCreate(id, part.Until[i], clock), part.Words[i*t.words:])
		}
		more = part.More
	}
	return nil
}
