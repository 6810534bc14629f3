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

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

const (
	// A check reads at most readCells cells, in batches of batchRows rows.
	readCells, batchRows = 4_000_000, 1024
	// A sample holds the hashes of a number of rows, and of at most cellsPerHeldRow times as many cells. Check holds
	// heldRowsOnce rows for a moment. A Monitor holds heldRows rows for as long as its job runs, which takes under 2 MB.
	heldRowsOnce, heldRows, cellsPerHeldRow = 100_000, 10_000, 10
	// mostPieces limits the number of places at which a check reads the older rows of a large topic.
	mostPieces = 512
)

// Check returns a warning if many of the rows that a job trains on are copies, and otherwise "". These rows lie between the
// offsets begin and info.Next. If a quarter of them are copies, and a column of ids proves that, id is its name.
func Check(ctx context.Context, topic source.Topic, info source.Info, begin tidemill.Cut) (warning, id string, err error) {
	m := &Monitor{begin: begin, heldRows: heldRowsOnce, readCells: readCells}
	if warning, err = m.Check(ctx, topic, info); warning == "" {
		return "", "", err
	}
	return warning, m.sample.oftenRepeatedID(), nil
}

// A Monitor checks the rows that a job trains on as they arrive. It reads each row at most once while the topic keeps its
// columns. It is not safe for concurrent use.
type Monitor struct {
	begin               tidemill.Cut
	heldRows, readCells int

	sample *sample
	next   tidemill.Cut // offsets up to which the rows have been read or passed over
	passed int64        // number of rows that were passed over
}

// NewMonitor returns a Monitor for a job that trains on the rows from the offsets begin on.
func NewMonitor(begin tidemill.Cut) *Monitor {
	return &Monitor{begin: begin, heldRows: heldRows, readCells: readCells}
}

// Check reads the new rows up to info.Next, or a part of them if they are many. It returns a warning if many of all rows read so
// far are copies, and otherwise "". After an error, the next call continues where this one stopped.
func (m *Monitor) Check(ctx context.Context, topic source.Topic, info source.Info) (string, error) {
	columns := max(1, info.Schema.NumFields())
	if m.sample == nil || !rows.Same(m.sample.schema, info.Schema) { // a row's hash depends on the columns
		m.sample = newSample(info.Schema, max(1, m.heldRows*cellsPerHeldRow/max(columns, cellsPerHeldRow)))
		m.next, m.passed = m.begin.Clone(), 0
	}
	m.next = append(m.next, make(tidemill.Cut, max(0, len(info.Next)-len(m.next)))...)
	unread := int64(0)
	for p, next := range info.Next {
		m.next[p] = max(m.next[p], info.First[p])
		unread += max(0, next-m.next[p])
	}
	share := min(1, float64(m.readCells/columns)/float64(max(1, unread)))
	for p, next := range info.Next {
		if next <= m.next[p] {
			continue
		}
		for _, rng := range rangesToRead(tidemill.Range{First: m.next[p], Next: next}, share, mostPieces/len(info.Next)) {
			if err := m.read(ctx, topic, p, rng); err != nil {
				return "", err
			}
		}
	}
	read := int64(m.sample.rowsRead)
	return m.sample.warning(float64(read) / float64(max(1, read+m.passed))), nil
}

// read adds the rows of a range to the sample, and passes over the unread rows before it.
func (m *Monitor) read(ctx context.Context, topic source.Topic, p int, rng tidemill.Range) error {
	m.passed += rng.First - m.next[p]
	m.next[p] = rng.First
	for b, err := range source.Scan(ctx, topic, p, rng, batchRows) {
		if errors.Is(err, tidemill.ErrNotFound) { // retention has deleted the rows meanwhile
			break
		}
		if err != nil {
			return err
		}
		m.sample.add(b.Rows)
		m.next[p] = b.Range.Next
	}
	m.next[p] = rng.Next
	return nil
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
