package enginetest

import (
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// referenceModel computes engine.Plan's formulas naively in float64. It visits feature pairs one by one, and finds
// parameters by the names of their tables and tensors.
type referenceModel struct {
	*modelUnderTest
	in    *engine.Inputs
	look  []engine.Lookup
	rows  [][]float64
	dense [][]float64

	tables  []tidemill.TableSpec
	tensors []tidemill.TensorSpec

	dropping bool
}

func (x *modelUnderTest) newReferenceModel(b stepInputs) *referenceModel {
	r := &referenceModel{modelUnderTest: x, in: b.in, look: b.look, tables: x.m.Tables(), tensors: x.m.Tensors()}
	for _, v := range b.p.Rows {
		r.rows = append(r.rows, toFloat64s(v))
	}
	for _, v := range b.p.Dense {
		r.dense = append(r.dense, toFloat64s(v))
	}
	return r
}

func toFloat64s(s []float32) []float64 {
	w := make([]float64, len(s))
	for i, v := range s {
		w[i] = float64(v)
	}
	return w
}

// embeddingRow returns the embedding row that the batch's j-th id selects in the named table.
func (r *referenceModel) embeddingRow(table string, j int32) []float64 {
	for t := range r.tables {
		if spec := &r.tables[t]; spec.Name == table {
			at := int(r.look[t].Index[j])
			return r.rows[t][at*spec.Dim : (at+1)*spec.Dim]
		}
	}
	panic("no table " + table)
}

// tensor returns the named tensor.
func (r *referenceModel) tensor(name string) []float64 {
	for k := range r.tensors {
		if r.tensors[k].Name == name {
			return r.dense[k]
		}
	}
	panic("no tensor " + name)
}

// fmInput is one input of the factorisation machine, with its value x and its factors v [K × Dim].
type fmInput struct {
	x float64
	v []float64
}

// scores returns the scores z of example i.
func (r *referenceModel) scores(i int) []float64 {
	k := r.m.Outputs()
	z := append([]float64{}, r.tensor("bias")...)
	switch a := r.spec.Architecture; a.Kind {
	case tidemill.Linear, tidemill.Logistic, tidemill.Softmax:
		r.addLinearTerms(z, i, "weights")
	case tidemill.FM:
		r.addLinearTerms(z, i, "factors")
		r.addPairwiseTerms(z, i)
	case tidemill.MLP:
		r.addPerceptronScores(z, i, r.perceptronInput(i, "embeddings", 0, a.Dim, func(int) bool { return true }))
	case tidemill.WideDeep:
		r.addLinearTerms(z, i, "wide")
		r.addPerceptronScores(z, i, r.perceptronInput(i, "embeddings", 0, a.Dim, func(f int) bool { return !r.shape.IsCross[f] }))
	case tidemill.DeepFM:
		r.addLinearTerms(z, i, "factors")
		r.addPairwiseTerms(z, i)
		r.addPerceptronScores(z, i, r.perceptronInput(i, "factors", k, k*a.Dim, func(int) bool { return true }))
	case tidemill.DLRM:
		r.addPerceptronScores(z, i, r.dlrmInteractions(i))
	case tidemill.DCN:
		x := r.perceptronInput(i, "embeddings", 0, a.Dim, func(int) bool { return true })
		r.addPerceptronScores(z, i, x)
		r.addCrossLayers(z, x)
	}
	return z
}

// forEachID calls f with the row and the value of each id of a field of example i, after attention.
func (r *referenceModel) forEachID(i, field int, table string, f func(row []float64, x float64)) {
	at := i*r.in.Fields + field
	for k, a := range r.shape.Attended {
		switch field {
		case a.Field:
			pooled, _ := r.poolWithAttention(i, k, table)
			f(pooled, 1)
			return
		case a.Strength:
			_, strength := r.poolWithAttention(i, k, table)
			f(r.embeddingRow(table, r.in.Offsets[at]), strength)
			return
		}
	}
	for j := r.in.Offsets[at]; j < r.in.Offsets[at+1]; j++ {
		x := 1.0
		if len(r.in.Values) > 0 {
			x = float64(r.in.Values[j])
		}
		f(r.embeddingRow(table, j), x)
	}
}

// poolWithAttention returns the pooled row of example i's k-th attended field in the given table, and the strength of the match.
func (r *referenceModel) poolWithAttention(i, k int, table string) (pooled []float64, strength float64) {
	a, offsets := r.shape.Attended[k], r.in.Offsets[i*r.in.Fields:]
	embedding := func(j int32) []float64 {
		if kind := r.spec.Architecture.Kind; kind == tidemill.FM || kind == tidemill.DeepFM {
			return r.embeddingRow("factors", j)[r.m.Outputs():]
		}
		return r.embeddingRow("embeddings", j)
	}
	positions, target := r.tensor("attention_positions"), offsets[a.Target]
	for _, earlier := range r.shape.Attended[:k] {
		positions = positions[earlier.Max:]
	}
	pooled = make([]float64, len(r.embeddingRow(table, target)))
	n, total := offsets[a.Field+1]-offsets[a.Field], 0.0
	if n == 0 {
		return pooled, 0
	}
	for place := range n {
		j, score := offsets[a.Field]+place, positions[place]
		for d, q := range embedding(target) {
			score += r.tensor("attention")[2*k] * q * embedding(j)[d]
		}
		if r.in.IDs[j] == r.in.IDs[target] {
			score += r.tensor("attention")[2*k+1]
		}
		total += math.Exp(score)
		for d, v := range r.embeddingRow(table, j) {
			pooled[d] += math.Exp(score) * v
		}
	}
	for d := range pooled {
		pooled[d] /= total
	}
	return pooled, math.Log(total / float64(n))
}

func (r *referenceModel) addLinearTerms(z []float64, i int, table string) {
	for f := range r.in.Fields {
		r.forEachID(i, f, table, func(row []float64, x float64) {
			for c := range z {
				z[c] += x * row[c]
			}
		})
	}
	for w := range r.in.Width {
		for c := range z {
			z[c] += float64(r.in.Dense[i*r.in.Width+w]) * r.tensor("dense")[w*len(z)+c]
		}
	}
}

func (r *referenceModel) addPairwiseTerms(z []float64, i int) {
	k, dim := len(z), r.spec.Architecture.Dim
	var all []fmInput
	for f := range r.in.Fields {
		r.forEachID(i, f, "factors", func(row []float64, x float64) {
			all = append(all, fmInput{x, row[k:]})
		})
	}
	for w := range r.in.Width {
		all = append(all, fmInput{float64(r.in.Dense[i*r.in.Width+w]), r.tensor("dense_factors")[w*k*dim : (w+1)*k*dim]})
	}
	for a := range all {
		for b := range a {
			for c := range k {
				for f := c * dim; f < (c+1)*dim; f++ {
					z[c] += all[a].x * all[b].x * all[a].v[f] * all[b].v[f]
				}
			}
		}
	}
}

// poolField pools field f of example i. It returns Σⱼ xⱼ·r[skip:skip+dim] over the field's ids, where xⱼ is an id's value and
// r its row in the named table.
func (r *referenceModel) poolField(i, f int, table string, skip, dim int) []float64 {
	sum := make([]float64, dim)
	r.forEachID(i, f, table, func(row []float64, x float64) {
		for d := range sum {
			sum[d] += x * row[skip+d]
		}
	})
	return sum
}

// denseInputsOfExample returns the dense numbers of example i.
func (r *referenceModel) denseInputsOfExample(i int) []float64 {
	return toFloat64s(r.in.Dense[i*r.in.Width : (i+1)*r.in.Width])
}

// perceptronInput returns the perceptron's input for example i: the pooled embedding of each selected field, followed by the
// dense numbers.
func (r *referenceModel) perceptronInput(i int, table string, skip, dim int, uses func(f int) bool) []float64 {
	var h []float64
	for f := range r.in.Fields {
		if uses(f) {
			h = append(h, r.poolField(i, f, table, skip, dim)...)
		}
	}
	return append(h, r.denseInputsOfExample(i)...)
}

// applyDenseLayer returns h·W + b for the named tensors. If bias is "", no bias is added.
func (r *referenceModel) applyDenseLayer(h []float64, weight, bias string) []float64 {
	w := r.tensor(weight)
	y := make([]float64, len(w)/len(h))
	if bias != "" {
		copy(y, r.tensor(bias))
	}
	for u := range y {
		for l := range h {
			y[u] += h[l] * w[l*len(y)+u]
		}
	}
	return y
}

// dlrmInteractions returns the input of DLRM's top layers.
func (r *referenceModel) dlrmInteractions(i int) []float64 {
	var vectors [][]float64
	var h []float64
	if r.in.Width > 0 {
		v := r.denseInputsOfExample(i)
		for n := range len(r.spec.Architecture.Bottom) + 1 {
			name := fmt.Sprintf("bottom%d", n+1)
			v = r.applyDenseLayer(v, name, name+"_bias")
			for u := range v {
				v[u] = max(0, v[u])
			}
		}
		vectors, h = append(vectors, v), append(h, v...)
	}
	for f := range r.in.Fields {
		vectors = append(vectors, r.poolField(i, f, "embeddings", 0, r.spec.Architecture.Dim))
	}
	for b := range vectors {
		for a := range b {
			var dot float64
			for d := range vectors[a] {
				dot += vectors[a][d] * vectors[b][d]
			}
			h = append(h, dot)
		}
	}
	return h
}

// addCrossLayers applies DCN's cross layers to x0 and adds their output to the scores z.
func (r *referenceModel) addCrossLayers(z, x0 []float64) {
	x := x0
	for l := range r.spec.Architecture.CrossLayers {
		name := fmt.Sprintf("cross%d", l+1)
		var t []float64
		if r.spec.Architecture.Rank == 0 {
			t = r.applyDenseLayer(x, name, name+"_bias")
		} else {
			t = r.applyDenseLayer(r.applyDenseLayer(x, name+"_left", ""), name+"_right", name+"_bias")
		}
		next := make([]float64, len(x))
		for i := range next {
			next[i] = x0[i]*t[i] + x[i]
		}
		x = next
	}
	for c, v := range r.applyDenseLayer(x, "cross_head", "") {
		z[c] += v
	}
}

func (r *referenceModel) addPerceptronScores(z []float64, i int, h []float64) {
	a := &r.spec.Architecture
	for layer := range a.Hidden {
		name := fmt.Sprintf("hidden%d", layer+1)
		y := r.applyDenseLayer(h, name, name+"_bias")
		if a.LayerNorm {
			var mean, variance float64
			for _, v := range y {
				mean += v / float64(len(y))
			}
			for _, v := range y {
				variance += (v - mean) * (v - mean) / float64(len(y))
			}
			for u, v := range y {
				y[u] = r.tensor(name + "_gain")[u]*(v-mean)/math.Sqrt(variance+engine.NormEpsilon) + r.tensor(name + "_shift")[u]
			}
		}
		for u := range y {
			y[u] = max(0, y[u])
			if r.dropping && a.Dropout > 0 {
				if !engine.Keep(r.in.Keys[i], layer, u, float32(a.Dropout)) {
					y[u] = 0
				}
				y[u] /= 1 - a.Dropout
			}
		}
		h = y
	}
	for c, v := range r.applyDenseLayer(h, "head", "") {
		z[c] += v
	}
}

// evaluateExample returns the predictions and the loss of example i.
func (r *referenceModel) evaluateExample(i int) (pred []float64, loss float64) {
	z := r.scores(i)
	y := float64(r.in.Labels[i])
	switch r.spec.Architecture.Loss {
	case engine.LossLogistic:
		p := 1 / (1 + math.Exp(-z[0]))
		return []float64{p}, -y*math.Log(p) - (1-y)*math.Log(1-p)
	case engine.LossSquared:
		return z, (z[0] - y) * (z[0] - y) / 2
	case engine.LossHuber:
		delta := float64(float32(r.spec.Architecture.HuberDelta))
		d := math.Abs(z[0] - y)
		if d <= delta {
			return z, d * d / 2
		}
		return z, delta * (d - delta/2)
	default:
		var sum float64
		for _, v := range z {
			sum += math.Exp(v)
		}
		for _, v := range z {
			pred = append(pred, math.Exp(v)/sum)
		}
		return pred, -math.Log(pred[int(y)])
	}
}

// totalLoss returns the training loss Σ wᵢ·lossᵢ / N, with dropout applied.
func (r *referenceModel) totalLoss() float64 {
	r.dropping = true
	defer func() { r.dropping = false }()
	var sum float64
	for i := range r.in.N {
		_, loss := r.evaluateExample(i)
		w := 1.0
		if len(r.in.Weights) > 0 {
			w = float64(r.in.Weights[i])
		}
		sum += w * loss
	}
	return sum / float64(r.in.N)
}

// numericalGradient returns the derivatives of the total loss with respect to values, computed by central differences.
func (r *referenceModel) numericalGradient(values []float64) []float64 {
	const h = 1e-6
	g := make([]float64, len(values))
	for i, v := range values {
		values[i] = v + h
		up := r.totalLoss()
		values[i] = v - h
		g[i] = (up - r.totalLoss()) / (2 * h)
		values[i] = v
	}
	return g
}
