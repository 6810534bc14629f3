package integrity

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker/storefile"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

const (
	bucketPrefix = "KV_" // begins the name of a bucket's stream
	// maxBlockBytes bounds the memory for one block. The server writes at most 8 MiB and one message to a file.
	maxBlockBytes      = 32 << 20
	maxConcurrentFiles = 4
)

// span is the sequences from first to last, both included.
type span struct{ first, last uint64 }

// run describes intact messages with consecutive sequences.
type run struct {
	span
	rows  tidemill.Range // empty if none of the messages holds rows
	block int            // number of the block with the first message
}

// appendRun appends r to runs, or extends the last run by it.
func appendRun(runs []run, r run) []run {
	if len(runs) == 0 || runs[len(runs)-1].last+1 != r.first {
		return append(runs, r)
	}
	last := &runs[len(runs)-1]
	last.last = r.last
	switch {
	case last.rows.Empty():
		last.rows = r.rows
	case !r.rows.Empty():
		last.rows.Next = r.rows.Next
	}
	return runs
}

// blockSurvey describes the contents of one block.
type blockSurvey struct {
	storefile.Block
	damage  storefile.Damage
	runs    []run
	deleted []span                       // sequences that the block's tombstones delete
	records map[string]storefile.Message // the last message of each subject; only for a bucket
}

// survey describes a stream's folder. Its size depends on the number of blocks and gaps, and not on the number of messages.
type survey struct {
	stream    storefile.Stream
	config    storefile.Config
	hasConfig bool // false if the configuration is missing or damaged
	blocks    []blockSurvey
}

// listStream returns the survey of a stream whose blocks have not been read yet.
func listStream(stream storefile.Stream) (*survey, []storefile.Block, error) {
	config, err := stream.ReadConfig()
	if err != nil && !errors.Is(err, tidemill.ErrCorrupt) {
		return nil, nil, err
	}
	s := &survey{stream: stream, config: config, hasConfig: err == nil}
	blocks, err := stream.Blocks()
	for _, b := range blocks {
		s.blocks = append(s.blocks, blockSurvey{Block: b})
	}
	return s, blocks, err
}

func (s *survey) isBucket() bool { return strings.HasPrefix(s.stream.Name(), bucketPrefix) }

func (s *survey) bytes() (n int64) {
	for _, b := range s.blocks {
		n += b.Size()
	}
	return n
}

// readBlocks reads all blocks of the given streams.
func readBlocks(streams []*survey) error {
	buffers := sync.Pool{New: func() any { return new(bytes.Buffer) }}
	var g errgroup.Group
	g.SetLimit(min(maxConcurrentFiles, runtime.GOMAXPROCS(0)))
	for _, s := range streams {
		for i := range s.blocks {
			g.Go(func() error {
				buf := buffers.Get().(*bytes.Buffer)
				defer buffers.Put(buf)
				b := &s.blocks[i]
				err := readBlock(buf, s.stream.BlockPath(b.Number))
				b.describe(s.stream.Codec(b.Number), buf.Bytes(), s.isBucket())
				return err
			})
		}
	}
	return g.Wait()
}

// readBlock replaces the contents of buf with those of a file.
func readBlock(buf *bytes.Buffer, path string) error {
	buf.Reset()
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if info.Size() > maxBlockBytes {
		return fmt.Errorf("%s has %d bytes, more than any block", path, info.Size())
	}
	buf.Grow(int(info.Size()) + bytes.MinRead)
	_, err = buf.ReadFrom(io.LimitReader(f, maxBlockBytes))
	return err
}

// describe fills in b from the bytes of its file, and keeps none of them.
func (b *blockSurvey) describe(codec *storefile.Codec, file []byte, isBucket bool) {
	latest := map[string]*storefile.Message{}
	b.damage = codec.Scan(file, func(m storefile.Message) {
		if seq, ok := m.Deletes(); ok {
			if n := len(b.deleted); n > 0 && b.deleted[n-1].last+1 == seq {
				b.deleted[n-1].last = seq
			} else {
				b.deleted = append(b.deleted, span{seq, seq})
			}
			return
		}
		r := run{span: span{m.Seq, m.Seq}, block: b.Number}
		if isBucket {
			if latest[string(m.Subject)] == nil {
				latest[string(m.Subject)] = new(storefile.Message)
			}
			*latest[string(m.Subject)] = m
		} else if first, next, ok := frame.OffsetsOfCorruptFrame(m.Data); ok { // reads only the header
			r.rows = tidemill.Range{First: first, Next: next}
		}
		b.runs = appendRun(b.runs, r)
	})
	b.damage.TailData = slices.Clone(b.damage.TailData)
	b.records = make(map[string]storefile.Message, len(latest))
	for subject, m := range latest {
		if !natsource.IsKeyPageSubject(subject) {
			b.records[subject] = m.Clone()
		}
	}
}

// runs returns the runs of all blocks.
func (s *survey) runs() (all []run) {
	for _, b := range s.blocks {
		for _, r := range b.runs {
			all = appendRun(all, r)
		}
	}
	return all
}

// deletedSequences is a set of sequences, as sorted spans that do not overlap.
type deletedSequences []span

// deleted returns the sequences that have a tombstone.
func (s *survey) deleted() (merged deletedSequences) {
	var all []span
	for _, b := range s.blocks {
		all = append(all, b.deleted...)
	}
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.first, b.first) })
	for _, d := range all {
		if n := len(merged); n > 0 && merged[n-1].last >= d.first {
			merged[n-1].last = max(merged[n-1].last, d.last)
		} else {
			merged = append(merged, d)
		}
	}
	return merged
}

// highestUpTo returns the highest sequence of the set that does not exceed seq, or 0.
func (d deletedSequences) highestUpTo(seq uint64) uint64 {
	i, found := slices.BinarySearchFunc(d, seq, func(s span, seq uint64) int { return cmp.Compare(s.first, seq) })
	switch {
	case found:
		return seq
	case i == 0:
		return 0
	}
	return min(d[i-1].last, seq)
}

func (d deletedSequences) has(seq uint64) bool { return seq > 0 && d.highestUpTo(seq) == seq }

// lastBlock returns the newest block. Its number is 0 if there is none.
func (s *survey) lastBlock() blockSurvey {
	if len(s.blocks) == 0 {
		return blockSurvey{}
	}
	return s.blocks[len(s.blocks)-1]
}

// isDamaged reports whether a block has damaged bytes. A write that was interrupted at the end of the newest block does not count.
func (s *survey) isDamaged() bool {
	return slices.ContainsFunc(s.blocks, func(b blockSurvey) bool {
		interrupted := b.damage.Torn && b.Number == s.lastBlock().Number
		return b.damage.Inside || (b.damage.Tail > 0 && !interrupted)
	})
}
