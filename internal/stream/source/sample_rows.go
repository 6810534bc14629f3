package source

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// SamplePlaces is the number of positions in a topic at which SampleRows reads rows.
const SamplePlaces = 8

// SampleRows calls f with a sample of a topic's rows. The argument most is the maximum number of rows. Each partition
// contributes the same number of rows, read at several positions in offset order. If some positions have too few rows,
// because their offsets have none, SampleRows then reads on at the others. f must retain any record that it keeps.
func SampleRows(ctx context.Context, topic Topic, info Info, most int64, f func(partition int, rec arrow.RecordBatch)) error {
	var rest []offsetRange // the unread offsets of the parts that had enough rows
	var lacking int64
	read := func(at offsetRange, n int64) error {
		for b, err := range ScanFirstRows(ctx, topic, at.partition, at.Range, n, math.MaxInt) {
			if errors.Is(err, tidemill.ErrNotFound) { // retention has deleted the rows meanwhile
				break
			}
			if err != nil {
				return err
			}
			f(at.partition, b.Rows)
			at.First, n = b.Range.Next, n-b.Rows.NumRows()
		}
		lacking += n
		if n == 0 && at.First < at.Next {
			rest = append(rest, at)
		}
		return nil
	}
	left, partitions := most, int64(info.Partitions)
	for p := range info.Partitions {
		first, next := info.First[p], info.Next[p]
		want := min(left/(partitions-int64(p)), next-first)
		left -= want
		if want <= 0 {
			continue
		}
		places := max(1, SamplePlaces/partitions)
		if want == next-first || want < 2*places {
			places = 1
		}
		for k := range places { // divide the partition into equal parts and read the first rows of each
			rng := tidemill.Range{First: first + (next-first)*k/places, Next: first + (next-first)*(k+1)/places}
			if err := read(offsetRange{p, rng}, want/places); err != nil {
				return err
			}
		}
	}
	for again := slices.Clone(rest); len(again) > 0 && lacking > 0; again = again[1:] {
		n := lacking / int64(len(again))
		lacking -= n
		if err := read(again[0], n); err != nil {
			return err
		}
	}
	return nil
}

// SampleFilteredRows is like SampleRows, but passes each batch through keep, whose result it releases. The argument most
// limits the rows that are read.
func SampleFilteredRows(ctx context.Context, topic Topic, info Info, most int64, keep func(arrow.RecordBatch) arrow.RecordBatch, f func(partition int, rec arrow.RecordBatch)) error {
	return SampleRows(ctx, topic, info, most, func(partition int, rec arrow.RecordBatch) {
		kept := keep(rec)
		defer kept.Release()
		if kept.NumRows() > 0 {
			f(partition, kept)
		}
	})
}

// offsetRange is a range of a partition's offsets.
type offsetRange struct {
	partition int
	tidemill.Range
}

// Sampler returns a function that calls SampleRows for a topic.
func Sampler(ctx context.Context, topic Topic, info Info) func(most int64, visit func(arrow.RecordBatch)) error {
	return func(most int64, visit func(arrow.RecordBatch)) error {
		return SampleRows(ctx, topic, info, most, func(_ int, rows arrow.RecordBatch) { visit(rows) })
	}
}
