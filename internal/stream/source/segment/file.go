package segment

import (
	"errors"
	"os"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A File is a segment that is being written, or that no topic has taken yet. Only ReadAt may be called concurrently.
type File struct {
	Contents Contents
	file     *os.File
}

// Create creates a File that has no batches.
func Create(path string) (*File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	return withHeader(f, err)
}

// CreateUnnamed creates a File on the file system of dir, which ends with the process unless Link gives it a name. Only Linux has such
// files.
func CreateUnnamed(dir string) (*File, error) { return withHeader(createUnnamed(dir)) }

func withHeader(f *os.File, err error) (*File, error) {
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteString(Header); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &File{file: f}, nil
}

// Add writes rec as the next batch. write is the value for Batch.Write. After an error, the File must not become a segment.
func (f *File) Add(rec arrow.RecordBatch, write string) error {
	buf := rows.Reused.Allocate(rows.Size(rec))
	defer rows.Reused.Free(buf)
	data, err := rows.AppendIPCMessage(buf[:0], rec, rows.Cleared)
	if err == nil {
		_, err = f.file.Write(data)
	}
	if err != nil {
		return err
	}
	n := len(f.Contents)
	f.Contents = append(f.Contents, Batch{Rows: rec.NumRows(), Bytes: int64(len(data)), Sum: f.Contents.sumWith(n, data), Write: write})
	if f.IsFull() {
		startWriteBack(f.file)
	}
	return nil
}

// IsFull reports whether the File has reached TargetBytes.
func (f *File) IsFull() bool { return f.Contents.Size() >= TargetBytes }

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(p []byte, at int64) (int, error) { return f.file.ReadAt(p, at) }

// Link gives a File from CreateUnnamed a name. It fails if that is on another file system.
func (f *File) Link(path string) error { return link(f.file, path) }

// Close closes the file.
func (f *File) Close() error { return f.file.Close() }

// An Origin says from which batch of a File some rows were decoded.
type Origin struct {
	File    *File
	Index   int
	Columns []arrow.Array // the columns as they were decoded
}

// Holds reports whether the batch is an encoding of rec. It compares only the identity of the columns, except for those without values.
func (o *Origin) Holds(rec arrow.RecordBatch) bool {
	return slices.EqualFunc(o.Columns, rec.Columns(), func(a, b arrow.Array) bool {
		return a == b || (a.NullN() == a.Len() && b.NullN() == a.Len() && b.Len() == a.Len() && arrow.TypeEqual(a.DataType(), b.DataType()))
	})
}
