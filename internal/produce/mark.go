package produce

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/source/file"
)

// mark is how far an input is in a partition. The number of its key has the row above a sum of all records before
// it, so that another input that begins with as many rows is not taken for this one. Inputs without records, and those
// that were begun by an earlier release, have the row alone.
type mark struct {
	row    int64
	number int64 // of the key; -1: others have added the rows
}

// sumBits are those of a key's number that hold a sum; 36 are left for rows.
const sumBits = 27

func (r *runner) markOf(number int64) mark {
	if r.sums {
		return mark{row: number >> sumBits, number: number}
	}
	return mark{row: number, number: number}
}

// after is the mark behind row i of c.
func (r *runner) after(c file.Chunk, i int) mark {
	row := c.First + int64(i) + 1
	if r.sums {
		return mark{row: row, number: row<<sumBits | int64(c.Sums[i]&(1<<sumBits-1))}
	}
	return mark{row: row, number: row}
}

// find learns how far the input is there. Earlier releases named it by its whole content, or by its ID, and counted rows: one
// that they began goes on so.
func (r *runner) find(ctx context.Context, rs file.Rows, opts file.Options) error {
	r.sums = false
	prefix := r.in.prefix
	begun, err := r.resume(ctx, prefix)
	if begun || err != nil || file.Beginning(rs) == 0 {
		return err
	}
	r.sums = true
	if !r.in.hashed {
		_, err := r.resume(ctx, prefix+":rows")
		return err
	}
	// Files that begin alike are told apart by their sums, and numbered.
	for n := 0; ; n++ {
		begun, err := r.resume(ctx, fmt.Sprintf("%s:from=%016x:%d%s", r.in.format, file.Beginning(rs), n, r.in.settings))
		if !begun || err != nil {
			return err
		}
		if there, err := r.continues(opts); there || err != nil {
			return err
		}
	}
}

// continues reads the input's file again as far as it is said to be there, and reports whether it is the same so far.
func (r *runner) continues(opts file.Options) (bool, error) {
	f, err := os.Open(r.in.name)
	if err != nil {
		return false, err
	}
	defer f.Close()
	opts.Bad = func(file.BadRow) error { return nil }
	rs, err := file.OpenRows(r.in.name, f, opts)
	if err != nil {
		return false, err
	}
	defer rs.Close()
	for {
		c, err := rs.Next(4096)
		if errors.Is(err, io.EOF) {
			return r.ended() == nil, nil
		}
		if err != nil {
			return false, err
		}
		r.seen = c.First + c.Rows.NumRows()
		err = r.same(c)
		c.Rows.Release()
		if err != nil || r.seen >= r.furthest() {
			return err == nil, nil
		}
	}
}

// furthest is the row that the input is said to be there up to, in the partition that has most of it.
func (r *runner) furthest() (row int64) {
	for _, m := range r.from {
		row = max(row, m.row)
	}
	return row
}

// same refuses rows that are said to be there and are others.
func (r *runner) same(c file.Chunk) error {
	r.seen = c.First + c.Rows.NumRows()
	if !r.sums {
		return nil
	}
	for _, m := range r.from {
		if i := m.row - 1 - c.First; m.row > 0 && m.number >= 0 && i >= 0 && i < c.Rows.NumRows() && r.after(c, int(i)) != m {
			return r.other(fmt.Sprintf("its first %d rows are others than those", m.row))
		}
	}
	return nil
}

// sameKey refuses an input that was begun under this ID with another key column: rows would be repeated or lost. It checks that the last
// row in each partition still belongs there.
func (r *runner) sameKey(deal dealer, c file.Chunk) error {
	if !r.sums || r.in.hashed { // the key column is part of a hashed identity
		return nil
	}
	for p, m := range r.from {
		i := m.row - 1 - c.First
		if m.row == 0 || m.number < 0 || i < 0 || i >= c.Rows.NumRows() {
			continue
		}
		row := c.Rows.NewSlice(i, i+1)
		byPart, _ := deal.deal(row, m.row-1, make([]int64, len(r.from)))
		row.Release()
		if len(byPart[p]) == 0 {
			return tidemill.Invalid("%s is in topic %q under this ID, partitioned by another key", "give the same --key as before, or another ID", r.in.name, r.cfg.Topic)
		}
	}
	return nil
}

// ended refuses an input that has fewer rows than are there of it.
func (r *runner) ended() error {
	if most := r.furthest(); r.sums && r.seen < most && r.from[0].number >= 0 {
		return r.other(fmt.Sprintf("it ends after %d rows where there are %d", r.seen, most))
	}
	return nil
}

func (r *runner) other(why string) error {
	return tidemill.Invalid("%s is not the input that is in topic %q under this ID: %s", "give it an ID of its own", r.in.name, r.cfg.Topic, why)
}
