package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

// # Format 1 of backups
//
// A backup is a bucket or directory with one or more cuts. Each cut is a point-in-time copy of the same cluster.
//
//	name                        content
//	cut/NUMBER.json             a cut: a record with a checksum, created once. NUMBER has 9 digits and starts at 1
//	store/RUN/NAME              file NAME of the cluster's store, as it was copied by run RUN
//	stream/STREAM/RUN/SEQUENCE  messages of a JetStream stream from SEQUENCE on, as they were copied by run RUN
//
// RUN is the cut's number followed by nine random digits, so that concurrent backups never write the same file. A RUN of only nine digits
// is the cut's number. In a bucket, probe/ holds up to two files that test conditional writes.
//
// A cut lists all its files, and may list files of earlier cuts. A file that no cut lists is left over from an unfinished backup.
//
// A cut shares files with the newest intact cut before it, provided that the backup still has them. It shares a partition's segments only
// if the partition has the same created, and its message at the end of the last segment has the same stored. Otherwise the history has
// changed, and the partition is copied again.
//
// The segments of topics are files of the store. The segment of a backup is compressed with zstd, with checksums. Each message is: sequence
// (8 bytes), time of its append in Unix nanoseconds (8), length of the subject (2), length of the data (4), subject, data; numbers are
// little-endian. A message with the header Tidemill-Write has a second entry for it.
//
// A restored message keeps its sequence. The time of its original append is in the header Tidemill-Appended.

// format is the newest backup format that this program writes and reads.
const format = 1

// Cut is one restorable backup: the state of a cluster at one moment.
type Cut struct {
	Format  int       `json:"format"`
	Number  int64     `json:"number"`
	At      time.Time `json:"at"` // the backup contains all data that was acknowledged by this time
	Cluster string    `json:"cluster"`
	// Epoch is an upper bound on the revision numbers of all key-value records. After a restore, revisions continue
	// above it.
	Epoch   uint64                     `json:"epoch"`
	Records map[string][]byte          `json:"records"`
	Topics  natsource.TopicsBucketCopy `json:"topics"`
	Streams []Stream                   `json:"streams"`
	Store   map[string]StoreFile       `json:"store"`
}

// Stream describes the backed-up log of one partition.
type Stream struct {
	Config   jetstream.StreamConfig `json:"config"`
	Created  time.Time              `json:"created"`
	First    uint64                 `json:"first"` // sequence number of the first message in the stream
	Next     uint64                 `json:"next"`  // sequence number that follows the last message
	Segments []Segment              `json:"segments,omitempty"`
}

// Segment is a file of messages. A backup may need only the later messages in it.
type Segment struct {
	Name string `json:"name"`
	Next uint64 `json:"next"` // sequence number that follows the segment's last message
	// Stored is the time at which the server stored the segment's last message, in Unix nanoseconds.
	Stored int64 `json:"stored"`
	// Size is the file's size in bytes; 0 if an earlier release wrote it.
	Size int64 `json:"size,omitempty"`
	// Lost counts the messages in the segment's range that the stream itself had already lost, for example to a damaged
	// disk.
	Lost uint64 `json:"lost,omitempty"`
}

// StoreFile describes a file of the object store that was copied into the backup. The field In is the number of the backup
// folder that holds the copy (see uniqueBackupFolderNumber).
type StoreFile struct {
	Size int64 `json:"size"`
	Time int64 `json:"time"` // modification time, in Unix nanoseconds
	In   int64 `json:"in"`
	// Sum is the file's XXH3-64 in hexadecimal. It is empty if an earlier release copied the file without a checksum.
	Sum string `json:"sum,omitempty"`
}

func (b StoreFile) backupPath(of string) string { return fmt.Sprintf("store/%09d/%s", b.In, of) }

// cutPrefix is the name prefix of the JSON records that describe the backups. dataPrefixes are the name prefixes of the
// data files.
const cutPrefix = "cut/"

var dataPrefixes = []string{"store/", "stream/"}

// folderBase separates the two parts of a folder's number, which is the backup's number times folderBase plus a random
// number.
const folderBase = 1_000_000_000

// uniqueBackupFolderNumber returns the number of the folder for the files of one backup run: the backup's number followed by nine
// random digits. Two runs for the same backup number thus never overwrite each other's files. Earlier releases used the
// backup's number alone.
func uniqueBackupFolderNumber(cut int64) int64 { return cut*folderBase + rand.Int64N(folderBase) }

// backupNumberOfFile returns the number of the backup that a file was copied for. ok is false if no backup wrote the file.
func backupNumberOfFile(name string) (cut int64, ok bool) {
	parts := strings.Split(name, "/")
	var folder string
	switch {
	case parts[0] == "store" && len(parts) > 2:
		folder = parts[1]
	case parts[0] == "stream" && len(parts) == 4:
		folder = parts[2]
	}
	cut, err := strconv.ParseInt(folder, 10, 64)
	if cut >= folderBase {
		cut /= folderBase
	}
	return cut, err == nil && len(folder) >= 9 && cut > 0
}

// unknownSize stands for the size of a segment that an earlier release wrote.
const unknownSize = -1

func isExpectedFileSize(size, want int64) bool {
	return size == want || want == unknownSize && size > 0
}

// files returns the name and size of each file that c needs.
func (c *Cut) files() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for name, f := range c.Store {
			if !yield(f.backupPath(name), f.Size) {
				return
			}
		}
		for _, s := range c.Streams {
			for _, g := range s.Segments {
				if !yield(g.Name, cmp.Or(g.Size, unknownSize)) {
					return
				}
			}
		}
	}
}

// fileSizes returns the size of each data file in the backup bucket, by name.
func fileSizes(ctx context.Context, b *blob.Bucket) (map[string]int64, error) {
	sizes := map[string]int64{}
	for _, prefix := range dataPrefixes {
		objects, listErr := b.List(&blob.ListOptions{Prefix: prefix}).All(ctx)
		for o := range objects {
			sizes[o.Key] = o.Size
		}
		if err := listErr(); err != nil {
			return nil, snapshot.WrapStoreError("list", prefix, err)
		}
	}
	return sizes, nil
}

// manifestChain returns the numbered sequence of JSON records in a bucket, of which each describes one backup.
func manifestChain(b *blob.Bucket) *snapshot.Chain { return snapshot.NewChain(b, cutPrefix, ".json") }

// listBackupNumbers returns the numbers of the backups in b, in ascending order. If there are none, the error wraps
// tidemill.ErrNotFound.
func listBackupNumbers(ctx context.Context, b *blob.Bucket) ([]int64, error) {
	numbers, err := manifestChain(b).List(ctx, 0)
	if err == nil && len(numbers) == 0 {
		err = fmt.Errorf("there is no backup here: %w", tidemill.ErrNotFound)
	}
	return numbers, err
}

func readManifest(ctx context.Context, b *blob.Bucket, n int64) (*Cut, error) {
	data, err := manifestChain(b).Read(ctx, n)
	if err != nil {
		return nil, err
	}
	c := new(Cut)
	if err := snapshot.DecodeChecksummed(data, c); err != nil {
		return nil, fmt.Errorf("cut %d of the backup: %w", n, err)
	}
	if c.Format > format {
		return nil, tidemill.Invalid("the backup has format %d, but this program reads formats up to %d", "restore it with the program that wrote it, or a newer one", c.Format, format)
	}
	return c, nil
}

// NewestAsOf returns the newest backup that is not later than at, or the newest of all if at is zero. If a backup with a
// damaged record may be the requested one, the error wraps tidemill.ErrCorrupt. It then gives the time of the previous
// intact backup, which the caller can request instead.
func NewestAsOf(ctx context.Context, b *blob.Bucket, at time.Time) (*Cut, error) {
	numbers, err := listBackupNumbers(ctx, b)
	if err != nil {
		return nil, err
	}
	var first time.Time
	var damage error // error of a damaged backup that may be the requested one
	for _, n := range slices.Backward(numbers) {
		c, err := readManifest(ctx, b, n)
		switch {
		case errors.Is(err, tidemill.ErrNotFound):
		case errors.Is(err, tidemill.ErrCorrupt):
			damage = err
		case err != nil:
			return nil, err
		case !at.IsZero() && c.At.After(at):
			first, damage = c.At, nil
		case damage != nil && !c.At.Equal(at):
			return nil, fmt.Errorf("%w; the backup before it is restored with --at %s", damage, timetext.Format(c.At))
		default:
			return c, nil
		}
	}
	if damage != nil {
		return nil, damage
	}
	return nil, tidemill.Invalid("the backup begins at %s, after %s", "ask for a later time", timetext.Format(first), timetext.Format(at))
}

// nextNumberAndBaseBackup returns the number of the next backup, and the previous backup with which it may share files. That is the newest
// intact backup, minus any files that are missing from b or have the wrong size. If there is no intact backup, nextNumberAndBaseBackup
// returns an empty Cut.
func nextNumberAndBaseBackup(ctx context.Context, b *blob.Bucket) (next int64, was *Cut, err error) {
	numbers, err := manifestChain(b).List(ctx, 0)
	if err != nil || len(numbers) == 0 {
		return 1, &Cut{}, err
	}
	next = numbers[len(numbers)-1] + 1
	for _, n := range slices.Backward(numbers) {
		if was, err = readManifest(ctx, b, n); err == nil {
			return next, was, was.dropEntriesWithMissingFiles(ctx, b)
		} else if !errors.Is(err, tidemill.ErrCorrupt) {
			return 0, nil, err
		}
	}
	return next, &Cut{}, nil
}

// dropEntriesWithMissingFiles removes from c the store files that are missing from b, and the partitions that have a missing segment.
func (c *Cut) dropEntriesWithMissingFiles(ctx context.Context, b *blob.Bucket) error {
	sizes, err := fileSizes(ctx, b)
	if err != nil {
		return err
	}
	maps.DeleteFunc(c.Store, func(name string, f StoreFile) bool {
		size, ok := sizes[f.backupPath(name)]
		return !ok || size != f.Size
	})
	c.Streams = slices.DeleteFunc(c.Streams, func(s Stream) bool {
		return slices.ContainsFunc(s.Segments, func(g Segment) bool { return !isExpectedFileSize(sizes[g.Name], cmp.Or(g.Size, unknownSize)) })
	})
	return nil
}
