//go:build tensorflow

package scorer

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
)

// A valid graph passes its trial. A graph that does not match the job is refused with the reason.
func TestTensorFlowGraph(t *testing.T) {
	graph, err := os.ReadFile("../graphfile/testdata/ratings.graph")
	if err != nil {
		t.Fatal(err)
	}
	schema, err := model.EncodeSchema(arrow.NewSchema([]arrow.Field{
		{Name: "user", Type: arrow.PrimitiveTypes.Int64}, {Name: "item", Type: arrow.BinaryTypes.String},
		{Name: "age", Type: arrow.PrimitiveTypes.Float64}, {Name: "hour", Type: arrow.PrimitiveTypes.Float64},
		{Name: "click", Type: arrow.PrimitiveTypes.Int64},
	}, nil))
	if err != nil {
		t.Fatal(err)
	}
	spec := &tidemill.Spec{
		Model: "m", Engine: "tensorflow", Architecture: tidemill.Architecture{Kind: tidemill.Graph, File: "ratings.graph"},
		Label:    tidemill.LabelSpec{Column: "click", Type: tidemill.Binary, Positive: []string{"1"}},
		Features: []tidemill.FeatureSpec{{Column: "user", Hash: &tidemill.HashSpec{}}, {Column: "item"}, {Column: "age"}, {Column: "hour"}},
		Optimizer: tidemill.OptimizerSpec{
			Sparse: tidemill.OptimizerChoice{Kind: tidemill.Adagrad}, Dense: tidemill.OptimizerChoice{Kind: tidemill.Adam},
		},
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := TryGraph(t.Context(), program, []string{"child", "try"}, spec, schema, graph); err != nil {
		t.Error(err)
	}
	if err := TryGraph(t.Context(), program, []string{"child", "try"}, spec, schema, exploding(t, graph)); err != nil {
		t.Errorf("a loss that is not finite on made-up rows: %v", err)
	}
	spec.Features = spec.Features[1:]
	if err := TryGraph(t.Context(), program, []string{"child", "try"}, spec, schema, graph); err == nil || !strings.Contains(err.Error(), `"user"`) {
		t.Errorf("error %v", err)
	}
}

// exploding returns a graph file whose initial parameters are so large that no loss is finite.
func exploding(t *testing.T, graph []byte) []byte {
	z, err := zip.NewReader(bytes.NewReader(graph), int64(len(graph)))
	if err != nil {
		t.Fatal(err)
	}
	entries := map[string][]byte{}
	for _, f := range z.File {
		in, err := f.Open()
		if err == nil {
			entries[f.Name], err = io.ReadAll(in)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	sum := func() []byte { return fmt.Appendf(nil, "%x", sha256.Sum256(entries["parameters.bin"])) }
	was := sum()
	for i := 0; i < len(entries["parameters.bin"]); i += 4 {
		binary.LittleEndian.PutUint32(entries["parameters.bin"][i:], math.Float32bits(float32(3e38*float64(1-i/4%2*2))))
	}
	entries["manifest.json"] = bytes.Replace(entries["manifest.json"], was, sum(), 1)
	var out bytes.Buffer
	to := zip.NewWriter(&out)
	for _, f := range z.File {
		w, err := to.CreateHeader(&zip.FileHeader{Name: f.Name, Method: zip.Store})
		if err == nil {
			_, err = w.Write(entries[f.Name])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := to.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}
