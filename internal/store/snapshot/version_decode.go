package snapshot

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/sparse"
)

// allocateTablesAndTensors allocates the tables and tensors of a version. For each blob, it returns the index of the blob's first row
// in its table.
func (v *VersionFiles) allocateTablesAndTensors(blobs []Blob) ([]int, error) {
	begin := make([]int, len(blobs))
	rows := make([]int, len(v.Tables))
	seen := map[string]bool{}
	for i, info := range blobs {
		at := -1
		if info.Kind == KindTable {
			at = v.tableIndex(info.Table)
		}
		if at < 0 {
			// Two blobs of the same kind would be decoded into the same field of v.
			if seen[info.Kind] {
				return nil, CorruptError(info.Name, "the version has two blobs of kind %s", TruncateText(info.Kind))
			}
			seen[info.Kind] = true
			if info.Kind == KindDense {
				v.allocateTensors(info)
			}
			continue
		}
		begin[i] = rows[at]
		rows[at] += int(info.Rows)
	}
	for i, n := range rows {
		t := &v.Tables[i]
		if n > 0 {
			t.IDs, t.Weights = make([]uint64, n), make([]float32, n*t.Dim)
		}
	}
	return begin, nil
}

// allocateTensors allocates the values of the tensors, but no more than the blob's size can hold.
func (v *VersionFiles) allocateTensors(info Blob) {
	left := info.Bytes / 4
	for i := range v.Tensors {
		n := v.Tensors[i].Len()
		if left -= int64(n); left < 0 {
			return
		}
		v.Tensors[i].Values = make([]float32, 0, n)
	}
}

// tableIndex returns the index of the table of that name, or -1.
func (v *VersionFiles) tableIndex(name string) int {
	return slices.IndexFunc(v.Tables, func(t Frozen) bool { return t.Name == name })
}

// decode stores the contents of one verified blob in v. For a table blob, at is the index of its first row in the
// table.
func (v *VersionFiles) decode(info Blob, data []byte, at int) error {
	switch info.Kind {
	case KindTable:
		if t := v.tableIndex(info.Table); t >= 0 {
			return decodeRows(v.Tables[t].Rows(), v.Tables[t].TableSpec, info, data, at, v.Pause)
		}
		return fmt.Errorf("it holds table %q, which the version lacks", TruncateText(info.Table))
	case KindDense:
		return decodeTensors(v.Tensors, data)
	case KindExpected:
		return v.Probes.decode(info, data)
	case KindProbes:
		v.Probes.Rows = data
	case KindTransforms:
		v.Transforms = data
	case KindSchema:
		v.SchemaIPC = data
	default:
		return fmt.Errorf("unknown blob kind %q", TruncateText(info.Kind))
	}
	return nil
}

// decodeRows decodes a table blob into t, starting at row at. The rows must already be allocated.
func decodeRows(t sparse.Rows, spec tidemill.TableSpec, info Blob, data []byte, at int, pause sparse.Pause) error {
	f, err := openArrowFile(data, versionTableSchema(spec, t.Format))
	if err != nil {
		return err
	}
	ids := t.IDs[at:][:info.Rows]
	n, last, ascending := 0, uint64(0), true
	for i := range f.numBatches() {
		err := f.read(i, func(rec arrow.RecordBatch) error {
			some, weights := rec.Column(0).(*array.Uint64).Uint64Values(), vectorValues(rec.Column(1), t.Words())
			if n+len(some) > len(ids) || len(weights) != len(some)*t.Words() {
				return fmt.Errorf("it has more than the %d rows that were written", info.Rows)
			}
			copy(t.Values[(at+n)*t.Words():], weights)
			for i, id := range some {
				ascending = ascending && (id > last || n+i == 0)
				last = id
			}
			n += copy(ids[n:], some)
			return nil
		})
		if err != nil {
			return err
		}
		pause.Rest()
	}
	if n != len(ids) {
		return fmt.Errorf("it has %d rows, but %d were written", n, info.Rows)
	}
	if !ascending {
		return fmt.Errorf("%w: ids are not ascending", errShape)
	}
	return nil
}

// decodeTensors fills in the values of tensors. Blocks come in order, none missing.
func decodeTensors(tensors []FrozenTensor, data []byte) error {
	f, err := openArrowFile(data, versionTensorSchema())
	if err != nil {
		return err
	}
	for i := range f.numBatches() {
		err := f.read(i, func(rec arrow.RecordBatch) error {
			names := rec.Column(0).(*array.String)
			block, first := rec.Column(1).(*array.Int32).Int32Values(), rec.Column(2).(*array.Int64).Int64Values()
			for r := range int(rec.NumRows()) {
				k := slices.IndexFunc(tensors, func(t FrozenTensor) bool { return t.Name == names.Value(r) })
				if k < 0 {
					return fmt.Errorf("it holds tensor %q, which the version lacks", TruncateText(names.Value(r)))
				}
				t, values := &tensors[k], listValuesAt(rec.Column(3), r)
				at := len(t.Values)
				if first[r] != int64(at) || int64(block[r])*tidemill.BlockSize != int64(at) || len(values) == 0 ||
					len(values) != min(tidemill.BlockSize, t.Len()-at) {
					return fmt.Errorf("block %d of tensor %q has %d values starting at index %d, which does not fit the tensor", block[r], t.Name, len(values), first[r])
				}
				t.Values = append(t.Values, values...)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *Probes) decode(info Blob, data []byte) error {
	f, err := openArrowFile(data, probePredictionsSchema())
	if err != nil {
		return err
	}
	for i := range f.numBatches() {
		err := f.read(i, func(rec arrow.RecordBatch) error {
			p.Expected = append(p.Expected, rec.Column(0).(*array.Float32).Float32Values()...)
			return nil
		})
		if err != nil {
			return err
		}
	}
	if int64(len(p.Expected)) != info.Rows {
		return fmt.Errorf("it has %d predictions, but %d were written", len(p.Expected), info.Rows)
	}
	return nil
}
