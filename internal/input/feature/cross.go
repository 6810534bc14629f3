package feature

// maxCross bounds the ids that a cross of lists yields for one row.
const maxCross = 256

// computeCrossIDs computes a feature cross. For each row, it writes one id to out for each combination of the crossed fields'
// ids. The first field varies slowest, and a row keeps only its first maxCross combinations.
func computeCrossIDs(out *sparseFieldIDs, w *Workspace, seed uint64, n int, parts []int) {
	single := true
	for _, p := range parts {
		single = single && len(w.fields[p].offs) == 0
	}
	if single {
		out.offs = out.offs[:0]
		dst := grow(&out.ids, n)
		for i := range dst {
			dst[i] = seed
		}
		for _, p := range parts {
			src := w.fields[p].ids[:len(dst)]
			for i, id := range src {
				dst[i] = mixCrossedID(dst[i], id)
			}
		}
		return
	}
	out.ids, out.offs = out.ids[:0], append(out.offs[:0], 0)
	for i := range n {
		cur := append(w.crossA[:0], seed)
		next := w.crossB
		for _, p := range parts {
			f := &w.fields[p]
			lo, hi := i, i+1
			if len(f.offs) > 0 {
				lo, hi = int(f.offs[i]), int(f.offs[i+1])
			}
			next = next[:0]
			for _, h := range cur {
				for _, id := range f.ids[lo:hi] {
					if len(next) == maxCross {
						break
					}
					next = append(next, mixCrossedID(h, id))
				}
			}
			cur, next = next, cur
		}
		out.ids = append(out.ids, cur...)
		out.offs = append(out.offs, int32(len(out.ids)))
		w.crossA, w.crossB = cur, next
	}
}
