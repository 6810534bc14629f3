//go:build !noasm

package kernel

import "unsafe"

// The functions in this file require non-empty slices.

func probeLinesAt(lines []*Line, dir []Lines, hashes []uint64) {
	probeLinesSSE((**byte)(unsafe.Pointer(&lines[0])), (*byte)(unsafe.Pointer(&dir[0])), len(dir)-1, &hashes[0], len(hashes))
}

func probeRowsAt(rows []int32, lines []*Line, hashes []uint64) {
	probeRowsSSE(&rows[0], (**byte)(unsafe.Pointer(&lines[0])), &hashes[0], len(hashes))
}

func probeCellsAt(weights []*float32, c *Cells, rows []int32, size int) {
	probeCellsSSE(&weights[0], (**byte)(unsafe.Pointer(unsafe.SliceData(c.Chunks))), int(c.Shift), c.Bytes, &rows[0], len(rows), size)
}

func probeWeightsAt(dst []float32, dim int, weights []*float32, ids []uint64) IndexSet {
	return IndexSet(probeWeightsSSE(&dst[0], dim, &weights[0], &ids[0], len(ids)))
}

func probeMarkedAt(weights []*float32, ids []uint64, rows []int32, marks []uint64) IndexSet {
	return IndexSet(probeMarkedSSE(&weights[0], &ids[0], &rows[0], &marks[0], len(marks), len(ids)))
}
