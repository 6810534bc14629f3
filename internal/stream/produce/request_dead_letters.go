package produce

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/refusals"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file stores the malformed rows of a request in a topic of their own (Request.DeadLetters).

var letterSchema = arrow.NewSchema([]arrow.Field{
	{Name: "time", Type: &arrow.TimestampType{Unit: arrow.Millisecond, TimeZone: "UTC"}, Nullable: true},
	{Name: "row", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, // index of the row in its request
	{Name: "error", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "raw", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "header", Type: arrow.BinaryTypes.String, Nullable: true},    // first line of a CSV or TSV body
	{Name: "raw_bytes", Type: arrow.BinaryTypes.Binary, Nullable: true}, // set only if the row is not UTF-8
}, nil)

const (
	// Limits on the parts of a dead letter, in bytes. With them, a letter fits into one append.
	maxLetterRow, maxLetterText = 256 << 10, 32 << 10
	// Estimates of the memory beside the values, in bytes: of a letter, and of a column of a chunk. A chunk ends at
	// each malformed row.
	letterOverhead, columnOverhead = 256, 512
)

// deadLetter is a malformed row of a request.
type deadLetter struct {
	index int64
	err   string
	raw   []byte
}

// addBadRow keeps a malformed row as a dead letter, or returns its error if the request asks for none.
func (d *decodedRequest) addBadRow(b file.BadRow) error {
	if !d.req.DeadLetters {
		return b.Err
	}
	l := deadLetter{index: b.Index, err: validText([]byte(b.Err.What), maxLetterText), raw: bytes.Clone(b.Raw[:min(len(b.Raw), maxLetterRow)])}
	if len(b.Raw) > maxLetterRow {
		l.err += fmt.Sprintf("; only the row's first %d bytes are kept", maxLetterRow)
	}
	d.letters = append(d.letters, l)
	return d.addDecodedBytes(letterOverhead + len(l.err) + len(l.raw))
}

// validText returns the first bytes of text, with a replacement character for invalid UTF-8.
func validText(text []byte, most int) string {
	return strings.ToValidUTF8(string(text[:min(len(text), most)]), "\uFFFD")
}

// joinChunks closes the gaps that malformed rows have left, so that the other rows need few appends. The rows are
// numbered anew.
func (d *decodedRequest) joinChunks(batchRows int, mem memory.Allocator) error {
	var joined []file.Chunk
	var first int64
	for len(d.chunks) > 0 {
		var parts []arrow.RecordBatch
		for n := int64(0); n < int64(batchRows) && len(parts) < len(d.chunks); {
			part := d.chunks[len(parts)].Rows
			parts = append(parts, part)
			n += part.NumRows()
		}
		rec, err := rows.Concat(parts, mem)
		if err != nil {
			d.chunks = append(d.chunks, joined...)
			return err
		}
		rows.ReleaseAll(parts)
		d.chunks = d.chunks[len(parts):]
		joined = append(joined, file.Chunk{First: first, Rows: rec})
		first += rec.NumRows()
	}
	d.chunks = joined
	return nil
}

// checksumWithLetters adds the positions of the malformed rows to a request's checksum. The numbers of the other rows
// depend on them, so a repeated request may be resumed only if the same rows are malformed.
func (d *decodedRequest) checksumWithLetters(sum uint64) uint64 {
	for _, l := range d.letters {
		sum = xxh3.HashSeed(binary.AppendVarint(nil, l.index), sum)
	}
	return sum
}

// openDeadLetterTopic returns a runner for the dead-letter topic, which it creates if necessary. The caller closes the runner,
// also after an error.
func (r *runner) openDeadLetterTopic(ctx context.Context, key string, sum uint64) (*runner, error) {
	dead := &runner{cfg: r.cfg, stream: r.stream, res: &Result{}, in: &input{name: r.in.name}, events: r.events, sums: true}
	dead.cfg.Topic, dead.cfg.Partitions, dead.cfg.KeyColumn = refusals.DeadLetterTopic(r.cfg.Topic), 0, ""
	if err := dead.openTopicIfExists(ctx); err != nil {
		return dead, err
	}
	if dead.topic != nil && rows.CheckSchemaFitsTopic(dead.info.Schema, letterSchema) != nil {
		return dead, tidemill.Invalid("topic %q exists and does not hold dead letters", "delete that topic, or leave out dead-letter", dead.cfg.Topic)
	}
	if err := dead.ensureTopic(ctx, letterSchema); err != nil {
		return dead, err
	}
	_, err := dead.findStoredRequestRows(ctx, key, sum)
	return dead, err
}

// appendDeadLetters appends the letters that the topic does not have yet. r is the runner of the dead-letter topic.
func (r *runner) appendDeadLetters(ctx context.Context, d *decodedRequest, sum uint64) error {
	b := array.NewRecordBuilder(memory.DefaultAllocator, letterSchema)
	defer b.Release()
	header := ""
	if r.cfg.Read.Format != file.JSONL {
		line, _, _ := bytes.Cut(d.req.Body, []byte{'\n'})
		header = validText(bytes.TrimSpace(line), maxLetterText)
	}
	deal, err := newPartitioner(letterSchema, len(r.from), "")
	if err != nil {
		return err
	}
	now := arrow.Timestamp(time.Now().UnixMilli())
	var first int64
	const lettersPerChunk = 1024 // limits the memory of a chunk, in which each letter repeats the header
	for letters := range slices.Chunk(d.letters, lettersPerChunk) {
		for _, l := range letters {
			b.Field(0).(*array.TimestampBuilder).Append(now)
			b.Field(1).(*array.Int64Builder).Append(l.index)
			b.Field(2).(*array.StringBuilder).Append(l.err)
			b.Field(3).(*array.StringBuilder).Append(validText(l.raw, maxLetterRow))
			b.Field(4).(*array.StringBuilder).AppendValues([]string{header}, []bool{header != ""})
			if utf8.Valid(l.raw) {
				b.Field(5).AppendNull()
			} else {
				b.Field(5).(*array.BinaryBuilder).Append(l.raw)
			}
		}
		c := file.Chunk{First: first, Rows: b.NewRecordBatch(), Sums: slices.Repeat([]uint64{sum}, len(letters))}
		err := r.appendMissingRows(ctx, deal, c)
		c.Rows.Release()
		if err != nil {
			return err
		}
		first += int64(len(letters))
	}
	return nil
}

// openUnreadableBody opens a body in which no row is well-formed, so that each row is reported by itself. No columns can be
// inferred from such a body.
func (r *runner) openUnreadableBody(body []byte, opts file.Options) (file.Rows, error) {
	opts.Schema = r.info.Schema
	if opts.Schema == nil {
		opts.Schema = arrow.NewSchema(letterSchema.Fields()[:1], nil) // any schema serves, because no row is read into it
	}
	return file.OpenRows(r.in.name, bytes.NewReader(body), opts)
}
