//go:build !amd64 || noasm

package kernel

func probeLinesAt(lines []*Line, dir []Lines, hashes []uint64)       { probeLines(lines, dir, hashes) }
func probeRowsAt(rows []int32, lines []*Line, hashes []uint64)       { probeRows(rows, lines, hashes) }
func probeCellsAt(weights []*float32, c *Cells, rows []int32, _ int) { probeCells(weights, c, rows) }

func probeWeightsAt(dst []float32, dim int, weights []*float32, ids []uint64) IndexSet {
	return probeWeights(dst, dim, weights, ids)
}

func probeMarkedAt(weights []*float32, ids []uint64, rows []int32, marks []uint64) IndexSet {
	return probeMarked(weights, ids, rows, marks)
}
