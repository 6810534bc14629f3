package snapshot

import (
	"bytes"
	"compress/flate"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/zeebo/xxh3"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// RowOrderFile refers to the file that records the order in which a job that merges its partitions trained on its rows
// between two snapshots. A restore does not need the file. It is kept as long as its manifest, for `tidemill rebuild`.
type RowOrderFile struct {
	Name string `json:"name"`
	// Sum is the XXH3-64 of the encoded order.Span, in hexadecimal. The file holds that encoding compressed with
	// DEFLATE.
	Sum string `json:"xxh3"`
}

const (
	orderSuffix = "-order.bin"
	// maxOrder bounds an order file in bytes, before and after compression.
	maxOrder = 256 << 20
)

// WriteRowOrder writes the order of the rows trained since m's parent, and sets m.Order. It is safe to retry.
func WriteRowOrder(ctx context.Context, b *blob.Bucket, m *Manifest, span order.Span) error {
	data := span.Encode()
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestSpeed) // errors are impossible: the level is valid, and writes to a Buffer never fail
	_, _ = w.Write(data)
	_ = w.Close()
	sum := fmt.Sprintf("%016x", xxh3.Hash(data))
	name := fmt.Sprintf("jobs/%s/snapshot/%s/g%d-%s%s", m.Job, Number(m.Number), m.Generation, sum, orderSuffix)
	if err := Create(ctx, b, name, packed.Bytes()); err != nil && !errors.Is(err, tidemill.ErrExists) {
		return err
	}
	m.Order = &RowOrderFile{Name: name, Sum: sum}
	return nil
}

// ReadRowOrder reads and verifies the row order that WriteRowOrder stored.
func ReadRowOrder(ctx context.Context, b *blob.Bucket, f *RowOrderFile) (order.Span, error) {
	packed, err := readBlobWithLimit(ctx, b, f.Name, maxOrder)
	if err != nil {
		return order.Span{}, err
	}
	data, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(packed)), maxOrder))
	if err != nil || fmt.Sprintf("%016x", xxh3.Hash(data)) != f.Sum {
		return order.Span{}, CorruptError(f.Name, "it does not match its checksum")
	}
	return order.DecodeSpan(data)
}

// snapshotOfRowOrderFile returns the number of the snapshot that an order file belongs to; ok is false for any other blob.
func snapshotOfRowOrderFile(name, prefix string) (number int64, ok bool) {
	digits, file, _ := strings.Cut(strings.TrimPrefix(name, prefix), "/")
	if !strings.HasSuffix(file, orderSuffix) {
		return 0, false
	}
	return ParseRecordNumber(digits)
}
