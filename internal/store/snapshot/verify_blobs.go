package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"strings"

	"github.com/zeebo/xxh3"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
)

// CheckBlob reads a blob and verifies its size and both checksums against its manifest entry. A damaged or missing blob
// causes an error that names it and wraps tidemill.ErrCorrupt. For a missing blob the error also wraps
// tidemill.ErrNotFound.
func CheckBlob(ctx context.Context, b *blob.Bucket, info Blob) error {
	data, err := readVerifiedBlob(ctx, b, info)
	if err != nil || info.XXH3 == "" {
		return err
	}
	return checkSHA(info, data)
}

// VerifySelfChecksummedFile verifies a file that carries its own checksum: a record, which contains it, or a graph file, which has it
// in its name. A mismatch causes an error that names the file and wraps tidemill.ErrCorrupt. Other files can be
// verified only against a manifest; for them VerifySelfChecksummedFile reads nothing and known is false.
func VerifySelfChecksummedFile(ctx context.Context, b *blob.Bucket, name string) (known bool, err error) {
	if graph, ok := strings.CutSuffix(name, graphSuffix); ok && strings.HasPrefix(name, graphPrefix) {
		_, err := readGraphFile(ctx, b, graph)
		return true, err
	}
	if !strings.HasSuffix(name, ".json") && !strings.HasSuffix(name, takenSuffix) {
		return false, nil
	}
	data, err := readBlobWithLimit(ctx, b, name, maxRecord)
	if err != nil {
		return true, err
	}
	if err := DecodeChecksummed(data, &struct{}{}); err != nil {
		return true, CorruptError(name, "%v", err)
	}
	return true, nil
}

// CheckBlobs verifies blobs one at a time, using the faster of their checksums. It returns the same errors as
// CheckBlob.
func CheckBlobs(ctx context.Context, b *blob.Bucket, blobs []Blob) error {
	for _, info := range blobs {
		h, want := fastestChecksum(info)
		r, err := download.Open(ctx, b, info.Name)
		if err = WrapStoreError("read", info.Name, err); errors.Is(err, tidemill.ErrNotFound) {
			return fmt.Errorf("%w: %w: blob %s is missing", err, tidemill.ErrCorrupt, info.Name)
		} else if err != nil {
			return err
		}
		n, err := io.CopyBuffer(h, io.LimitReader(r, info.Bytes+1), make([]byte, min(info.Bytes+1, pieceBytes)))
		_ = r.Close() // closing a reader cannot lose data
		if err != nil {
			return WrapStoreError("read", info.Name, err)
		}
		if n != info.Bytes || hex.EncodeToString(h.Sum(nil)) != want {
			return CorruptError(info.Name, "its size or its checksum differs from the manifest")
		}
	}
	return nil
}

// fastestChecksum returns the fastest hash for which the blob has a checksum, and that checksum.
func fastestChecksum(info Blob) (h hash.Hash, want string) {
	if info.XXH3 == "" {
		return sha256.New(), info.SHA256
	}
	return xxh3.New128(), info.XXH3
}

// VerifyVersionFiles verifies every file of a version without loading it. It returns the same errors as ReadVersion.
func VerifyVersionFiles(ctx context.Context, b *blob.Bucket, model string, version int64) error {
	m, err := ReadVersionManifest(ctx, b, model, version)
	if err != nil {
		return err
	}
	if m.TableBytes() < LargeTables { // a small version is cheap to decode, and decoding detects more errors
		_, err = ReadVersionInBackground(ctx, b, m, nil)
		return err
	}
	if err = CheckBlobs(ctx, b, m.Files()); err == nil {
		err = (&VersionFiles{Spec: m.Spec}).readGraph(ctx, b)
	}
	return explainIfRetired(ctx, b, m, err)
}
