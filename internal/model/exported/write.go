package exported

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/atomicfile"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// FindManifest returns the manifest of a version. version is a number, a version label, or "" for the champion.
func FindManifest(ctx context.Context, b *blob.Bucket, model, version string) (*snapshot.VersionManifest, error) {
	number, err := strconv.ParseInt(version, 10, 64)
	if err != nil {
		if number, err = resolveVersionNumber(ctx, b, model, version); err != nil {
			return nil, err
		}
	}
	return snapshot.ReadVersionManifest(ctx, b, model, number)
}

func resolveVersionNumber(ctx context.Context, b *blob.Bucket, model, label string) (int64, error) {
	remedy := fmt.Sprintf("write %s@N with a number that `tidemill versions %[1]s` lists", model)
	if label != "" {
		chain, err := registry.VersionLabelChain(b, model)
		if err != nil {
			return 0, err
		}
		labels, err := registry.ReadVersionLabels(ctx, chain)
		if err == nil && labels.Labels[label] == 0 {
			err = fmt.Errorf("model %q has no version label %q (%s): %w", model, label, remedy, tidemill.ErrNotFound)
		}
		return labels.Labels[label], err
	}
	switch rec, err := registry.Serving(ctx, b, model); {
	case err != nil:
		return 0, err
	case rec == nil:
		return 0, fmt.Errorf("no version of model %q serves (check the name, or %s): %w", model, remedy, tidemill.ErrNotFound)
	case len(rec.Constant) > 0:
		return 0, tidemill.Invalid("the baseline serves for model %q in place of version %d", remedy, model, rec.Version)
	default:
		return rec.Version, nil
	}
}

// DropProbeRows removes the probe rows and their expected predictions from a manifest, so that Write makes no synthetic ones.
func DropProbeRows(m *snapshot.VersionManifest) { m.Blobs = slices.DeleteFunc(m.Blobs, isProbeBlob) }

// Write exports a version of store b, without any row of its topic, and changes m to the manifest that it has written. It verifies each
// blob. If the version has probe rows, Write loads it to predict synthetic ones; otherwise it holds one blob in memory at a time.
func Write(ctx context.Context, w io.Writer, b *blob.Bucket, m *snapshot.VersionManifest) error {
	replaced, err := snapshot.OpenBucket(ctx, "mem://")
	if err != nil {
		return err
	}
	defer replaced.Close()
	if err := replaceRows(ctx, replaced, b, m); err != nil {
		return cmp.Or(snapshot.CheckNotRetired(ctx, b, m.Version.Model, m.Version.Number), err)
	}
	m.Spec.Stream.Kafka, m.Spec.Stream.History = nil, nil // these settings refer to data outside the exported file
	m.Spec.Choice = withoutNotes(m.Spec.Choice)
	dir, err := snapshot.VersionPrefix(m.Version.Model, m.Version.Number)
	if err != nil {
		return err
	}
	record, err := snapshot.EncodeChecksummed(m)
	if err != nil {
		return err
	}
	sum := sha256.New()
	out := io.MultiWriter(w, sum)
	if _, err := out.Write(binary.LittleEndian.AppendUint32([]byte(magic), format)); err != nil {
		return err
	}
	if err := writeEntry(out, dir+"manifest.json", record); err != nil {
		return err
	}
	for _, info := range m.Files() {
		from := b
		if holdsRows(info) {
			from = replaced
		}
		data, err := snapshot.ReadBlob(ctx, from, info)
		if err != nil {
			return cmp.Or(snapshot.CheckNotRetired(ctx, b, m.Version.Model, m.Version.Number), err)
		}
		if err := writeEntry(out, info.Name, data); err != nil {
			return err
		}
	}
	for _, graph := range slices.Compact(slices.Sorted(slices.Values(m.Spec.Stored()))) {
		data, err := snapshot.ReadGraphFile(ctx, b, graph)
		if err != nil {
			return err
		}
		if err := writeEntry(out, "graphs/"+graph+".graph", data); err != nil {
			return err
		}
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

func writeEntry(w io.Writer, name string, data []byte) error {
	head := append(binary.LittleEndian.AppendUint64(nil, uint64(len(name))), name...)
	if _, err := w.Write(binary.LittleEndian.AppendUint64(head, uint64(len(data)))); err != nil {
		return err
	}
	_, err := w.Write(data)
	return err
}

// WriteFile calls Write for the file at path, and returns the file's size. An existing file is replaced only once the
// new one is complete.
func WriteFile(ctx context.Context, path string, b *blob.Bucket, m *snapshot.VersionManifest) (size int64, err error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return 0, tidemill.Invalid("%s is not a regular file", "name the file to write, such as model"+Extension, path)
	}
	f, err := atomicfile.Create(path, 0o666)
	if err != nil {
		return 0, tidemill.Invalid("%s cannot be written: %v", "choose a folder that exists and is writable", path, errtext.WithoutPath(err))
	}
	defer f.Discard()
	if err := Write(ctx, f, b, m); err != nil {
		return 0, err
	}
	if err := f.Commit(); err != nil {
		return 0, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
