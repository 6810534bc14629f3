package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/zeebo/xxh3"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// format is the newest that this program writes and reads.
const format = 1

// Cut is a cluster at one moment.
type Cut struct {
	Format  int       `json:"format"`
	Number  int64     `json:"number"`
	At      time.Time `json:"at"` // everything that was acknowledged by then is in
	Cluster string    `json:"cluster"`
	// Epoch is above every revision of the records.
	Epoch   uint64            `json:"epoch"`
	Records map[string][]byte `json:"records"`
	Topics  map[string][]byte `json:"topics"`
	Streams []Stream          `json:"streams"`
	Store   map[string]Blob   `json:"store"`
}

// Stream is a partition's log.
type Stream struct {
	Config   jetstream.StreamConfig `json:"config"`
	Created  time.Time              `json:"created"`
	First    uint64                 `json:"first"` // sequence of the first message held
	Next     uint64                 `json:"next"`  // sequence after the last one
	Segments []Segment              `json:"segments,omitempty"`
}

// Segment is a file of messages, of which a cut may need the last ones only.
type Segment struct {
	Name string `json:"name"`
	Next uint64 `json:"next"` // sequence after its last message
	// Stored is when the server stored that message, in Unix nanoseconds.
	Stored int64 `json:"stored"`
}

// Blob is one of the store's, as it was copied for cut In.
type Blob struct {
	Size int64 `json:"size"`
	Time int64 `json:"time"` // Unix nanoseconds
	In   int64 `json:"in"`
	// Sum is the file's XXH3-64 in hexadecimal; "": it was copied by a program that noted none.
	Sum string `json:"sum,omitempty"`
}

func (b Blob) name(of string) string { return fmt.Sprintf("store/%09d/%s", b.In, of) }

// upload writes a file, and returns its Blob.Sum.
func upload(ctx context.Context, to *blob.Bucket, name, contentType string, in io.Reader) (sum string, err error) {
	h := xxh3.New()
	err = to.Upload(ctx, name, io.TeeReader(in, h), &blob.WriterOptions{ContentType: contentType})
	return fmt.Sprintf("%016x", h.Sum64()), err
}

// cuts opens the chain of cuts in a bucket.
func cuts(b *blob.Bucket) *snapshot.Chain { return snapshot.NewChain(b, "cut/", ".json") }

func readCut(ctx context.Context, b *blob.Bucket, n int64) (*Cut, error) {
	data, err := cuts(b).Read(ctx, n)
	if err != nil {
		return nil, err
	}
	c := new(Cut)
	if err := snapshot.Unseal(data, c); err != nil {
		return nil, fmt.Errorf("cut %d of the backup: %w", n, err)
	}
	if c.Format > format {
		return nil, tidemill.Invalid("the backup has format %d, and this program reads formats up to %d", "restore it with the program that wrote it, or a newer one", c.Format, format)
	}
	return c, nil
}

// At returns the newest cut that is not later than at; the zero time: the newest. If that may be a damaged one, the error wraps
// tidemill.ErrCorrupt and names the time of the intact cut before it, which can then be asked for.
func At(ctx context.Context, b *blob.Bucket, at time.Time) (*Cut, error) {
	numbers, err := cuts(b).List(ctx, 0)
	if err != nil {
		return nil, err
	}
	var first time.Time
	var damage error // of a cut that may be the one asked for
	for _, n := range slices.Backward(numbers) {
		c, err := readCut(ctx, b, n)
		switch {
		case errors.Is(err, tidemill.ErrNotFound):
		case errors.Is(err, tidemill.ErrCorrupt):
			damage = err
		case err != nil:
			return nil, err
		case !at.IsZero() && c.At.After(at):
			first, damage = c.At, nil
		case damage != nil && !c.At.Equal(at):
			return nil, fmt.Errorf("%w; the backup before it is restored with --at %s", damage, c.At.Format(time.RFC3339Nano))
		default:
			return c, nil
		}
	}
	if damage != nil {
		return nil, damage
	}
	if len(numbers) == 0 {
		return nil, fmt.Errorf("there is no backup here: %w", tidemill.ErrNotFound)
	}
	return nil, tidemill.Invalid("the backup begins at %s, after %s", "ask for a later time", first.Format(time.RFC3339Nano), at.Format(time.RFC3339Nano))
}

// base returns the number of the next cut, and the cut that it may share files with: the newest intact one, without the files that are
// missing from the backup or have another size. That one is empty if there is none.
func base(ctx context.Context, b *blob.Bucket) (next int64, was *Cut, err error) {
	numbers, err := cuts(b).List(ctx, 0)
	if err != nil || len(numbers) == 0 {
		return 1, &Cut{}, err
	}
	next = numbers[len(numbers)-1] + 1
	for _, n := range slices.Backward(numbers) {
		if was, err = readCut(ctx, b, n); err == nil {
			return next, was, was.dropMissing(ctx, b)
		} else if !errors.Is(err, tidemill.ErrCorrupt) {
			return 0, nil, err
		}
	}
	return next, &Cut{}, nil
}

// dropMissing removes from c the store's files that b lacks, and the partitions of which b lacks a segment.
func (c *Cut) dropMissing(ctx context.Context, b *blob.Bucket) error {
	sizes := map[string]int64{}
	for _, prefix := range []string{"store/", "stream/"} {
		objects, listErr := b.List(&blob.ListOptions{Prefix: prefix}).All(ctx)
		for o := range objects {
			sizes[o.Key] = o.Size
		}
		if err := listErr(); err != nil {
			return snapshot.StoreError("list", prefix, err)
		}
	}
	maps.DeleteFunc(c.Store, func(name string, f Blob) bool {
		size, ok := sizes[f.name(name)]
		return !ok || size != f.Size
	})
	c.Streams = slices.DeleteFunc(c.Streams, func(s Stream) bool {
		return slices.ContainsFunc(s.Segments, func(g Segment) bool { return sizes[g.Name] == 0 })
	})
	return nil
}
