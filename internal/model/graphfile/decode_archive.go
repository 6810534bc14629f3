package graphfile

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// Size limits of a file and of its manifest, in bytes.
const (
	MaxBytes    = 512 << 20
	maxManifest = 16 << 20
)

// Names of the entries in the archive.
const (
	entryManifest   = "manifest.json"
	entryGraph      = "graph.pb"
	entryParameters = "parameters.bin"
	entryRows       = "rows.bin"
	entryTokenizer  = "tokenizer.json"
)

// LooksLikeGraphFile reports whether data begins like a graph file: a ZIP archive whose first entry is the manifest.
func LooksLikeGraphFile(data []byte) bool {
	return bytes.HasPrefix(data, []byte("PK\x03\x04")) && bytes.Contains(data[:min(len(data), 100)], []byte(entryManifest))
}

// File is a graph file that has passed every check. Callers must not modify it or its slices.
type File struct {
	Manifest Manifest
	GraphDef []byte      // serialized TensorFlow GraphDef, as stored in the file
	Initial  [][]float32 // initial values of each of Manifest.Parameters, in row-major order
	Rows     []TableRows // trained rows of each of Manifest.Tables
	Hash     string      // SHA-256 of the whole file, in hexadecimal
	// Forward reports, for each of Manifest.Inputs, whether the prediction depends on it.
	Forward []bool
	// ForwardParameters reports, for each of Manifest.Parameters, whether the prediction depends on it.
	ForwardParameters []bool
	// FedToOwnLoss reports, for each input and then for each parameter, whether Manifest.OwnLoss or its gradients depend on it.
	FedToOwnLoss []bool

	// readByOutput reports for each output, beginning with the prediction, whether it depends on the values of each input.
	readByOutput  [][]bool
	readByOwnLoss []bool // the same for Manifest.OwnLoss
	tokenizer     []byte // the entry of that name, if there is one
}

// fileValidator validates one file. name identifies the file in errors.
type fileValidator struct{ name string }

func (r *fileValidator) inputError(remedy, what string, args ...any) error {
	return &tidemill.InputError{Place: tidemill.Place{File: r.name}, What: fmt.Sprintf(what, args...), Remedy: remedy}
}

// Decode parses and fully validates a graph file. It keeps data. name identifies the file in errors. Errors wrap
// tidemill.ErrInvalid, and name the node or tensor and the remedy.
func Decode(data []byte, name string) (*File, error) {
	r := &fileValidator{name}
	parts, err := r.archiveEntries(data)
	if err != nil {
		return nil, err
	}
	m, err := r.readManifest(parts[entryManifest])
	if err != nil {
		return nil, err
	}
	if err := r.verifyEntryChecksums(m, parts); err != nil {
		return nil, err
	}
	if err := r.checkManifestFields(m); err != nil {
		return nil, err
	}
	g, err := r.readGraphDef(parts[entryGraph])
	if err != nil {
		return nil, err
	}
	f := &File{Manifest: *m, GraphDef: parts[entryGraph], tokenizer: parts[entryTokenizer]}
	if f.tokenizer != nil || slices.ContainsFunc(m.Inputs, func(in Input) bool { return in.WordPiece }) {
		if _, err := r.readTokenizerSettings(f.tokenizer); err != nil {
			return nil, err
		}
	}
	if err := r.matchManifestToGraph(f, g); err != nil {
		return nil, err
	}
	if f.Initial, err = r.readInitialValues(m, parts[entryParameters]); err != nil {
		return nil, err
	}
	if f.Rows, err = r.readTrainedRows(m, parts[entryRows]); err != nil {
		return nil, err
	}
	sum := sha256.Sum256(data)
	f.Hash = hex.EncodeToString(sum[:])
	return f, nil
}

// archiveEntries returns the archive's entries by name.
func (r *fileValidator) archiveEntries(data []byte) (map[string][]byte, error) {
	const export = "make one with tidemill.keras.export or tidemill.torch.export"
	if len(data) > MaxBytes {
		return nil, r.inputError("use smaller dense layers, or export the rows of fewer values", "the file has %d bytes, more than %d MiB", len(data), MaxBytes>>20)
	}
	z, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		switch {
		case len(data) == 0:
			return nil, r.inputError(export, "the file is empty")
		case bytes.HasPrefix(data, []byte("\x89HDF")):
			return nil, r.inputError(export, "this is an HDF5 file of weights or an old Keras model, not a graph file")
		case bytes.HasPrefix(data, []byte("PK\x03\x04")):
			return nil, r.inputError(export, "the file is cut off or damaged")
		case data[0] == 0x0a || data[0] == 0x08:
			return nil, r.inputError(export, "this may be a SavedModel, a GraphDef or an ONNX model, not a graph file")
		}
		return nil, r.inputError(export, "this is not a graph file")
	}
	parts := map[string][]byte{}
	var total uint64
	for _, e := range z.File {
		switch e.Name {
		case entryManifest, entryGraph, entryParameters, entryRows, entryTokenizer:
		case "model.weights.h5", "config.json", "metadata.json":
			return nil, r.inputError(export, "this is a .keras file, which holds layers and weights but no graph")
		case "saved_model.pb":
			return nil, r.inputError(export, "this is a SavedModel, not a graph file")
		default:
			if strings.HasSuffix(e.Name, ".pkl") || strings.HasSuffix(e.Name, ".pt") || strings.HasSuffix(e.Name, "/archive_format") {
				return nil, r.inputError("make a graph file with tidemill.torch.export", "this is a file of PyTorch, not a graph file")
			}
			if strings.HasSuffix(e.Name, "/saved_model.pb") {
				return nil, r.inputError(export, "this is a SavedModel, not a graph file")
			}
			return nil, r.inputError(export, "entry %.100q of the archive does not belong to a graph file", e.Name)
		}
		if _, twice := parts[e.Name]; twice {
			return nil, r.inputError(export, "entry %s appears twice in the archive", e.Name)
		}
		if e.Method != zip.Store || e.Flags&1 != 0 || e.UncompressedSize64 != e.CompressedSize64 {
			return nil, r.inputError("export the model again, and do not repack the archive", "entry %s is compressed or encrypted", e.Name)
		}
		if total += e.UncompressedSize64; total > uint64(len(data)) || e.UncompressedSize64 > uint64(len(data)) {
			return nil, r.inputError(export, "the archive's entries overlap")
		}
		if e.Name == entryManifest && e.UncompressedSize64 > maxManifest {
			return nil, r.inputError(export, "manifest.json has more than %d MiB", maxManifest>>20)
		}
		if parts[e.Name], err = readVerifiedEntry(e); err != nil {
			return nil, r.inputError("export the model again, or copy the file again", "entry %s is damaged: %v", e.Name, err)
		}
	}
	for _, name := range []string{entryManifest, entryGraph} {
		if _, ok := parts[name]; !ok {
			return nil, r.inputError(export, "the archive has no %s", name)
		}
	}
	return parts, nil
}

// readVerifiedEntry returns the content of an archive entry and verifies its checksum.
func readVerifiedEntry(e *zip.File) ([]byte, error) {
	f, err := e.Open()
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, e.UncompressedSize64)
	if _, err := io.ReadFull(f, b); err != nil {
		return nil, err
	}
	if _, err := f.Read(make([]byte, 1)); err != io.EOF { // the zip reader verifies the checksum only at EOF
		if err == nil {
			err = fmt.Errorf("it is longer than its declared size")
		}
		return nil, err
	}
	return b, nil
}

// verifyEntryChecksums checks the other entries of the archive against the sizes and hashes in the manifest.
func (r *fileValidator) verifyEntryChecksums(m *Manifest, parts map[string][]byte) error {
	listed := map[string]bool{}
	for _, p := range m.Parts {
		b, ok := parts[p.Name]
		if !ok || p.Name == entryManifest || listed[p.Name] {
			return r.inputError("export the model again", "the manifest lists a part %.100q that is missing, or lists it twice", p.Name)
		}
		listed[p.Name] = true
		sum := sha256.Sum256(b)
		if got := hex.EncodeToString(sum[:]); got != p.SHA256 || int64(len(b)) != p.Bytes {
			return r.inputError("the file was changed after its export: export the model again", "part %s has SHA-256 %s and %d bytes, and the manifest says %.64s and %d", p.Name, got, len(b), p.SHA256, p.Bytes)
		}
	}
	for name := range parts {
		if name != entryManifest && !listed[name] {
			return r.inputError("export the model again", "the manifest does not list part %s", name)
		}
	}
	if (len(m.Parameters) > 0) != listed[entryParameters] {
		return r.inputError("export the model again", "the manifest has %d parameters, which does not match the presence of part %s (%t)", len(m.Parameters), entryParameters, listed[entryParameters])
	}
	return nil
}

// readInitialValues reads the initial values of the parameters.
func (r *fileValidator) readInitialValues(m *Manifest, data []byte) ([][]float32, error) {
	values := make([][]float32, len(m.Parameters))
	for i := range m.Parameters {
		p := &m.Parameters[i]
		n, _ := elementCount(p.Shape)
		if int64(len(data)) < 4*n {
			return nil, r.inputError("export the model again", "part %s ends within parameter %q of shape %v", entryParameters, p.Name, p.Shape)
		}
		v := make([]float32, n)
		for k := range v {
			x := math.Float32frombits(binary.LittleEndian.Uint32(data[4*k:]))
			if math.IsNaN(float64(x)) || math.IsInf(float64(x), 0) {
				return nil, r.inputError("rebuild the model, or load finite weights, and export it again", "parameter %q has the initial value %v at position %d", p.Name, x, k)
			}
			v[k] = x
		}
		values[i], data = v, data[4*n:]
	}
	if len(data) > 0 {
		return nil, r.inputError("export the model again", "part %s has %d bytes more than the parameters take", entryParameters, len(data))
	}
	return values, nil
}

// elementCount returns the number of values in a tensor of the given shape. It returns false if a dimension is below 1 or
// the number exceeds maxTensor.
func elementCount(shape []int) (int64, bool) {
	n := int64(1)
	for _, d := range shape {
		if d < 1 || n > maxTensor/int64(d) {
			return 0, false
		}
		n *= int64(d)
	}
	return n, true
}
