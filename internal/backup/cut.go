package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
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
}

func (b Blob) name(of string) string { return fmt.Sprintf("store/%09d/%s", b.In, of) }

// Cuts opens the chain of cuts in a bucket.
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

// At returns the newest cut that is not later than at; the zero time: the newest.
func At(ctx context.Context, b *blob.Bucket, at time.Time) (*Cut, error) {
	numbers, err := cuts(b).List(ctx, 0)
	if err != nil {
		return nil, err
	}
	var first time.Time
	for i := len(numbers) - 1; i >= 0; i-- {
		c, err := readCut(ctx, b, numbers[i])
		if errors.Is(err, tidemill.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if at.IsZero() || !c.At.After(at) {
			return c, nil
		}
		first = c.At
	}
	if len(numbers) == 0 {
		return nil, fmt.Errorf("there is no backup here: %w", tidemill.ErrNotFound)
	}
	return nil, tidemill.Invalid("the backup begins at %s, after %s", "ask for a later time", first.Format(time.RFC3339), at.Format(time.RFC3339))
}
