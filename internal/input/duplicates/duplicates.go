// Package duplicates finds events that were sent to a topic more than once.
//
// Equal rows are normal in a table of a few categories, and harmless: new events will equal them too. Copies of one
// event are harmful, because the model is then tested on rows that it has learned. Equal rows count as such copies if a
// column identifies the rows, or if they come in the order of their originals.
package duplicates

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

const (
	leastCopies = 20  // minimum number of duplicates for a warning
	copiesShare = 100 // a warning also needs at least one duplicate per this many rows
	// Check reads at most this many rows and cells.
	copiesRows, copiesCells = 100_000, 1_000_000
)

// Check reads the newest rows of a topic, and returns a warning if many are copies. Otherwise it returns "".
func Check(ctx context.Context, topic source.Topic, info source.Info) (string, error) {
	most := min(copiesRows, copiesCells/max(1, info.Schema.NumFields()))
	share := min(1, float64(most)/float64(max(1, info.Next.Rows()-info.First.Rows())))
	c := newRowHashes(info.Schema)
	for p, next := range info.Next {
		rng := tidemill.Range{First: next - int64(share*float64(next-info.First[p])), Next: next}
		for b, err := range source.Scan(ctx, topic, p, rng, math.MaxInt) {
			if errors.Is(err, tidemill.ErrNotFound) { // retention has deleted the rows meanwhile
				break
			}
			if err != nil {
				return "", err
			}
			c.add(b.Rows)
		}
	}
	return c.duplicateWarning(), nil
}

// rowHashes holds the hashes of the sampled rows and of their cells.
type rowHashes struct {
	schema *arrow.Schema
	cells  [][]uint64 // cell hashes, indexed by column and row
	rows   []uint64   // hash of each row, which is the sum of its cell hashes
}

func newRowHashes(schema *arrow.Schema) *rowHashes {
	return &rowHashes{schema: schema, cells: make([][]uint64, schema.NumFields())}
}

// add appends rows. The batch may have more columns than the schema, at its end.
func (c *rowHashes) add(rec arrow.RecordBatch) {
	var (
		reader feature.Reader
		text   []byte
	)
	hashes, sums := make([]uint64, rec.NumRows()), make([]uint64, rec.NumRows())
	for k := range c.cells {
		seed := tidemill.Mix(uint64(k) + 1)
		if k >= int(rec.NumCols()) {
			clear(hashes)
		} else if col := rec.Column(k); !feature.Keyed(col.DataType()) || reader.Keys(hashes, seed, col) != nil {
			for i := range hashes {
				text = rows.AppendJSONValue(text[:0], col, i)
				hashes[i] = xxh3.HashSeed(text, seed)
			}
		}
		for i, h := range hashes {
			sums[i] += h
		}
		c.cells[k] = append(c.cells[k], hashes...)
	}
	c.rows = append(c.rows, sums...)
}

func (c *rowHashes) duplicateWarning() string {
	first, pairs := make(map[uint64]int, len(c.rows)), map[[2]uint64]bool{}
	inOrder := 0 // number of duplicates that follow the same row as their original did; each original counts once
	for i, h := range c.rows {
		at, seen := first[h]
		if !seen {
			first[h] = i
		} else if pair := [2]uint64{c.rows[i-1], h}; at > 0 && c.rows[at-1] == pair[0] && !pairs[pair] {
			pairs[pair] = true
			inOrder++
		}
	}
	n := len(c.rows) - len(first)
	if n < max(leastCopies, len(c.rows)/copiesShare) || 4*len(first) < len(c.rows) {
		return ""
	}
	id := c.likelyIDColumn(len(first), n)
	if id == "" && 3*inOrder < n {
		return ""
	}
	remedy := "Remove the copies"
	if id != "" {
		remedy += fmt.Sprintf(", or give the job dedup: {column: %s} and a time column", id)
	}
	return fmt.Sprintf("%d of the newest %d rows are exact duplicates of another row. If these events were sent twice, the model is tested on rows "+
		"that it has learned, and its loss looks too low. %s", n, len(c.rows), remedy)
}

// likelyIDColumn returns a column whose values repeat almost only in copies, or "". It prefers texts and integers to times and measurements.
func (c *rowHashes) likelyIDColumn(distinct, copies int) (name string) {
	for k, cells := range c.cells {
		if 20*(distinct-len(slices.Compact(slices.Sorted(slices.Values(cells))))) > copies {
			continue
		}
		// Skip this column if the other columns are mostly constant. Rows that share a value in it are then equal by
		// chance.
		others, commonest := map[uint64]int{}, 0
		for i, h := range cells {
			others[c.rows[i]-h]++
			commonest = max(commonest, others[c.rows[i]-h])
		}
		if 4*commonest > 3*len(cells) {
			continue
		}
		f := c.schema.Field(k)
		name = f.Name
		if f.Type.ID() == arrow.STRING || arrow.IsInteger(f.Type.ID()) {
			break
		}
	}
	return name
}
