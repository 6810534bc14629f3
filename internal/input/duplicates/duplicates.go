// Package duplicates finds rows that were appended to a topic more than once.
//
// Equal rows are normal in a table of a few categories, and harmless: new events will equal them too. Copies of one
// event are harmful, because the model is then tested on rows that it has learned. Equal rows count as such copies if a
// column identifies the rows, if they come in the order of their originals, or if more rows occur the same number of times
// than chance allows.
package duplicates

import (
	"context"
	"errors"
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

const (
	// Check reads at most readCells cells, and holds the hashes of at most heldRows rows and heldCells cells.
	readCells           = 4_000_000
	heldRows, heldCells = 100_000, 1_000_000
	// mostPieces limits the number of places at which Check reads the older rows of a large topic.
	mostPieces = 512
)

// Check returns a warning if many rows of a topic are copies, and otherwise "". The job trains on the rows from the offsets
// begin to info.Next. Earlier rows count only as originals.
func Check(ctx context.Context, topic source.Topic, info source.Info, begin tidemill.Cut) (string, error) {
	return check(ctx, topic, info, begin, readCells)
}

func check(ctx context.Context, topic source.Topic, info source.Info, begin tidemill.Cut, cells int) (string, error) {
	columns := max(1, info.Schema.NumFields())
	share := min(1, float64(cells/columns)/float64(max(1, info.Next.Rows()-info.First.Rows())))
	s := newSample(info.Schema, min(heldRows, max(1, heldCells/columns)))
	for p, next := range info.Next {
		for _, rng := range rangesToRead(tidemill.Range{First: info.First[p], Next: next}, share, mostPieces/len(info.Next)) {
			for b, err := range source.Scan(ctx, topic, p, rng, math.MaxInt) {
				if errors.Is(err, tidemill.ErrNotFound) { // retention has deleted the rows meanwhile
					break
				}
				if err != nil {
					return "", err
				}
				s.add(b.Rows, func(row int) bool { return p >= len(begin) || b.Offset(row) >= begin[p] })
			}
		}
	}
	return s.warning(share), nil
}

// rangesToRead selects a share of a partition's rows, oldest first. Half of them are the newest rows. The others lie in at most
// the given number of pieces. The pieces are so close that one of them overlaps any earlier copy of the newest rows.
func rangesToRead(all tidemill.Range, share float64, pieces int) []tidemill.Range {
	half := int64(share * float64(all.Next-all.First) / 2)
	if share >= 1 || half == 0 {
		return []tidemill.Range{all}
	}
	older := all.Next - half - all.First
	n := min(older/half+1, int64(max(1, pieces)), half)
	var out []tidemill.Range
	for k := range n {
		next := all.First + (k+1)*older/n
		out = append(out, tidemill.Range{First: next - half/n, Next: next})
	}
	return append(out, tidemill.Range{First: all.Next - half, Next: all.Next})
}
