// Package exported writes and reads exported models: one version with all the files that it needs, in one checksummed file.
//
// The file holds blobs under their names in an object store. Decode puts them into a store in memory, so the code that reads a
// cluster's versions reads exported ones too. The format is in docs/format/export.md.
package exported

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// Extension is the usual ending of an exported model's file name.
const Extension = ".tidemill"

const (
	magic       = "\x89TMMODEL"
	format      = 1
	headerBytes = len(magic) + 4
)

// File is an exported model whose checksum was verified.
type File struct {
	*snapshot.VersionManifest
	Schema *arrow.Schema // the schema of the topic that the version was trained on
	Store  *blob.Bucket  // in-memory object store that holds the version
}

// Close frees the store; the other fields stay valid. Call it once.
func (f *File) Close() {
	_ = f.Store.Close()
	f.Store = nil
}

// StartsWithMagic reports whether data begins like an exported model.
func StartsWithMagic(data []byte) bool { return bytes.HasPrefix(data, []byte(magic)) }

// ArgumentNamesFile reports whether a command's argument names a file rather than a model. A file in the working directory hides the model of
// the same name only if it has the Extension or begins like an exported model.
func ArgumentNamesFile(name string) bool {
	info, err := os.Stat(name)
	switch {
	case err != nil || !info.Mode().IsRegular():
		return strings.ContainsRune(name, os.PathSeparator) && filepath.Ext(name) != ""
	case strings.HasSuffix(name, Extension) || strings.ContainsRune(name, os.PathSeparator):
		return true
	}
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, len(magic))
	_, err = io.ReadFull(f, head)
	return err == nil && StartsWithMagic(head)
}

// Open reads the file at path and decodes it with Decode. Its errors name the file.
func Open(ctx context.Context, path string) (*File, error) {
	data, err := readFullyIfExported(path)
	if errors.Is(err, tidemill.ErrCorrupt) {
		return nil, fmt.Errorf("%s: %w", path, err)
	} else if err != nil {
		return nil, &tidemill.InputError{Place: tidemill.Place{File: path}, What: errtext.WithoutPath(err).Error(), Remedy: "name a file that `tidemill export` wrote"}
	}
	f, err := Decode(ctx, data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// readFullyIfExported returns the contents of a file, or only its first bytes if it is not an exported model.
func readFullyIfExported(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var b bytes.Buffer
	if _, err := b.ReadFrom(io.LimitReader(f, int64(len(magic)))); err != nil || !StartsWithMagic(b.Bytes()) {
		return b.Bytes(), err
	}
	if info, err := f.Stat(); err == nil {
		if err := verifyLargeFileChecksum(f, info.Size()); err != nil {
			return nil, err
		}
		b.Grow(int(info.Size()) + bytes.MinRead)
	}
	_, err = b.ReadFrom(f)
	return b.Bytes(), err
}

// verifyLargeFileChecksum checks the checksum of a large file without holding the file in memory.
func verifyLargeFileChecksum(f io.ReaderAt, size int64) error {
	const large = 64 << 20
	if size < large {
		return nil
	}
	sum, want := sha256.New(), make([]byte, sha256.Size)
	if _, err := f.ReadAt(want, size-sha256.Size); err != nil {
		return err
	}
	if _, err := io.CopyBuffer(sum, io.NewSectionReader(f, 0, size-sha256.Size), make([]byte, 1<<20)); err != nil {
		return err
	}
	if !bytes.Equal(sum.Sum(nil), want) {
		return errChecksum
	}
	return nil
}

var errChecksum = damagedFileError("its checksum does not match")

// Decode verifies and unpacks an exported model. A damaged one is tidemill.ErrCorrupt; another kind of file or a newer format is
// tidemill.ErrInvalid. Decode does not keep data. The caller closes the File.
func Decode(ctx context.Context, data []byte) (*File, error) {
	if !StartsWithMagic(data) {
		return nil, tidemill.Invalid("this is not an exported model", "write one with `tidemill export MODEL FILE`")
	}
	end := len(data) - sha256.Size
	if end < headerBytes || sha256.Sum256(data[:end]) != [sha256.Size]byte(data[end:]) {
		return nil, errChecksum
	}
	if n := binary.LittleEndian.Uint32(data[len(magic):]); n != format {
		return nil, tidemill.Invalid("the exported model has format %d, and this program reads format %d", "use the program that wrote it, or a newer one", n, format)
	}
	store, err := snapshot.OpenBucket(ctx, "mem://")
	if err != nil {
		return nil, err
	}
	f := &File{Store: store}
	if err := f.unpackIntoStore(ctx, data[headerBytes:end]); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func damagedFileError(why string) error {
	return fmt.Errorf("the exported model is damaged or incomplete: %s (copy or export it again): %w", why, tidemill.ErrCorrupt)
}

// unpackIntoStore stores the entries, and reads the manifest and the schema.
func (f *File) unpackIntoStore(ctx context.Context, rest []byte) (err error) {
	var first struct {
		Version tidemill.Version `json:"version"`
	}
	entries, most := map[string][]byte{}, 1
	for len(rest) > 0 {
		name, after, okName := cutLengthPrefixed(rest)
		data, after, okData := cutLengthPrefixed(after)
		if !okName || !okData {
			return damagedFileError("an entry ends beyond the file")
		}
		if len(entries) == 0 {
			if snapshot.DecodeChecksummed(data, &first) != nil {
				return damagedFileError("its first entry is not a manifest")
			}
			most += len(data) / 32 // the manifest lists every other entry with a checksum
		}
		if len(entries) >= most {
			return damagedFileError("it has more entries than its manifest lists")
		}
		if err := snapshot.Create(ctx, f.Store, string(name), data); err != nil {
			return errors.Join(ctx.Err(), damagedFileError(fmt.Sprintf("the name %.80q is invalid or repeated", name)))
		}
		entries[string(name)], rest = data, after
	}
	f.VersionManifest, err = snapshot.ReadVersionManifest(ctx, f.Store, first.Version.Model, first.Version.Number)
	if errors.Is(err, tidemill.ErrNotFound) || len(entries) == 0 {
		return damagedFileError("it has no manifest")
	} else if err != nil {
		return err
	}
	var schema []byte
	for _, b := range f.Files() { // check the manifest's sizes, because readers allocate memory based on them
		data, ok := entries[b.Name]
		if !ok || int64(len(data)) != b.Bytes {
			return damagedFileError(fmt.Sprintf("entry %.200q is missing or has the wrong size", b.Name))
		}
		delete(entries, b.Name)
		if b.Kind == snapshot.KindSchema {
			schema = bytes.Clone(data)
		}
	}
	f.Schema, err = model.DecodeSchema(schema)
	return err
}

// cutLengthPrefixed splits a length-prefixed field off the front of b.
func cutLengthPrefixed(b []byte) (field, rest []byte, ok bool) {
	if len(b) < 8 {
		return nil, nil, false
	}
	n, b := binary.LittleEndian.Uint64(b), b[8:]
	if n > uint64(len(b)) {
		return nil, nil, false
	}
	return b[:n], b[n:], true
}
