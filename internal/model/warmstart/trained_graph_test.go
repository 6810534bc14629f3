package warmstart

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/graphfile"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// trainedFile returns a graph file whose table "items" has trained rows for values. Row i is [i, 1, 2, 3].
func trainedFile(t *testing.T, values ...string) *graphfile.File {
	t.Helper()
	data, err := os.ReadFile("../graphfile/testdata/ratings.graph")
	must(t, err)
	f, err := graphfile.Decode(data, "ratings.graph")
	must(t, err)
	var rows, weights []byte
	for i, v := range values {
		rows = append(binary.LittleEndian.AppendUint32(rows, uint32(len(v))), v...)
		weights, _ = binary.Append(weights, binary.LittleEndian, []float32{float32(i), 1, 2, 3})
	}
	rows = append(rows, weights...)
	m, sum := f.Manifest, sha256.Sum256(rows)
	m.Format, m.Trained, m.Tables[1].Rows = 2, true, len(values)
	m.Parts = append(m.Parts, graphfile.Part{Name: "rows.bin", Bytes: int64(len(rows)), SHA256: hex.EncodeToString(sum[:])})
	manifest, err := json.Marshal(m)
	must(t, err)
	parameters, err := binary.Append(nil, binary.LittleEndian, slices.Concat(f.Initial...))
	must(t, err)
	var out bytes.Buffer
	z := zip.NewWriter(&out)
	for name, entry := range map[string][]byte{"manifest.json": manifest, "graph.pb": f.GraphDef, "parameters.bin": parameters, "rows.bin": rows} {
		w, err := z.CreateHeader(&zip.FileHeader{Name: name})
		must(t, err)
		_, err = w.Write(entry)
		must(t, err)
	}
	must(t, z.Close())
	f, err = graphfile.Decode(out.Bytes(), "ratings.graph")
	must(t, err)
	return f
}

// graphParameters is an engine that has the parameters of a graph file and computes nothing, so it needs no TensorFlow.
type graphParameters struct {
	engine.Model
	engine.Exported
	file *graphfile.File
}

func (g graphParameters) Compile(*tidemill.Spec, engine.Shape, engine.Options) (engine.Model, error) {
	return g, nil
}
func (g graphParameters) Tables() []tidemill.TableSpec   { return g.file.Tables() }
func (g graphParameters) Tensors() []tidemill.TensorSpec { return g.file.Tensors() }
func (g graphParameters) Begin() [][]float32             { return g.file.Initial }
func (graphParameters) Profile() string                  { return "test" }

// compileGraph compiles a job for f, after change has edited its spec.
func compileGraph(t *testing.T, f *graphfile.File, change func(*tidemill.Spec)) *model.Model {
	t.Helper()
	s := &tidemill.Spec{
		Model: "m", Stream: tidemill.StreamSpec{Topic: "t"}, Label: tidemill.LabelSpec{Column: "label"}, Shards: 8,
		Features: []tidemill.FeatureSpec{
			{Name: "item", Column: "item", Hash: &tidemill.HashSpec{}},
			{Name: "user", Column: "user", Hash: &tidemill.HashSpec{}},
			{Name: "age", Column: "age"},
			{Name: "hour", Column: "price"},
		},
		Architecture: tidemill.Architecture{Kind: tidemill.Graph, File: "ratings.graph"},
	}
	change(s)
	spec.ApplyDefaults(s)
	m, err := model.CompileWithOptions(s, schema, engine.Options{Isolator: graphParameters{file: f}})
	must(t, err)
	return m
}

func TestFirstSnapshotHoldsTheTrainedWeights(t *testing.T) {
	var values []string
	for i := range 500 {
		values = append(values, fmt.Sprint(1000+i))
	}
	f := trainedFile(t, values...)
	m := compileGraph(t, f, func(s *tidemill.Spec) {
		s.Optimizer.Sparse = tidemill.OptimizerChoice{Kind: tidemill.Adagrad, Initial: 0.25}
		s.Optimizer.Average = &tidemill.AverageSpec{Decay: 0.9}
	})
	start, err := NewGraphStart(f, m)
	must(t, err)
	b := memblob.OpenBucket(nil)
	defer b.Close()
	first, err := start.Write(ctx, b, m, snapshot.PartBlobNaming{Job: "m", Number: 3, Member: "test"})
	must(t, err)
	first.Job = "m"
	must(t, snapshot.VerifyDigest(ctx, b, first))
	if first.GraphSnapshot() != 3 || first.Examples != 0 {
		t.Errorf("the manifest has %d examples and the ancestor %+v", first.Examples, first.Ancestor)
	}
	got := newState()
	must(t, snapshot.ReadParts(ctx, b, first.Parts, first.Layout, nil, reader{got, first.Layout}))
	keyOf, err := m.Plan.KeysOfValues(0)
	must(t, err)
	l := first.Layout.Tables[1]
	for i, v := range values {
		key, _ := keyOf(v)
		row, want := got.rows["items"][key], []float32{float32(i), 1, 2, 3}
		if row == nil || got.shard["items"][key] != tidemill.ShardOf(key, 8) {
			t.Fatalf("value %s has no row in its shard", v)
		}
		if !slices.Equal(l.Weight(row), want) || !slices.Equal(l.AverageOf(row), want) || l.StateOf(row)[0] != 0.25 {
			t.Fatalf("value %s has the row %v", v, row)
		}
	}
	for i, p := range f.Manifest.Parameters {
		if block := got.blocks[p.Name][0]; !slices.Equal(block.Weight, f.Initial[i]) || !slices.Equal(block.Average, f.Initial[i]) {
			t.Errorf("parameter %s is %v, want %v", p.Name, block.Weight, f.Initial[i])
		}
	}
}

func TestNoTrainedRowIsLostSilently(t *testing.T) {
	type job = tidemill.Spec
	numbers, unchanged := []string{"1", "2", "3"}, func(*job) {}
	item := func(f tidemill.FeatureSpec) func(*job) {
		f.Name, f.Column = "item", "item"
		return func(s *job) { s.Features[0] = f }
	}
	table := func(c tidemill.TableChoice) func(*job) {
		return func(s *job) { s.Tables = map[string]tidemill.TableChoice{"items": c} }
	}
	expire := table(tidemill.TableChoice{Expire: tidemill.Expiry{Every: 1000}})
	for _, c := range []struct {
		values  []string
		change  func(*job)
		refused bool
		says    string
	}{
		{numbers, unchanged, false, `no trained rows for table "users"`},
		{[]string{"[UNK]", "1"}, unchanged, false, `1 of the 2 values of table "items", such as "[UNK]", cannot occur`},
		{[]string{"a", "b"}, unchanged, true, "cannot occur"},
		{[]string{"1", "1.0"}, unchanged, true, "the same id"},
		{numbers, item(tidemill.FeatureSpec{Hash: &tidemill.HashSpec{Buckets: 2}}), true, "without buckets"},
		{numbers, item(tidemill.FeatureSpec{Vocabulary: &tidemill.Vocabulary{Values: []string{"1"}}}), true, `"2" and "3"`},
		{numbers, item(tidemill.FeatureSpec{Vocabulary: &tidemill.Vocabulary{LearnRows: 100}}), true, "learns its vocabulary"},
		{numbers, func(s *job) {
			s.Features[0].Name = "part"
			s.Features = append(s.Features, tidemill.FeatureSpec{Name: "item", Cross: []string{"user", "part"}})
		}, true, "is a cross"},
		{numbers, func(s *job) { s.Features[2].Standardize = &tidemill.Standardize{} }, true, "remove standardize"},
		{numbers, func(s *job) { s.Train.MaxRows = 2 }, false, "Raise train.max_rows"},
		{numbers, table(tidemill.TableChoice{Values: tidemill.ValuesInt8}), false, "rounds the trained rows"},
		{numbers, expire, false, "also deletes the trained rows"},
		{numbers, func(s *job) {
			expire(s)
			s.Optimizer.Tables = map[string]tidemill.OptimizerChoice{"items": {Kind: tidemill.Frozen}}
		}, true, "is frozen"},
	} {
		f := trainedFile(t, c.values...)
		start, err := NewGraphStart(f, compileGraph(t, f, c.change))
		said := fmt.Sprint(err)
		if err == nil {
			said = strings.Join(start.Notes, "\n")
		}
		if errors.Is(err, tidemill.ErrInvalid) != c.refused || !strings.Contains(said, c.says) {
			t.Errorf("got %q, want %q (refused: %t)", said, c.says, c.refused)
		}
	}
}
