package source

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// SingleRowReader reads single rows of a partition, in increasing order of offset. It is not safe for concurrent use.
type SingleRowReader struct {
	Info   Info // state of the topic when the SingleRowReader was opened
	topic  Topic
	part   int
	reader Reader
	batch  tidemill.Batch // batch that was read last; its Rows is nil if there is none
}

// OpenSingleRowReader returns a SingleRowReader for the topic and partition in o. It opens the topic with OpenJobTopic. The caller closes the
// Picker.
func OpenSingleRowReader(ctx context.Context, s Stream, spec *tidemill.StreamSpec, o tidemill.Origin) (*SingleRowReader, error) {
	topic, err := OpenJobTopic(ctx, s, spec, o.Topic)
	if err != nil {
		return nil, err
	}
	info, err := topic.Info(ctx)
	if err != nil {
		topic.Close()
		return nil, err
	}
	return &SingleRowReader{Info: info, topic: topic, part: o.Partition}, nil
}

// Close releases the current batch and closes the reader and the topic.
func (p *SingleRowReader) Close() {
	p.releaseBatch()
	if p.reader != nil {
		p.reader.Close()
	}
	p.topic.Close()
}

func (p *SingleRowReader) releaseBatch() {
	if p.batch.Rows != nil {
		p.batch.Rows.Release()
		p.batch = tidemill.Batch{}
	}
}

// maxSkipRows is the largest gap that a SingleRowReader reads through. For a larger gap it opens a new reader.
const maxSkipRows = 4096

// Row returns the row at offset, which the caller releases. If the record there cannot be decoded, Row returns its raw
// bytes instead. Both results are nil if the stream no longer has the row.
func (p *SingleRowReader) Row(ctx context.Context, offset int64) (arrow.RecordBatch, []byte, error) {
	if p.part >= len(p.Info.Next) || offset < p.Info.First[p.part] || offset >= p.Info.Next[p.part] {
		return nil, nil, nil
	}
	for p.batch.Rows == nil || offset >= p.batch.Range.Next {
		p.releaseBatch()
		if p.reader == nil || offset < p.reader.Position() || offset > p.reader.Position()+maxSkipRows {
			if p.reader != nil {
				p.reader.Close()
				p.reader = nil
			}
			r, err := p.topic.Reader(ctx, p.part, offset)
			if err != nil {
				return nil, nil, err
			}
			p.reader = r
		}
		var err error
		if p.batch, err = p.reader.Next(ctx, 256); err != nil {
			return nil, nil, err
		}
	}
	if offset < p.batch.Range.First {
		return nil, nil, nil
	}
	at := p.batch.Slice(tidemill.Range{First: offset, Next: offset + 1})
	for _, b := range at.Bad {
		at.Rows.Release()
		return nil, b.Raw, nil
	}
	if at.Rows.NumRows() != 1 {
		at.Rows.Release()
		return nil, nil, nil
	}
	return at.Rows, nil, nil
}
