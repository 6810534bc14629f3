package onnx

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
)

type numbers [][]float64

func (c numbers) Numbers(i int) []float64 { return c[i] }
func (numbers) Texts(int) []string        { return nil }

// BenchmarkNetwork runs a network with layers of 6, 64, 32 and 1 units, built from the ops that scikit-learn's
// converter writes.
func BenchmarkNetwork(b *testing.B) {
	const rows = 4096
	r, widths := rand.New(rand.NewPCG(1, 2)), []int64{6, 64, 32, 1}
	var g file
	weights := func(name string, n, m int64) {
		var raw []byte
		for range n * m {
			raw = binary.LittleEndian.AppendUint32(raw, math.Float32bits(float32(r.NormFloat64()/4)))
		}
		g = g.sub(5, file{}.whole(1, n).whole(1, m).whole(2, int64(float)).text(8, name).sub(9, raw))
	}
	in := "x"
	for i, op := range []string{"Relu", "Relu", "Sigmoid"} {
		name := func(s string) string { return fmt.Sprint(s, i) }
		weights(name("w"), widths[i], widths[i+1])
		weights(name("b"), 1, widths[i+1])
		g = g.sub(1, node1("", "MatMul", in+" "+name("w"), name("m"))).sub(1, node1("", "Add", name("m")+" "+name("b"), name("z")))
		in = name("h")
		g = g.sub(1, node1("", op, name("z"), in))
	}
	graph, err := Read(file{}.whole(1, 8).sub(7, g.sub(11, port1("x", 6)).sub(12, port1(in, 1))).sub(8, file{}.text(1, "").whole(2, 18)))
	if err != nil {
		b.Fatal(err)
	}
	columns, dst := make(numbers, widths[0]), make([]float64, rows)
	for i := range columns {
		for range rows {
			columns[i] = append(columns[i], r.NormFloat64())
		}
	}
	for b.Loop() {
		if err := graph.Run(dst, columns, rows); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(rows*float64(b.N)/b.Elapsed().Seconds(), "rows/s")
}
