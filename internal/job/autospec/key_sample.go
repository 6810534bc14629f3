package autospec

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// leastSampledValues is the number of a key's values below which a keySample gives up whole values, and samples their rows.
const leastSampledValues = 512

// keySample holds all rows of some of a key's values, so that the key's windows are the same as in the topic. Whenever it exceeds
// its limit, it drops half of the values by their hashes. The result depends only on the rows, and not on their batches.
type keySample struct {
	column  string
	limit   int // maximum number of rows
	batches []arrow.RecordBatch
	hashes  []sampledRowHashes // one for each row of batches, including the dropped rows that are still there
	size    int                // number of rows that are not dropped
	seen    uint64             // number of rows that were offered

	valueBits, rowBits int // number of leading bits of each hash that are 0 in the rows of the sample
}

// sampledRowHashes holds the hashes of a row's key and of its position.
type sampledRowHashes struct{ value, row uint64 }

func (k *keySample) has(h sampledRowHashes) bool {
	return h.value>>(64-k.valueBits) == 0 && h.row>>(64-k.rowBits) == 0
}

// isWhole reports whether the sample has all rows that were offered.
func (k *keySample) isWhole() bool { return k.valueBits+k.rowBits == 0 }

// add offers the rows of a batch. The caller still owns it.
func (k *keySample) add(rec arrow.RecordBatch) error {
	values := make([]uint64, rec.NumRows())
	if err := new(feature.Reader).Keys(values, 1, rec.Column(rec.Schema().FieldIndices(k.column)[0])); err != nil {
		return err
	}
	var taken []int
	for i, value := range values {
		k.seen++
		if h := (sampledRowHashes{tidemill.Mix(value), tidemill.Mix(k.seen)}); k.has(h) {
			taken = append(taken, i)
			k.hashes = append(k.hashes, h)
			k.size++
		}
		for k.size > k.limit {
			k.halve()
		}
	}
	if err := k.appendRows(rec, taken); err != nil || len(k.hashes) <= 2*k.limit {
		return err
	}
	return k.freeDroppedRows()
}

func (k *keySample) appendRows(rec arrow.RecordBatch, taken []int) error {
	if len(taken) == 0 {
		return nil
	}
	part, err := rows.TakeByIndex(rec, taken, nil)
	if err == nil {
		k.batches = append(k.batches, part)
	}
	return err
}

// halve drops about half of the rows.
func (k *keySample) halve() {
	values := map[uint64]bool{}
	for _, h := range k.hashes {
		if k.has(h) && len(values) < leastSampledValues {
			values[h.value] = true
		}
	}
	if len(values) < leastSampledValues {
		k.rowBits++
	} else {
		k.valueBits++
	}
	k.size = 0
	for _, h := range k.hashes {
		if k.has(h) {
			k.size++
		}
	}
}

// freeDroppedRows removes the dropped rows from the batches.
func (k *keySample) freeDroppedRows() error {
	if k.size == len(k.hashes) {
		return nil
	}
	batches, hashes := k.batches, k.hashes
	defer rows.ReleaseAll(batches)
	k.batches, k.hashes = nil, nil
	for _, rec := range batches {
		var taken []int
		for i, h := range hashes[:rec.NumRows()] {
			if k.has(h) {
				taken = append(taken, i)
				k.hashes = append(k.hashes, h)
			}
		}
		hashes = hashes[rec.NumRows():]
		if err := k.appendRows(rec, taken); err != nil {
			return err
		}
	}
	return nil
}

// repeats returns the number of the sample's values, and the median time between two rows with the same value. times has the time of each row.
func (k *keySample) repeats(times []int64) (values int, gap int64) {
	ids := make([]uint64, len(k.hashes))
	for i, h := range k.hashes {
		ids[i] = h.value
	}
	gap, values = medianTimeGapPerID(ids, times)
	return values, gap >> k.rowBits
}
