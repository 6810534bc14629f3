package cuda

import (
	"math"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/driver"
)

// # Deterministic GPU kernels
//
// The kernels (kernels/kernels.cu) never add floats atomically, so their results are reproducible.
//
// The numeric profile consists of the GPU model, the driver and the kernels. The repository holds PTX 7.0 for compute capability 8.0, which
// drivers accept since CUDA 11. For compute capability 7.5, the loader lowers the target and removes the two kernels that use tensor cores.
//
// Rejected:
//   - cuBLASLt. Its results may change between releases, and transfers limit the speed anyway.
//   - A second, faster mode with atomics. It doubles the code to test for a few percent.
//   - Sorting on the GPU. It takes nine more launches, and pays only when the CPU is saturated.

// launcher enqueues the kernels of one batch on the stream. kernels.cu defines their parameter structs.
type launcher struct {
	*stepper
	n int
}

// Sizes that must match kernels.cu.
const (
	tile    = 64
	sumRows = 256 // number of examples that one thread block sums
)

func ceilDiv(n, size int) int { return (n + size - 1) / size }

// splitKCount returns the number of thread blocks that share the sum over k for each tile of an m × n product. Splitting
// keeps a large GPU busy if there are few tiles. The number depends only on the shape, so the product's bits do too.
func splitKCount(m, n, k int) int {
	const processors = 264
	return ceilDiv(k, splitKLength(m, n, k, processors))
}

// splitKLength returns the length of the range of k that one thread block sums.
func splitKLength(m, n, k, processors int) int {
	const depth = 16
	want := ceilDiv(processors, ceilDiv(m, tile)*ceilDiv(n, tile))
	return max(sumRows, ceilDiv(ceilDiv(k, want), depth)*depth)
}

func (l *launcher) launch(k kernel, g driver.Grid, words ...uint64) {
	l.lane.Launch(l.gpu.functions[k], l.stream, g, words...)
}

// uploadSectionAddress returns the device address of a section of the batch, or 0 if the section is optional and empty.
func (l *launcher) uploadSectionAddress(s uploadSection, optional bool) uint64 {
	if optional && s.bytes == 0 {
		return 0
	}
	return uint64(l.in.at) + uint64(s.at)
}

// tensor returns the device address of dense tensor k, or 0 if k is negative.
func (l *launcher) tensor(k int) uint64 {
	if k < 0 {
		return 0
	}
	return uint64(l.params.at) + 4*uint64(l.stepper.at[k])
}

func (l *launcher) gradientAddress(k int) uint64 {
	return uint64(l.grads.at) + 4*uint64(l.stepper.at[k])
}

// matrix is a matrix in device memory: its address, its row stride and its column stride.
type matrix struct {
	at          uint64
	row, column int
}

func rowMajorMatrix(at driver.DevicePointer, width int) matrix { return matrix{uint64(at), width, 1} }

// transposed returns the transpose of m, without copying.
func (m matrix) transposed() matrix { return matrix{m.at, m.column, m.row} }

// matMulEpilogue describes the operations applied to a matrix product before it is stored.
type matMulEpilogue struct {
	bias, base uint64 // addresses of a bias vector and a matrix that are added to the product
	rectify    bool
	mask       matrix // the result is set to 0 wherever mask is not positive
	keys       uint64 // address of the examples' dropout keys; 0 for no dropout
	layer      int
}

// matMul writes a [m × k] · b [k × n] to c.
func (l *launcher) matMul(with kernel, c, a, b matrix, m, n, k int, t matMulEpilogue) {
	l.launchMatMulKernel(with, c, a, b, m, n, k, k, 0, t)
}

func (l *launcher) launchMatMulKernel(with kernel, c, a, b matrix, m, n, k, chunk, apart int, t matMulEpilogue) {
	if m == 0 || n == 0 {
		return
	}
	const shared, wide = 4 * 4 * 16 * (tile + 8), 4 * 4 * 16 * (tile + 4)
	g := driver.Grid{X: ceilDiv(n, tile), Y: ceilDiv(m, tile), Z: max(1, ceilDiv(k, chunk)), Threads: 128, Shared: shared}
	if with == multiplyFloat32 {
		g.Shared = wide
	}
	drop, scale := 0.0, 1.0
	if d := l.m.plan.Deep; d != nil && (t.keys != 0 || t.layer > 0) {
		drop, scale = float64(d.Dropout), 1/(1-float64(d.Dropout))
	}
	l.launch(with, g, a.at, b.at, c.at, uint64(m), uint64(n), uint64(k), uint64(a.row), uint64(a.column), uint64(b.row), uint64(b.column),
		uint64(c.row), uint64(chunk), uint64(apart), t.bias, t.base, t.mask.at, t.keys, uint64(t.mask.row), boolToUint64(t.rectify), uint64(max(0, t.layer-1)),
		math.Float64bits(drop), math.Float64bits(scale))
}

func boolToUint64(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

// weightGradient writes the gradient of a weight tensor [m × n], which is xᵀ·g summed over the examples.
func (l *launcher) weightGradient(with kernel, tensor int, x, g matrix, m, n int) {
	c := matrix{l.gradientAddress(tensor), n, 1}
	if s := splitKCount(m, n, l.n); s > 1 {
		parts := c
		parts.at = uint64(l.parts.at)
		l.launchMatMulKernel(with, parts, x.transposed(), g, m, n, l.n, splitKLength(m, n, l.n, 264), m*n, matMulEpilogue{})
		l.total(c.at, m*n, s, m*n)
		return
	}
	l.matMul(with, c, x.transposed(), g, m, n, l.n, matMulEpilogue{})
}

// total adds up the partial sums in l.parts and writes the result to out.
func (l *launcher) total(out uint64, n, count, apart int) {
	l.launch(total, driver.Grid{X: ceilDiv(n, 128), Threads: 128}, uint64(l.parts.at), out, uint64(n), uint64(count), uint64(apart))
}

// sum writes the column sums of g [n × width], or of g ⊙ x, to a tensor's gradient.
func (l *launcher) sum(tensor int, g matrix, x uint64, width int) {
	blocks, out := ceilDiv(l.n, sumRows), l.gradientAddress(tensor)
	to := out
	if blocks > 1 {
		to = uint64(l.parts.at)
	}
	l.launch(columns, driver.Grid{X: ceilDiv(width, 32), Y: blocks, Threads: 128, Shared: 4 * 128},
		g.at, x, to, uint64(l.n), uint64(width), uint64(g.row), sumRows)
	if blocks > 1 {
		l.total(out, width, blocks, width)
	}
}

// idLookupKernelArgs returns the members of the CUDA struct Ids, which locate a batch's ids and their rows in table t.
func (l *launcher) idLookupKernelArgs(t int) (offsets, values, index, fields uint64) {
	fields = uint64(l.m.plan.Shape.Fields)
	offsets, values = l.uploadSectionAddress(l.b.offsets, l.b.single), l.uploadSectionAddress(l.b.values, true)
	if t >= 0 {
		index = l.uploadSectionAddress(l.b.tables[t].index, false)
	}
	return offsets, values, index, fields
}

func (l *launcher) tableRowsAddress(t int) uint64 {
	if t < 0 {
		return 0
	}
	return l.uploadSectionAddress(l.b.tables[t].rows, false)
}

// isGatherFused reports whether the gather kernel also writes the perceptron's input. That is the case in DeepFM, whose
// embeddings are the FM's factors.
func (l *launcher) isGatherFused() bool {
	p := l.m.plan
	return p.FM != nil && p.Deep != nil
}

// forward computes the scores, and keeps the activations for the backward pass. If dropping is true, it recomputes only
// the layers that dropout affects.
func (l *launcher) forward(dropping bool) {
	p := l.m.plan
	if !dropping {
		l.forwardWithoutHiddenLayers()
	}
	d := p.Deep
	if d == nil {
		return
	}
	l.forwardLayers(&l.deep, d.Layers, rowMajorMatrix(l.deep.acts[0].at, d.In), matrix{}, dropping)
	last := len(d.Layers)
	units := d.Layers[last-1].Out
	l.matMul(multiplyFloat32, rowMajorMatrix(l.scores.at, p.Outputs), rowMajorMatrix(l.deep.acts[last].at, units), matrix{l.tensor(d.Head), p.Outputs, 1},
		l.n, p.Outputs, units, matMulEpilogue{base: uint64(l.base.at)})
}

// finalScoresAddress returns the device address of the complete scores, including the hidden layers' contribution if there is
// one. The predictions are computed from these scores.
func (l *launcher) finalScoresAddress() driver.DevicePointer {
	if l.m.plan.Deep == nil {
		return l.base.at
	}
	return l.scores.at
}

// forwardWithoutHiddenLayers computes everything except the hidden layers.
func (l *launcher) forwardWithoutHiddenLayers() {
	p := l.m.plan
	k, w := p.Outputs, p.Shape.Width
	linear, factors, t, dim, stride := -1, -1, -1, 0, 0
	if p.Wide != nil {
		linear, t, stride = p.Wide.Dense, p.Wide.Table, k
	}
	if p.FM != nil {
		linear, factors, t, dim, stride = p.FM.Dense, p.FM.DenseFactors, p.FM.Table, p.FM.Dim, k*(1+p.FM.Dim)
	}
	var hidden driver.DevicePointer
	in := 0
	if l.isGatherFused() {
		hidden, in = l.deep.acts[0].at, p.Deep.In
	}
	offsets, values, index, fields := l.idLookupKernelArgs(t)
	numbers := l.uploadSectionAddress(l.b.numbers, false)
	l.launch(gather, driver.Grid{X: l.n, Threads: 64, Shared: 4 * 128}, offsets, values, index, fields,
		l.tableRowsAddress(t), numbers, l.tensor(linear), l.tensor(factors), l.tensor(p.Bias), uint64(l.base.at), uint64(l.sums.at), uint64(hidden),
		uint64(k), uint64(dim), uint64(stride), uint64(w), uint64(in))
	d := p.Deep
	if d == nil {
		return
	}
	input := rowMajorMatrix(l.deep.acts[0].at, d.In)
	if x := p.Interaction; x != nil {
		first, width := 0, x.Vectors*x.Dim
		if n := len(x.Bottom); n > 0 {
			first = x.Dim
			l.forwardLayers(&l.bottom, x.Bottom, matrix{numbers, w, 1}, matrix{uint64(l.vectors.at), width, 1}, false)
		}
		if x.Table >= 0 {
			l.embed(x.Table, len(x.Fields), x.Dim, 0, rowMajorMatrix(l.vectors.at, width), first, false)
		}
		l.launch(interact, driver.Grid{X: l.n, Threads: 128}, uint64(l.vectors.at), input.at, uint64(x.Vectors), uint64(x.Dim), uint64(first), uint64(x.Out))
	} else if !l.isGatherFused() {
		l.embed(d.Table, len(d.Fields), d.Dim, d.Skip, input, 0, true)
	}
	if p.Cross != nil {
		l.cross(p.Cross, d.In)
	}
}

// embed writes the fields' embeddings to out.
func (l *launcher) embed(t, slots, dim, skip int, out matrix, first int, withNumbers bool) {
	offsets, values, index, fields := l.idLookupKernelArgs(t)
	stride, numbers := 0, uint64(0)
	if t >= 0 {
		stride = l.m.plan.Tables[t].Dim
	}
	if withNumbers {
		numbers = l.uploadSectionAddress(l.b.numbers, false)
	}
	l.launch(embed, driver.Grid{X: l.n, Threads: 128}, offsets, values, index, fields,
		l.tableRowsAddress(t), numbers, l.uploadSectionAddress(l.b.fields, false), out.at, uint64(slots), uint64(dim), uint64(stride), uint64(skip),
		uint64(l.m.plan.Shape.Width), uint64(out.row), uint64(first))
}

// forwardLayers applies a stack of ReLU layers to in. If out is set, the last layer writes its output there.
func (l *launcher) forwardLayers(x *layerBuffers, all []engine.Layer, in, out matrix, dropping bool) {
	for k, layer := range all {
		to := rowMajorMatrix(x.acts[k+1].at, layer.Out)
		if k == len(all)-1 && out.at != 0 {
			to = out
		}
		t := matMulEpilogue{bias: l.tensor(layer.Bias), rectify: layer.Gain < 0}
		keys := uint64(0)
		if dropping {
			keys = l.uploadSectionAddress(l.b.keys, false)
		}
		if layer.Gain < 0 && dropping {
			t.keys, t.layer = keys, k+1
		}
		l.matMul(l.m.multiply, to, in, matrix{l.tensor(layer.Weight), layer.Out, 1}, l.n, layer.Out, layer.In, t)
		if layer.Gain >= 0 {
			drop := float64(l.m.plan.Deep.Dropout)
			l.launch(normalise, driver.Grid{X: ceilDiv(l.n, 4), Threads: 128}, to.at, uint64(x.norms[k].at), uint64(x.invs[k].at),
				l.tensor(layer.Gain), l.tensor(layer.Shift), keys, uint64(l.n), uint64(layer.Out), uint64(k),
				math.Float64bits(engine.NormEpsilon), math.Float64bits(drop), math.Float64bits(1/(1-drop)))
		}
		in = to
	}
}

// cross computes DCN's cross layers and adds their part to the scores.
func (l *launcher) cross(c *engine.Cross, in int) {
	x0 := rowMajorMatrix(l.deep.acts[0].at, in)
	x := x0
	for k, layer := range c.Layers {
		t, next := rowMajorMatrix(l.crossT[k].at, in), rowMajorMatrix(l.crossX[k].at, in)
		bias := matMulEpilogue{bias: l.tensor(layer.Bias)}
		if layer.Rank == 0 {
			l.matMul(l.m.multiply, t, x, matrix{l.tensor(layer.Weight), in, 1}, l.n, in, in, bias)
		} else {
			u := rowMajorMatrix(l.crossU[k].at, layer.Rank)
			l.matMul(l.m.multiply, u, x, matrix{l.tensor(layer.Left), layer.Rank, 1}, l.n, layer.Rank, in, matMulEpilogue{})
			l.matMul(l.m.multiply, t, u, matrix{l.tensor(layer.Right), in, 1}, l.n, in, layer.Rank, bias)
		}
		l.launch(cross, driver.Grid{X: ceilDiv(l.n*in, 128), Threads: 128}, x0.at, t.at, x.at, next.at, uint64(l.n*in))
		x = next
	}
	k := l.m.plan.Outputs
	l.matMul(multiplyFloat32, rowMajorMatrix(l.base.at, k), x, matrix{l.tensor(c.Head), k, 1}, l.n, k, in, matMulEpilogue{base: uint64(l.base.at)})
}

// losses lists the loss functions in the order that kernels.cu numbers them.
var losses = []string{engine.LossLogistic, engine.LossSquared, engine.LossHuber, engine.LossSoftmax}

// judge converts the scores to predictions. If evaluate is true, it also computes the losses and the scores' gradients.
func (l *launcher) judge(predictions, loss deviceBuffer, delta float32, evaluate bool) {
	kind := 0
	for i, name := range losses {
		if name == l.m.plan.Loss {
			kind = i
		}
	}
	labels, weights := uint64(0), uint64(0)
	if evaluate {
		labels, weights = l.uploadSectionAddress(l.b.labels, false), l.uploadSectionAddress(l.b.weights, true)
	}
	l.launch(judge, driver.Grid{X: ceilDiv(l.n, 128), Threads: 128}, uint64(l.finalScoresAddress()), labels, weights,
		uint64(predictions.at), uint64(loss.at), uint64(l.dscores.at), uint64(l.n), uint64(l.m.plan.Outputs), uint64(kind), math.Float64bits(float64(delta)))
}

// backward computes the gradients of all parameters from the gradients of the scores.
func (l *launcher) backward() {
	p := l.m.plan
	k, w := p.Outputs, p.Shape.Width
	dz := rowMajorMatrix(l.dscores.at, k)
	numbersAt := matrix{l.uploadSectionAddress(l.b.numbers, false), w, 1}
	l.sum(p.Bias, dz, 0, k)
	linear := -1
	if p.Wide != nil {
		linear = p.Wide.Dense
	}
	if p.FM != nil {
		linear = p.FM.Dense
	}
	if linear >= 0 {
		l.weightGradient(multiplyFloat32, linear, numbersAt, dz, w, k)
	}
	if f := p.FM; f != nil && f.DenseFactors >= 0 {
		blocks, size, out := ceilDiv(l.n, sumRows), w*k*f.Dim, l.gradientAddress(f.DenseFactors)
		to := out
		if blocks > 1 {
			to = uint64(l.parts.at)
		}
		l.launch(numbers, driver.Grid{X: w, Y: blocks, Threads: 64, Shared: 4 * 64},
			dz.at, uint64(l.sums.at), 0, uint64(k), uint64(f.Dim), 0, 0, 0,
			numbersAt.at, l.tensor(f.DenseFactors), to, uint64(l.n), uint64(w), sumRows)
		if blocks > 1 {
			l.total(out, size, blocks, size)
		}
	}
	if p.Deep != nil {
		l.deepBackward(dz, numbersAt)
	}
	l.computeRowGradients()
}

// deepBackward computes the gradients of a deep model's layers and of its embeddings.
func (l *launcher) deepBackward(dz, numbersAt matrix) {
	p := l.m.plan
	d, k, last := p.Deep, p.Outputs, len(p.Deep.Layers)
	units := d.Layers[last-1].Out
	out := rowMajorMatrix(l.deep.acts[last].at, units)
	l.weightGradient(multiplyFloat32, d.Head, out, dz, units, k)
	l.matMul(multiplyFloat32, rowMajorMatrix(l.deep.grads[last].at, units), dz, matrix{l.tensor(d.Head), k, 1}.transposed(), l.n, units, k, l.backwardMaskEpilogue(out))
	input := rowMajorMatrix(l.deep.acts[0].at, d.In)
	asked := d.Table >= 0 || p.Interaction != nil
	l.backwardLayers(&l.deep, d.Layers, input, rowMajorMatrix(l.deep.grads[last].at, units), asked, true)
	if p.Cross != nil {
		l.crossBackward(p.Cross, dz, d.In, d.Table >= 0)
	}
	if x := p.Interaction; x != nil {
		first, width := 0, x.Vectors*x.Dim
		if len(x.Bottom) > 0 {
			first = x.Dim
		}
		l.launch(interactBack, driver.Grid{X: l.n, Threads: 128}, uint64(l.deep.grads[0].at), uint64(l.vectors.at), uint64(l.dvectors.at),
			uint64(x.Vectors), uint64(x.Dim), uint64(first), uint64(x.Out))
		if first > 0 {
			l.backwardLayers(&l.bottom, x.Bottom, numbersAt, rowMajorMatrix(l.dvectors.at, width), false, false)
		}
	}
}

// backwardMaskEpilogue returns the epilogue that backpropagates through ReLU and dropout. It passes a gradient only where out is
// positive, and applies the dropout scale.
func (l *launcher) backwardMaskEpilogue(out matrix) matMulEpilogue {
	return matMulEpilogue{mask: out, layer: 1}
}

// backwardLayers computes the gradients of a stack of ReLU layers. g is the gradient of the last layer's output, with
// the ReLU mask already applied. If the argument asked is true, the gradient of the stack's input is computed too. If
// dropping is true, the gradients are multiplied by the dropout scale.
func (l *launcher) backwardLayers(x *layerBuffers, all []engine.Layer, input, g matrix, asked, dropping bool) {
	for k := len(all) - 1; k >= 0; k-- {
		layer := all[k]
		if layer.Gain >= 0 {
			l.sum(layer.Gain, g, uint64(x.norms[k].at), layer.Out)
			l.sum(layer.Shift, g, 0, layer.Out)
			before := rowMajorMatrix(x.before[k].at, layer.Out)
			l.launch(normaliseBack, driver.Grid{X: ceilDiv(l.n, 4), Threads: 128}, g.at, uint64(x.norms[k].at), uint64(x.invs[k].at), l.tensor(layer.Gain),
				before.at, uint64(l.n), uint64(layer.Out))
			g = before
		}
		l.sum(layer.Bias, g, 0, layer.Out)
		in := input
		if k > 0 {
			in = rowMajorMatrix(x.acts[k].at, layer.In)
		}
		l.weightGradient(l.m.multiply, layer.Weight, in, g, layer.In, layer.Out)
		if k == 0 && !asked {
			return
		}
		t := matMulEpilogue{}
		if k > 0 {
			t = l.backwardMaskEpilogue(in)
			if !dropping {
				t.layer = 0
			}
		}
		dx := rowMajorMatrix(x.grads[k].at, layer.In)
		l.matMul(l.m.multiply, dx, g, matrix{l.tensor(layer.Weight), layer.Out, 1}.transposed(), l.n, layer.In, layer.Out, t)
		g = dx
	}
}

// crossBackward computes the gradients of DCN's cross layers. These layers read the same input as the hidden layers. If the
// argument asked is true, crossBackward also adds their share to the gradient of that input.
func (l *launcher) crossBackward(c *engine.Cross, dz matrix, in int, asked bool) {
	k, n := l.m.plan.Outputs, len(c.Layers)
	x0, dx, dt := rowMajorMatrix(l.deep.acts[0].at, in), rowMajorMatrix(l.crossDX.at, in), rowMajorMatrix(l.crossDT.at, in)
	dx0 := uint64(0)
	if asked {
		dx0 = uint64(l.deep.grads[0].at)
	}
	grid := driver.Grid{X: ceilDiv(l.n*in, 128), Threads: 128}
	l.weightGradient(multiplyFloat32, c.Head, rowMajorMatrix(l.crossX[n-1].at, in), dz, in, k)
	l.matMul(multiplyFloat32, dx, dz, matrix{l.tensor(c.Head), k, 1}.transposed(), l.n, in, k, matMulEpilogue{})
	for i := n - 1; i >= 0; i-- {
		layer, x := c.Layers[i], x0
		if i > 0 {
			x = rowMajorMatrix(l.crossX[i-1].at, in)
		}
		l.launch(crossBack, grid, dx.at, x0.at, uint64(l.crossT[i].at), dt.at, dx0, uint64(l.n*in))
		l.sum(layer.Bias, dt, 0, in)
		onto := matMulEpilogue{base: dx.at}
		if layer.Rank == 0 {
			l.weightGradient(l.m.multiply, layer.Weight, x, dt, in, in)
			l.matMul(l.m.multiply, dx, dt, matrix{l.tensor(layer.Weight), in, 1}.transposed(), l.n, in, in, onto)
			continue
		}
		u, du := rowMajorMatrix(l.crossU[i].at, layer.Rank), rowMajorMatrix(l.crossDU.at, layer.Rank)
		l.weightGradient(l.m.multiply, layer.Right, u, dt, layer.Rank, in)
		l.matMul(l.m.multiply, du, dt, matrix{l.tensor(layer.Right), in, 1}.transposed(), l.n, layer.Rank, in, matMulEpilogue{})
		l.weightGradient(l.m.multiply, layer.Left, x, du, in, layer.Rank)
		l.matMul(l.m.multiply, dx, du, matrix{l.tensor(layer.Left), layer.Rank, 1}.transposed(), l.n, in, layer.Rank, onto)
	}
	if asked {
		l.launch(crossBack, grid, dx.at, x0.at, 0, 0, dx0, uint64(l.n*in))
	}
}

// computeRowGradients computes the row gradients of all tables.
func (l *launcher) computeRowGradients() {
	p := l.m.plan
	k := p.Outputs
	if w := p.Wide; w != nil && w.Table >= 0 {
		l.table(w.Table, k, 0, k, 0, matrix{}, 0)
	}
	if f := p.FM; f != nil && f.Table >= 0 {
		var hidden matrix
		if l.isGatherFused() {
			hidden = rowMajorMatrix(l.deep.grads[0].at, p.Deep.In)
		}
		l.table(f.Table, k, f.Dim, k, l.sums.at, hidden, 0)
	}
	if x := p.Interaction; x != nil && x.Table >= 0 {
		first := 0
		if len(x.Bottom) > 0 {
			first = x.Dim
		}
		l.table(x.Table, 1, x.Dim, 0, 0, rowMajorMatrix(l.dvectors.at, x.Vectors*x.Dim), first)
	} else if d := p.Deep; d != nil && d.Table >= 0 && !l.isGatherFused() {
		l.table(d.Table, 1, d.Dim, 0, 0, rowMajorMatrix(l.deep.grads[0].at, d.In), 0)
	}
}

// table computes the row gradients of table t.
func (l *launcher) table(t, k, dim, linear int, sums driver.DevicePointer, hidden matrix, first int) {
	x := &l.b.tables[t]
	if x.counts.parts == 0 {
		return
	}
	stride, out := uint64(l.m.plan.Tables[t].Dim), uint64(l.rows[t].at)
	offsets, values, index, fields := l.idLookupKernelArgs(t)
	l.launch(rows, driver.Grid{X: x.counts.parts, Threads: 64, Shared: 4 * 64}, offsets, values, index, fields,
		uint64(l.dscores.at), uint64(sums), hidden.at, uint64(k), uint64(dim), uint64(linear), uint64(hidden.row), uint64(first),
		l.uploadSectionAddress(x.order, false), l.uploadSectionAddress(l.b.owner, l.b.single), l.uploadSectionAddress(l.b.slots, false), l.uploadSectionAddress(x.parts, false), l.tableRowsAddress(t), out, uint64(l.parts.at), stride)
	if x.counts.wholes > 0 {
		l.launch(wholeRows, driver.Grid{X: x.counts.wholes, Threads: 64}, l.uploadSectionAddress(x.wholes, false), uint64(l.parts.at), out, stride)
	}
}
