package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// head prints the first n rows that a topic holds, a row of each partition in turn: the order in
// which produce deals out the rows of a file.
func (a *app) head(ctx context.Context, t source.Topic, info source.Info, n int) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	parts := make([]partition, info.Partitions)
	for p := range parts {
		if info.First[p] == info.Next[p] {
			continue
		}
		r, err := t.Reader(ctx, p, info.First[p])
		if err != nil {
			return err
		}
		defer r.Close()
		parts[p] = partition{r: r, end: info.Next[p]}
		defer parts[p].release()
	}
	var shown [][]string
	for left, more := n, true; left > 0 && more; {
		more = false
		for p := range parts {
			if left == 0 {
				break
			}
			rec, i, err := parts[p].next(ctx, left)
			if err != nil {
				return err
			}
			if rec == nil {
				continue
			}
			left, more = left-1, true
			if a.json {
				if _, err := a.out.Write(append(rows.AppendJSON(nil, rec, i), '\n')); err != nil {
					return err
				}
				continue
			}
			shown = append(shown, cells(rec, i))
		}
	}
	if a.json {
		return nil
	}
	names := make([]string, 0, info.Schema.NumFields())
	for _, f := range info.Schema.Fields() {
		names = append(names, strings.ReplaceAll(cell(f.Name), " ", "\\u00a0")) // a table's header is cut at spaces
	}
	table(a.out, strings.Join(names, " "), shown)
	if len(shown) == 0 {
		fmt.Fprintln(a.out, "no rows")
	}
	return nil
}

// partition is a partition being read row by row.
type partition struct {
	r   source.Reader
	end int64
	rec arrow.RecordBatch
	at  int
}

// next returns a batch and which of its rows is the next one; nil at the end.
func (p *partition) next(ctx context.Context, most int) (arrow.RecordBatch, int, error) {
	for p.rec == nil || p.at >= int(p.rec.NumRows()) {
		p.release()
		if p.r == nil || p.r.Position() >= p.end {
			return nil, 0, nil
		}
		b, err := p.r.Next(ctx, most)
		if err != nil {
			return nil, 0, err
		}
		p.rec, p.at = b.Rows, 0
	}
	p.at++
	return p.rec, p.at - 1, nil
}

func (p *partition) release() {
	if p.rec != nil {
		p.rec.Release()
		p.rec = nil
	}
}

// cells returns the values of row i for people.
func cells(rec arrow.RecordBatch, i int) []string {
	out := make([]string, 0, rec.NumCols())
	for _, col := range rec.Columns() {
		out = append(out, cellOf(col, i))
	}
	return out
}

func cellOf(col arrow.Array, i int) string {
	if col.IsNull(i) {
		return "–"
	}
	text := string(rows.AppendJSONValue(nil, col, i))
	if plain := strings.Trim(text, `"`); len(plain) == len(text)-2 && strings.TrimSpace(plain) != "" && !strings.Contains(plain, `\`) {
		return plain
	}
	return text
}
