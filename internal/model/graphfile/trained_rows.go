package graphfile

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"math"
	"slices"
	"unicode/utf8"
)

// This file handles rows.bin, the entry of a graph file that holds the trained rows of its embedding tables.

// TableRows holds the trained rows of one embedding table. Row i is the embedding of Values[i], and all rows have the same
// length.
type TableRows struct {
	Values         []string // the column value to which each row belongs
	encodedWeights []byte   // the rows, as little-endian float32
}

// CopyRow copies row i to dst, whose length must be the table's dim.
func (t *TableRows) CopyRow(dst []float32, i int) {
	row := t.encodedWeights[4*i*len(dst):]
	for k := range dst {
		dst[k] = math.Float32frombits(binary.LittleEndian.Uint32(row[4*k:]))
	}
}

// EqualRows reports whether rows i and k have the same bits.
func (t *TableRows) EqualRows(i, k int) bool {
	size := len(t.encodedWeights) / len(t.Values)
	return bytes.Equal(t.encodedWeights[i*size:][:size], t.encodedWeights[k*size:][:size])
}

// HasRows reports whether the file holds trained rows of any table.
func (m *Manifest) HasRows() bool {
	return slices.ContainsFunc(m.Tables, func(t Table) bool { return t.Rows != 0 })
}

const exportAgain = "export the model again"

// readTrainedRows reads the rows of each table. The result refers to data.
func (r *fileValidator) readTrainedRows(m *Manifest, data []byte) ([]TableRows, error) {
	if m.HasRows() != (data != nil) {
		return nil, r.inputError(exportAgain, "part %s must be present if a table has rows, and only then", entryRows)
	}
	tables := make([]TableRows, len(m.Tables))
	for i := range m.Tables {
		var err error
		if tables[i], data, err = r.readTableRows(&m.Tables[i], data); err != nil {
			return nil, err
		}
	}
	if len(data) > 0 {
		return nil, r.inputError(exportAgain, "part %s has %d bytes more than the tables' rows take", entryRows, len(data))
	}
	return tables, nil
}

// readTableRows reads the rows of one table from the beginning of data, and returns the remaining bytes.
func (r *fileValidator) readTableRows(t *Table, data []byte) (rows TableRows, rest []byte, err error) {
	tooShort := r.inputError(exportAgain, "part %s does not hold the %d rows of table %q", entryRows, t.Rows, t.Name)
	if t.Rows < 0 || t.Rows > len(data)/(4+4*t.Dim) {
		return rows, nil, tooShort
	}
	rows.Values = make([]string, t.Rows)
	for i := range rows.Values {
		if len(data) < 4 || uint64(binary.LittleEndian.Uint32(data)) > uint64(len(data)-4) {
			return rows, nil, tooShort
		}
		text := data[4:][:binary.LittleEndian.Uint32(data)]
		if !utf8.Valid(text) {
			return rows, nil, r.inputError("give the values as text or as whole numbers", "value %d of table %q is not UTF-8", i, t.Name)
		}
		rows.Values[i], data = string(text), data[4+len(text):]
	}
	size := 4 * t.Rows * t.Dim
	if len(data) < size {
		return rows, nil, tooShort
	}
	for at := 0; at < size; at += 4 {
		x := float64(math.Float32frombits(binary.LittleEndian.Uint32(data[at:])))
		if math.IsNaN(x) || math.IsInf(x, 0) {
			return rows, nil, r.inputError("load finite weights, and export the model again",
				"the row of value %.100q in table %q holds %v", rows.Values[at/4/t.Dim], t.Name, x)
		}
	}
	rows.encodedWeights = data[:size]
	return rows, data[size:], nil
}

// EncodeWithoutRows returns a graph file that equals f, except that it has no trained rows. Its bytes depend only on the
// manifest, the graph and the parameters.
func (f *File) EncodeWithoutRows() ([]byte, error) {
	m := f.Manifest
	m.Parts = slices.DeleteFunc(slices.Clone(m.Parts), func(p Part) bool { return p.Name == entryRows })
	m.Tables = slices.Clone(m.Tables)
	for i := range m.Tables {
		m.Tables[i].Rows = 0
	}
	manifest, err := json.Marshal(&m)
	if err != nil {
		return nil, err
	}
	entries := map[string][]byte{entryManifest: manifest, entryGraph: f.GraphDef}
	if f.tokenizer != nil {
		entries[entryTokenizer] = f.tokenizer
	}
	for _, values := range f.Initial {
		if entries[entryParameters], err = binary.Append(entries[entryParameters], binary.LittleEndian, values); err != nil {
			return nil, err
		}
	}
	var out bytes.Buffer
	z := zip.NewWriter(&out)
	for _, name := range []string{entryManifest, entryGraph, entryParameters, entryTokenizer} {
		if data, ok := entries[name]; ok {
			if err := storeEntry(z, name, data); err != nil {
				return nil, err
			}
		}
	}
	err = z.Close()
	return out.Bytes(), err
}

// storeEntry adds an uncompressed entry without a time to an archive.
func storeEntry(z *zip.Writer, name string, data []byte) error {
	size := uint64(len(data))
	w, err := z.CreateRaw(&zip.FileHeader{Name: name, Method: zip.Store, CRC32: crc32.ChecksumIEEE(data), CompressedSize64: size, UncompressedSize64: size})
	if err == nil {
		_, err = w.Write(data)
	}
	return err
}
