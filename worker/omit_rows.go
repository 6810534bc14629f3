package worker

// keptRows holds the buffers of a push from which rows are omitted, indexed by table.
type keptRows struct {
	ids    [][]uint64 // the push's ids: those of the pull, or ownIDs for a table with omitted rows
	ownIDs [][]uint64
}

// omitRowsFromPush removes the rows that the engine has marked from the push to server i. It moves the gradients in place. The pull's
// ids stay as they are.
func (b *batchProcessor) omitRowsFromPush(i int) {
	push, k := &b.peers[i].push, &b.peers[i].kept
	k.ids, k.ownIDs = append(k.ids[:0], push.IDs...), resizeSlice(k.ownIDs, len(b.result.Omitted))
	for t, omitted := range b.result.Omitted {
		dim, all, grads := b.m.Layout.Tables[t].Dim, push.IDs[t], push.Grads[t]
		ids, from := k.ownIDs[t][:0], 0
		keep := func(next int) {
			copy(grads[len(ids)*dim:], grads[from*dim:next*dim])
			ids, from = append(ids, all[from:next]...), next+1
		}
		spans, n := []idSpan{{0, len(all)}}, 0
		if len(b.peers) > 1 {
			spans = b.requested[i].spans[t]
		}
		for _, s := range spans {
			for at := s.from; at < s.end; at, n = at+1, n+1 {
				if omitted[at] {
					keep(n)
				}
			}
		}
		keep(len(all))
		k.ids[t], k.ownIDs[t], push.Grads[t] = ids, ids, grads[:len(ids)*dim]
	}
	push.IDs = k.ids
}
