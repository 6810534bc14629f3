package exported

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

const sample = "../../../serving/modelfile/testdata/fraud.tidemill"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func sealed(body []byte) []byte {
	sum := sha256.Sum256(body)
	return slices.Concat(body, sum[:])
}

func TestDamageIsRefused(t *testing.T) {
	data := must(os.ReadFile(sample))
	for at := range data {
		want, flipped := tidemill.ErrCorrupt, bytes.Clone(data)
		flipped[at] ^= 1
		if at < len(magic) {
			want = tidemill.ErrInvalid
		}
		for _, bad := range [][]byte{flipped, data[:at]} {
			if _, err := Decode(t.Context(), bad); !errors.Is(err, want) {
				t.Fatalf("damage at byte %d: error %v, want %v", at, err, want)
			}
		}
	}
	data[len(magic)]++
	if _, err := Decode(t.Context(), sealed(data[:len(data)-sha256.Size])); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("a newer format: %v", err)
	}
}

// The sample has real probe rows, as earlier releases wrote them.
func TestProbeRowsBecomeSynthetic(t *testing.T) {
	ctx := t.Context()
	f := must(Open(ctx, sample))
	defer f.Close()
	before := must(predict.ReadAndLoad(ctx, nil, f.Store, "fraud", f.Version.Number))
	defer before.Close()
	var file bytes.Buffer
	if err := Write(ctx, &file, f.Store, f.VersionManifest); err != nil {
		t.Fatal(err)
	}
	back := must(Decode(ctx, file.Bytes()))
	defer back.Close()
	after := must(predict.ReadAndLoad(ctx, nil, back.Store, "fraud", f.Version.Number))
	defer after.Close()
	if rows, diff, err := after.CheckProbeRows(); rows != 16 || diff != 0 || err != nil {
		t.Errorf("%d probe rows differ by %v: %v", rows, diff, err)
	}
	stored, synthetic := must(before.Probe()), must(after.Probe())
	for i := range stored.NumRows() {
		for k := range synthetic.NumRows() {
			if array.RecordEqual(stored.NewSlice(i, i+1), synthetic.NewSlice(k, k+1)) {
				t.Errorf("probe row %d is row %d of the topic", k, i)
			}
		}
	}
	if got, want := must(after.PredictProbes(stored)), must(before.PredictProbes(stored)); !slices.Equal(got, want) {
		t.Errorf("the file predicts %v, and the version %v", got, want)
	}
}

func TestThinVersionWithoutProbes(t *testing.T) {
	ctx := t.Context()
	f := must(Open(ctx, sample))
	defer f.Close()
	flat := must(snapshot.ReadFlatVersion(ctx, f.Store, f.VersionManifest))
	loaded := must(predict.Load(flat))
	defer loaded.Close()
	thin := *flat
	thin.Thin, thin.Tables, thin.Version.Number, thin.Spec.Stream.Kafka = true, nil, 99, &tidemill.KafkaSpec{}
	for i, rows := range loaded.Tables() {
		thin.Tables = append(thin.Tables, snapshot.Frozen{TableSpec: flat.Tables[i].TableSpec, Stack: rows})
	}
	if err := snapshot.WriteVersion(ctx, f.Store, &thin); err != nil {
		t.Fatal(err)
	}
	m := must(FindManifest(ctx, f.Store, "fraud", "99"))
	DropProbeRows(m)
	var file bytes.Buffer
	if err := Write(ctx, &file, f.Store, m); err != nil {
		t.Fatal(err)
	}
	back := must(Decode(ctx, file.Bytes()))
	defer back.Close()
	if got := must(snapshot.ReadVersion(ctx, back.Store, "fraud", 99)); len(back.Layers) == 0 || !reflect.DeepEqual(got.Tables, flat.Tables) {
		t.Errorf("%d layers hold %v, want %v", len(back.Layers), got.Tables, flat.Tables)
	}
	if bytes.Contains(file.Bytes(), flat.Probes.Rows) || back.Spec.Stream.Kafka != nil {
		t.Error("the file contains probe rows or the settings for Kafka")
	}
}

// FuzzDecode repairs the checksums of the file and of the manifest, so that changes reach the code behind them.
func FuzzDecode(f *testing.F) {
	data := must(os.ReadFile(sample))
	name, rest, _ := cutLengthPrefixed(data[headerBytes : len(data)-sha256.Size])
	manifest, rest, _ := cutLengthPrefixed(rest)
	f.Add(manifest, rest)
	f.Add(manifest, rest[:len(rest)/2])
	f.Fuzz(func(t *testing.T, manifest, rest []byte) {
		if record, err := snapshot.EncodeChecksummed(json.RawMessage(manifest)); err == nil {
			manifest = record
		}
		head := bytes.NewBuffer(bytes.Clone(data[:headerBytes]))
		if err := writeEntry(head, string(name), manifest); err != nil {
			t.Fatal(err)
		}
		file, err := Decode(t.Context(), sealed(append(head.Bytes(), rest...)))
		if err == nil {
			defer file.Close()
			_, err = snapshot.ReadFlatVersion(t.Context(), file.Store, file.VersionManifest)
		}
		if err != nil && !errors.Is(err, tidemill.ErrCorrupt) && !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("an error of the wrong kind: %v", err)
		}
	})
}

// A large damaged file is refused without being read into memory.
func TestLargeDamagedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "m.tidemill")
	if err := errors.Join(os.WriteFile(path, []byte("\x89TMMODEL"), 0o644), os.Truncate(path, 100<<20)); err != nil {
		t.Fatal(err)
	}
	var err error
	if took := testrun.AllocatedBytes(func() { _, err = Open(t.Context(), path) }); !errors.Is(err, tidemill.ErrCorrupt) || took > 10<<20 {
		t.Errorf("%v after %d bytes", err, took)
	}
}
