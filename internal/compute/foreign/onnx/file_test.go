package onnx

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// file builds an ONNX file for tests by appending protobuf fields.
type file []byte

func (f file) text(number protowire.Number, s string) file { return f.sub(number, file(s)) }

func (f file) sub(number protowire.Number, m file) file {
	return protowire.AppendBytes(protowire.AppendTag(f, number, protowire.BytesType), m)
}

func (f file) whole(number protowire.Number, v int64) file {
	return protowire.AppendVarint(protowire.AppendTag(f, number, protowire.VarintType), uint64(v))
}

// node1 encodes a node. attrs are already encoded.
func node1(domain, name, in, out string, attrs ...file) file {
	var n file
	for _, i := range strings.Fields(in) {
		n = n.text(1, i)
	}
	n = n.text(2, out).text(4, name).text(7, domain)
	for _, a := range attrs {
		n = n.sub(5, a)
	}
	return n
}

// port1 encodes a port for a float tensor with any number of rows and the given width.
func port1(name string, width int64) file {
	shape := file{}.sub(1, file{}.text(2, "n")).sub(1, file{}.whole(1, width))
	return file{}.text(1, name).sub(2, file{}.sub(1, file{}.whole(1, int64(float)).sub(2, shape)))
}

// graph1 encodes a file with an input x [n × 3] and an output y.
func graph1(version int64, nodes ...file) []byte {
	var g file
	for _, n := range nodes {
		g = g.sub(1, n)
	}
	g = g.sub(11, port1("x", 3)).sub(12, port1("y", 1))
	return file{}.whole(1, 8).text(2, "a test").sub(7, g).sub(8, file{}.text(1, "").whole(2, version))
}

func TestFilesThatAreRefused(t *testing.T) {
	axis := func(name string, v int64) file { return file{}.text(1, name).whole(3, v).whole(20, 2) }
	axes := func(v int64) file { return file{}.text(1, "axes").whole(8, v).whole(20, 7) }
	outside := file{}.text(1, "value").sub(5, file{}.whole(2, 1).text(8, "w").whole(14, 1))
	for _, c := range []struct {
		says string
		data []byte
	}{
		{"ops that are not built in: Loop, TopK, com.microsoft:Tokenizer", graph1(18, node1("", "TopK", "x", "a"), node1("com.microsoft", "Tokenizer", "a", "b"), node1("", "Loop", "b", "c"), node1("", "TopK", "c", "y"))},
		{"target_opset=22", graph1(23, node1("", "Relu", "x", "y"))},
		{"target_opset=9", graph1(8, node1("", "Relu", "x", "y"))},
		{"a row depends on the other rows of the batch", graph1(18, node1("", "ReduceMax", "x", "m", axes(0)), node1("", "Sub", "x m", "y"))},
		{"free first dimension", graph1(18, node1("", "ReduceMax", "x", "y", axes(0)))},
		{"is not produced by any earlier op", graph1(18, node1("", "Relu", "z", "y"))},
		{"external_data=False", graph1(18, node1("", "Constant", "", "c", outside), node1("", "Add", "x c", "y"))},
		{"no op produces output", graph1(18, node1("", "Relu", "x", "z"))},
		{"axis 9 of shape [3 3]", graph1(18, node1("", "Softmax", "x", "y", axis("axis", 9)))},
		{"lacks input 1", graph1(18, node1("", "Relu", "x", "r"), file{}.text(1, "r").text(1, "").text(2, "y").text(4, "Add"))},
		{"cut off", graph1(18, node1("", "Relu", "x", "y"))[:40]},
	} {
		if _, err := Read(c.data); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%v, want %q", err, c.says)
		}
	}
	if _, err := Read(graph1(18, node1("", "Relu", "x", "y"))); err != nil {
		t.Error(err)
	}
}

// A graph that repeatedly concatenates a tensor with itself exceeds its budget before it runs out of memory.
func TestAGraphThatGrows(t *testing.T) {
	nodes := []file{node1("", "Concat", "x x", "t0", file{}.text(1, "axis").whole(3, 1))}
	for i := range 40 {
		from, to := "t"+string(rune('A'+i)), "t"+string(rune('B'+i))
		if i == 0 {
			from = "t0"
		}
		nodes = append(nodes, node1("", "Concat", from+" "+from, to, file{}.text(1, "axis").whole(3, 1)))
	}
	nodes = append(nodes, node1("", "Relu", "t"+string(rune('B'+39)), "y"))
	if _, err := Read(graph1(18, nodes...)); err == nil || !strings.Contains(err.Error(), errBudget.Error()) {
		t.Errorf("%v, want %q", err, errBudget)
	}
}

func TestFunctions(t *testing.T) {
	seed := testrun.Seed(t)
	r := rand.New(rand.NewPCG(seed, 3))
	for range 100_000 {
		x, y := r.NormFloat64()*3, r.NormFloat64()*3
		for _, c := range []struct {
			name      string
			got, want float64
		}{{"erf", erf(x), math.Erf(x)}, {"tanh", tanh(x), math.Tanh(x)}, {"pow", pow(math.Abs(x), y), math.Pow(math.Abs(x), y)}, {"softplus", softplus(x), math.Log1p(math.Exp(x))}} {
			if math.Abs(c.got-c.want) > 1e-13*math.Max(1, math.Abs(c.want)) {
				t.Fatalf("seed %d: %s of %v, %v: %v, want %v", seed, c.name, x, y, c.got, c.want)
			}
		}
	}
	for _, x := range []float64{0, math.Inf(1), math.Inf(-1), 1.25, 6, -6} {
		if math.Abs(erf(x)-math.Erf(x)) > 1e-15 || math.Abs(tanh(x)-math.Tanh(x)) > 1e-15 {
			t.Errorf("%v: erf %v, tanh %v", x, erf(x), tanh(x))
		}
	}
}
