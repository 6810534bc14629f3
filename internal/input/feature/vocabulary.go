package feature

import (
	"cmp"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// # Vocabularies are sent once
//
// Learned bucket edges and vocabularies freeze after learn_rows rows, and a vocabulary of 10,000 words takes 80 kB. A pull therefore names
// the frozen state that the worker has, and the server omits it if it has the same.

// vocabularyIDs returns the raw ids that values would have in a column of type t.
func vocabularyIDs(values []string, seed uint64, t arrow.DataType) *idToIndexMap {
	if columnTypeClassOf(t) == classList || IsVector(t) {
		t = t.(arrow.ListLikeType).Elem()
	}
	ids := make([]uint64, 0, len(values))
	for _, v := range values {
		if id, ok := rawIDOfSpecValue(v, seed, t); ok {
			ids = append(ids, id)
		}
	}
	return newIDToIndexMap(ids)
}

type vocabSettings struct {
	field int
	rows  int
	size  int
}

// vocabState learns a vocabulary. It counts raw ids until it freezes, and then holds the ids that were kept.
type vocabState struct {
	frozen bool
	rows   int
	counts map[uint64]float64 // number or total weight of the rows with each raw id
	known  []uint64           // raw ids in the frozen vocabulary, sorted
	set    *idToIndexMap
	other  uint64
}

// freezeVocab keeps the most frequent values, the lower id first where counts are equal.
func (s *State) freezeVocab(i int) {
	p, v := &s.plan.vocabs[i], &s.vocabs[i]
	known := make([]uint64, 0, len(v.counts))
	for id := range v.counts {
		known = append(known, id)
	}
	slices.SortFunc(known, func(a, b uint64) int {
		return cmp.Or(cmp.Compare(v.counts[b], v.counts[a]), cmp.Compare(a, b))
	})
	known = known[:min(len(known), p.size)]
	slices.Sort(known)
	s.setVocab(i, slices.Clip(known))
	v.counts, v.rows = nil, 0
}

// setVocab freezes vocabulary i with the given ids, which must be sorted. s takes ownership of the slice.
func (s *State) setVocab(i int, known []uint64) {
	v := &s.vocabs[i]
	v.frozen, v.known, v.set = true, known, newIDToIndexMap(known)
	// The meaning of "not in the vocabulary" depends on the vocabulary, so its id does too.
	h := s.plan.fields[s.plan.vocabs[i].field].categoryEncoder.other
	for _, id := range known {
		h = mixCrossedID(h, id)
	}
	v.other = h
}

// appendVocabIDs appends the raw ids for vocabulary feature i, row by row, up to the feature's learn_rows.
func (p *Plan) appendVocabIDs(dst []byte, w *Workspace, rows arrow.RecordBatch, i, n int) ([]byte, error) {
	if w.vocabFrozen[i] {
		return putUint(dst, 0), nil
	}
	fi := p.vocabs[i].field
	f, out := &p.fields[fi], &w.fields[fi]
	arr, err := w.columnArray(rows, f.col)
	if err != nil {
		return dst, err
	}
	if f.role == roleMulti {
		err = f.multiHotEncoder.hashRawIDs(out, w, arr)
	} else {
		out.offs = out.offs[:0]
		err = f.categoryEncoder.hashRawIDs(grow(&out.ids, n), w, arr, 0)
	}
	if err != nil {
		return dst, columnError(p.columns[f.col].Name, err)
	}
	// A row counts only if it has a non-null value and a non-zero weight.
	limit, count := p.vocabs[i].rows, 0
	row := func(k int) []uint64 {
		lo, hi := k, k+1
		if f.role == roleMulti {
			lo, hi = int(out.offs[k]), int(out.offs[k+1])
		}
		if hi == lo || hi == lo+1 && out.ids[lo] == f.categoryEncoder.null || p.weighs && w.weights[k] == 0 {
			return nil
		}
		return out.ids[lo:hi]
	}
	for k := 0; k < n && count < limit; k++ {
		if row(k) != nil {
			count++
		}
	}
	dst = putUint(dst, uint64(count))
	for k := 0; count > 0; k++ {
		ids := row(k)
		if ids == nil {
			continue
		}
		count--
		if p.weighs {
			dst = putFloat(dst, float64(w.weights[k]))
		}
		dst = putUint(dst, uint64(len(ids)))
		for _, id := range ids {
			dst = putU64(dst, id)
		}
	}
	return dst, nil
}
