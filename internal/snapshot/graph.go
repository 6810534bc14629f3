package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/foreign"
)

// Graph files, and files of models that columns compute with, are stored under the SHA-256 of their bytes, in hexadecimal: jobs that train the same
// one share it, and nobody can change it. What nobody needs CollectGraphs takes, and records that
// before it removes anything; a file that comes again after that has a name of its own, so that a
// removal which is late hits nothing that somebody counts on:
//
//	graphs/SHA256.graph     graphs/SHA256.taken
//	graphs/SHA256-1.graph   and so on
//
// docs/design/snapshots.md#collecting-graph-files says why that is safe.

// maxGraph is how long a graph file can be: as graphfile.MaxBytes.
const maxGraph = 512 << 20

const (
	graphPrefix = "graphs/"
	graphSuffix = ".graph"
	takenSuffix = ".taken"
)

// graphName returns the name, without its suffix, of a graph that was taken so many times before.
func graphName(sum string, taken int) (string, error) {
	if raw, err := hex.DecodeString(sum); err != nil || len(raw) != sha256.Size || hex.EncodeToString(raw) != sum {
		return "", tidemill.Invalid("graph %q", "a graph is named by the 64 hexadecimal digits of its SHA-256", Clip(sum))
	}
	if taken > 0 {
		return fmt.Sprintf("%s%s-%d", graphPrefix, sum, taken), nil
	}
	return graphPrefix + sum, nil
}

// currentGraph returns the name, without its suffix, that a graph has now: the first that was not taken.
func currentGraph(ctx context.Context, b *blob.Bucket, sum string) (string, error) {
	for k := 0; ; k++ {
		name, err := graphName(sum, k)
		if err != nil {
			return "", err
		}
		taken, err := b.Exists(ctx, name+takenSuffix)
		if err != nil {
			return "", StoreError("look for", name+takenSuffix, err)
		}
		if !taken {
			return name, nil
		}
	}
}

// WriteGraph stores a graph file and returns its name. One that is there already is left as it is.
// Who needs the file for longer says so first, in a record that collectors ask for, and calls
// WriteGraph after that: then it stays.
func WriteGraph(ctx context.Context, b *blob.Bucket, data []byte) (sum string, err error) {
	raw := sha256.Sum256(data)
	sum = hex.EncodeToString(raw[:])
	name, err := currentGraph(ctx, b, sum)
	if err != nil {
		return "", err
	}
	if err := Create(ctx, b, name+graphSuffix, data); err != nil && !errors.Is(err, tidemill.ErrExists) {
		return "", err
	}
	return sum, nil
}

// HasGraph reports whether a graph file is there, and not about to be removed.
func HasGraph(ctx context.Context, b *blob.Bucket, sum string) (bool, error) {
	name, err := currentGraph(ctx, b, sum)
	if err != nil {
		return false, err
	}
	ok, err := b.Exists(ctx, name+graphSuffix)
	if err != nil {
		return false, StoreError("look for", name+graphSuffix, err)
	}
	return ok, nil
}

// ReadGraph returns a graph file. tidemill.ErrNotFound means that it is not there,
// tidemill.ErrCorrupt that its bytes are others than its name says.
func ReadGraph(ctx context.Context, b *blob.Bucket, sum string) ([]byte, error) {
	for k := 0; ; k++ {
		name, err := graphName(sum, k)
		if err != nil {
			return nil, err
		}
		// What was taken may still be there, and then it is as good.
		data, err := readGraphFile(ctx, b, name)
		if errors.Is(err, tidemill.ErrNotFound) {
			taken, err := b.Exists(ctx, name+takenSuffix)
			if err != nil {
				return nil, StoreError("look for", name+takenSuffix, err)
			}
			if taken {
				continue
			}
			return nil, fmt.Errorf("graph file %s: %w", sum, tidemill.ErrNotFound)
		}
		return data, err
	}
}

// readGraphFile returns the bytes of one graph file, whose name is given without its suffix, and
// compares them with that.
func readGraphFile(ctx context.Context, b *blob.Bucket, name string) ([]byte, error) {
	data, err := readAll(ctx, b, name+graphSuffix, maxGraph)
	if err != nil {
		return nil, err
	}
	if got := sha256.Sum256(data); hex.EncodeToString(got[:]) != sumOf(name) {
		return nil, Corrupt(name+graphSuffix, "its bytes have SHA-256 %x", got)
	}
	return data, nil
}

// readGraph fetches the graph file that the spec of v names, and has this process hold the models that its columns compute with. A file that
// is missing is tidemill.ErrCorrupt: the version cannot be used.
func (v *VersionFiles) readGraph(ctx context.Context, b *blob.Bucket) (err error) {
	read := func(ctx context.Context, sum string) ([]byte, error) {
		data, err := ReadGraph(ctx, b, sum)
		if errors.Is(err, tidemill.ErrNotFound) {
			err = fmt.Errorf("file %s of the version is missing: %w", sum, tidemill.ErrCorrupt)
		}
		return data, err
	}
	if sum := v.Spec.Architecture.Graph; sum != "" {
		if v.Graph, err = read(ctx, sum); err != nil {
			return err
		}
	}
	return foreign.HoldFiles(ctx, &v.Spec, read)
}
