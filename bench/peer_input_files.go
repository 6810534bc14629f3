package bench

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// PeerBits is the number of bits in the ids given to peers, which need a table of fixed size.
const PeerBits = 22

// peerChunk is the number of rows generated at a time.
const peerChunk = 4096

// WritePeerRows writes the rows [first, next) of clicks to dir in the formats that peers read, unless they are already
// there:
//
//	labels.npy   [rows] float32, 0 or 1
//	numbers.npy  [rows × 13] float32, after the job's transforms
//	ids.npy      [rows × 26] int32 below 2^PeerBits, the low bits of the job's own ids
//	rows.vw      the same rows as text; the reader hashes the categorical values
func WritePeerRows(ctx context.Context, dir string, clicks *workload.Clicks, first, next int64) error {
	whole := filepath.Join(dir, "whole")
	if _, err := os.Stat(whole); err == nil {
		return nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("the rows for peers cannot be written: %w", err)
	}
	yaml, err := ClicksJob(ClicksJobConfig{})
	if err != nil {
		return err
	}
	doc, err := spec.Parse(yaml, "job")
	if err != nil {
		return err
	}
	m, err := model.Compile(doc.Spec, clicks.Schema())
	if err != nil {
		return err
	}
	w := &peerDataWriter{dir: dir, clicks: clicks, model: m}
	err = w.write(ctx, first, next)
	if err = errors.Join(err, w.close()); err != nil {
		return fmt.Errorf("the rows for peers cannot be written: %w", err)
	}
	return os.WriteFile(whole, nil, 0o644)
}

// rawFileName returns the name of the file with the raw values of the rows. It is in the folder that WritePeerRows fills.
func rawFileName(format string) string { return "clicks." + format }

// writeInputFiles fills dir with the rows that the systems train on, also as raw files in the given formats. With any format, it
// likewise writes the rows that follow into a subfolder.
func (cfg *PeersConfig) writeInputFiles(ctx context.Context, dir string, formats []string) error {
	write := func(dir string, first, next int64) error {
		if err := WritePeerRows(ctx, dir, &workload.Clicks{Seed: cfg.Seed}, first, next); err != nil {
			return err
		}
		for _, format := range formats {
			if err := cfg.writeRawFile(ctx, dir, format, first, next); err != nil {
				return fmt.Errorf("the file %s cannot be written: %w", rawFileName(format), err)
			}
		}
		return nil
	}
	if err := write(dir, 0, cfg.Rows); err != nil || len(formats) == 0 {
		return err
	}
	return write(filepath.Join(dir, laterFolder), cfg.Rows, cfg.Rows+laterRows)
}

// writeRawFile writes the rows [first, next) to a file in dir.
func (cfg *PeersConfig) writeRawFile(ctx context.Context, dir, format string, first, next int64) (err error) {
	f, err := os.Create(filepath.Join(dir, rawFileName(format)))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	clicks := &workload.Clicks{Seed: cfg.Seed}
	w, err := file.NewWriter(f, file.Format(format), clicks.Schema(), cfg.NewParquet)
	if err != nil {
		return err
	}
	for ; first < next && err == nil; first += peerChunk {
		rec := clicks.Batch(first, int(min(peerChunk, next-first)))
		err = errors.Join(w.Write(rec), ctx.Err())
		rec.Release()
	}
	return errors.Join(err, w.Close())
}

// peerDataWriter writes the files of WritePeerRows.
type peerDataWriter struct {
	dir    string
	clicks *workload.Clicks
	model  *model.Model
	files  []*os.File
	outs   []*bufio.Writer
}

// npyHeader returns the header of a NumPy file (format 1.0) for a little-endian array in C order.
func npyHeader(kind string, shape string) []byte {
	head := fmt.Sprintf("{'descr': '<%s', 'fortran_order': False, 'shape': (%s), }", kind, shape)
	const before = 10 // bytes before the header text: magic, version and length
	for (before+len(head)+1)%64 != 0 {
		head += " "
	}
	head += "\n"
	b := append([]byte("\x93NUMPY\x01\x00"), 0, 0)
	binary.LittleEndian.PutUint16(b[8:], uint16(len(head)))
	return append(b, head...)
}

func (w *peerDataWriter) open(name string, header []byte) (*bufio.Writer, error) {
	f, err := os.Create(filepath.Join(w.dir, name))
	if err != nil {
		return nil, err
	}
	out := bufio.NewWriterSize(f, 1<<20)
	w.files, w.outs = append(w.files, f), append(w.outs, out)
	_, err = out.Write(header)
	return out, err
}

func (w *peerDataWriter) close() error {
	var errs []error
	for i, f := range w.files {
		errs = append(errs, w.outs[i].Flush(), f.Close())
	}
	return errors.Join(errs...)
}

func (w *peerDataWriter) write(ctx context.Context, first, next int64) error {
	rows := next - first
	labels, err := w.open("labels.npy", npyHeader("f4", fmt.Sprintf("%d,", rows)))
	if err != nil {
		return err
	}
	numbers, err := w.open("numbers.npy", npyHeader("f4", fmt.Sprintf("%d, %d", rows, workload.Numbers)))
	if err != nil {
		return err
	}
	ids, err := w.open("ids.npy", npyHeader("i4", fmt.Sprintf("%d, %d", rows, workload.Categories)))
	if err != nil {
		return err
	}
	text, err := w.open("rows.vw", nil)
	if err != nil {
		return err
	}
	var in engine.Inputs
	ws := w.model.Plan.NewWorkspace()
	var line []byte
	for ; first < next; first += peerChunk {
		if err := ctx.Err(); err != nil {
			return err
		}
		n := int(min(peerChunk, next-first))
		rec := w.clicks.Batch(first, n)
		err := w.model.Plan.Sparse(ws, &in, rec, nil)
		if err == nil {
			err = w.model.Plan.Numeric(ws, &in, rec, nil)
		}
		if err == nil {
			err = w.model.Plan.Labels(&in, rec)
		}
		if err == nil && (in.Width != workload.Numbers || len(in.IDs) != n*workload.Categories) {
			err = fmt.Errorf("%d numbers and %d ids for %d rows: %w", in.Width, len(in.IDs), n, tidemill.ErrInvalid)
		}
		if err == nil {
			err = errors.Join(writeFloats(labels, in.Labels), writeFloats(numbers, in.Dense), writeIDsTruncatedToUint32(ids, in.IDs))
		}
		for i := 0; i < n && err == nil; i++ {
			line = line[:0]
			if in.Labels[i] > 0.5 {
				line = append(line, "1 |"...)
			} else {
				line = append(line, "-1 |"...)
			}
			for j, v := range in.Dense[i*in.Width : (i+1)*in.Width] {
				if v != 0 { // a feature with value 0 has no effect, so omit it
					line = append(line, ' ', byte('a'+j), ':')
					line = strconv.AppendFloat(line, float64(v), 'g', 6, 32)
				}
			}
			for j := range workload.Categories {
				// Each value is prefixed with a letter for its column. A missing value becomes the letter alone, which
				// is a category of its own.
				line = append(line, ' ', byte('A'+j))
				if c := rec.Column(2 + workload.Numbers + j).(*array.String); c.IsValid(i) {
					line = append(line, c.Value(i)...)
				}
			}
			_, err = text.Write(append(line, '\n'))
		}
		rec.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

func writeFloats(w *bufio.Writer, v []float32) error {
	for _, x := range v {
		if _, err := w.Write(binary.LittleEndian.AppendUint32(w.AvailableBuffer(), math.Float32bits(x))); err != nil {
			return err
		}
	}
	return nil
}

func writeIDsTruncatedToUint32(w *bufio.Writer, ids []uint64) error {
	for _, id := range ids {
		if _, err := w.Write(binary.LittleEndian.AppendUint32(w.AvailableBuffer(), uint32(id&(1<<PeerBits-1)))); err != nil {
			return err
		}
	}
	return nil
}
