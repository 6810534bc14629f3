package engine

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Names of the loss functions.
const (
	LossLogistic = "logistic" // log loss ln(1+eᶻ) - y·z, for logit z and label y; predictions are probabilities
	LossSquared  = "squared"  // squared loss ½(p-y)², for prediction p and label y
	LossHuber    = "huber"    // Huber loss of the residual r = p-y: ½r² if |r| ≤ δ, otherwise δ(|r|-½δ)
	LossSoftmax  = "softmax"  // cross-entropy of the class y; predictions are probabilities
)

// Plan describes the architecture of a spec: its parameters, their layout, and the parts of the model that use them.
// All drivers use the same plan, so one driver can serve parameters that another trained.
//
// An example's scores z, one for each output, are the sum of a bias and of the parts that are not nil. Let xⱼ be the value of the
// example's j-th id, r that id's row, and d the dense numbers:
//
//	Wide  z += Σⱼ xⱼ·r[:K]  +  Σ_w d[w]·dense[w,:]
//	FM    the same, and for each output c, over the k factors f of all ids and dense numbers,
//	      z[c] += ½ Σ_f ((Σⱼ xⱼ·v[c,f])² - Σⱼ (xⱼ·v[c,f])²), which is Σ_{i<j} <vᵢ,vⱼ>·xᵢ·xⱼ
//	      (Rendle, ICDM 2010); an id that occurs twice counts as two features
//	Deep  h₀ = for each field the sum of xⱼ·embedding, then d;  hₗ₊₁ = relu(hₗ·Wₗ + bₗ);
//	      z += h_last·head. With layer norm, relu is applied to gain·n(hₗ·Wₗ + bₗ) + shift, where n
//	      normalizes each example's layer to mean 0 and variance 1 (Ba et al., 2016). In training,
//	      dropout zeroes a fraction of each hₗ₊₁ and divides the rest by the fraction kept
//	      (Srivastava et al., JMLR 2014); see Keep.
//
// DLRM gives the deep part a different input h₀:
//
//	DLRM  with v₀ = bottom layers of d, and vᵢ each field's Σⱼ xⱼ·embedding: h₀ = v₀, then
//	      <vᵢ,vⱼ> for i < j in order of j, then i (Naumov et al., 2019)
//
// DCN adds cross layers in parallel to the deep part, on the same input:
//
//	DCN   x₀ = h₀;  xₗ₊₁ = x₀ ⊙ (xₗ·Wₗ + bₗ) + xₗ;  z += x_last·cross_head, where Wₗ is a full matrix
//	      or a low-rank product Uₗ·Vₗ (Wang et al., WWW 2021)
//
// A Plan is immutable.
type Plan struct {
	Shape      Shape
	Kind       string
	Loss       string
	HuberDelta float32
	Precision  kernel.Precision // precision of the operands in the matrix products of hidden and cross layers
	Outputs    int              // number of outputs per example, written K: the number of classes with softmax loss, otherwise 1

	Tables  []tidemill.TableSpec
	Tensors []tidemill.TensorSpec
	Uses    [][]bool // Uses[table][field] is true if the field looks up rows in the table

	Bias int   // index of the bias tensor [K]
	Wide *Wide // linear part of the model; nil if there is none, or if the factorisation machine includes it
	FM   *FM
	Deep *Deep

	Interaction *DotInteractionLayer // DLRM's interaction layer, which produces the input of Deep
	Cross       *Cross               // DCN's cross layers
	Attention   *Attention           // attention parameters; nil if no field is attended
}

// Wide is the linear part of a model. Table and Dense index the plan's tables and tensors. Table is -1 if there are no
// sparse fields, and Dense is -1 if there are no dense numbers.
type Wide struct {
	Table int // table with K weights per row
	Dense int // tensor of the dense numbers' weights, [Width × K]
}

// FM is a factorisation machine. A row of its table holds K linear weights, then K×Dim factors. Unused indexes are -1,
// as in Wide.
type FM struct {
	Dim          int // number of factors per output
	Table        int // table with K·(1+Dim) values per row
	Dense        int // tensor of the dense numbers' linear weights, [Width × K]
	DenseFactors int // tensor of the dense numbers' factors, [Width × K·Dim]
}

// Deep is a multi-layer perceptron over embeddings and dense numbers.
type Deep struct {
	Table  int   // embedding table; -1 if no field is embedded
	Fields []int // indexes of the embedded fields, in ascending order
	Skip   int   // position of the embedding in a row
	Dim    int   // length of the embedding
	In     int   // input width: len(Fields)·Dim + Width, or DotInteractionLayer.Out for DLRM
	Layers []Layer
	Head   int // output weight tensor, [Layers[last].Out × K]
	// Dropout is the fraction of each layer's outputs that is set to 0 in training.
	Dropout float32
}

// Layer is one hidden layer.
type Layer struct {
	In, Out      int
	Weight, Bias int // indexes of the weight tensor of In × Out values and the bias tensor of Out values
	Gain, Shift  int // indexes of the layer norm tensors of Out values; -1 without layer norm
}

// NormEpsilon is added to the variance that layer norm divides by.
const NormEpsilon = 1e-5

// DotInteractionLayer is DLRM's layer of pairwise dot products. If a plan has one, its Deep has no table and no fields.
type DotInteractionLayer struct {
	Table  int   // embedding table; -1 if there are no fields
	Fields []int // indexes of all sparse fields
	Dim    int
	Bottom []Layer // layers over the dense numbers, ending with width Dim; empty if there are no dense numbers
	// Vectors is the number of interacting vectors: one per field, plus one if there are bottom layers.
	Vectors int
	Out     int // output width: Vectors·(Vectors-1)/2, plus Dim if there are bottom layers
}

// Cross is DCN's stack of cross layers. It has the same input as Deep.
type Cross struct {
	Layers []CrossLayer
	Head   int // output weight tensor, [In × K]
}

// CrossLayer is one cross layer. It has one full weight matrix, or two low-rank factors.
type CrossLayer struct {
	Rank        int // rank of the factors; 0 for a full weight matrix
	Weight      int // full weight tensor [In × In]; -1 for a low-rank layer
	Left, Right int // factor tensors [In × Rank] and [Rank × In]; -1 for a full-rank layer
	Bias        int // index of the bias tensor of In values
}

// Keep reports whether dropout keeps a unit of a layer for the example with the given key. It is a pure function, so an
// example keeps the same units on whichever worker trains it.
func Keep(key uint64, layer, unit int, rate float32) bool {
	u := tidemill.Mix(key ^ tidemill.Mix(uint64(layer+1)<<32|uint64(unit)))
	return float32(u>>40)/(1<<24) >= rate
}

// Defaults and limits of an architecture.
const (
	defaultDim         = 8
	defaultInitScale   = 0.01
	defaultHuberDelta  = 1
	defaultCrossLayers = 3
	maxDim             = 1 << 12
	maxHidden          = 1 << 16
	maxLayers          = 32
	maxTensor          = 1 << 28 // maximum number of values in a tensor (1 GiB)
)

// NewPlan lays out the parameters of s for features of the given shape. It rejects an invalid spec with
// tidemill.ErrInvalid.
//
// The list below shows the tables and tensors of each kind, with K outputs, Width dense numbers and k =
// Architecture.Dim. A table is omitted if no field uses it, and a tensor if it would be empty.
//
//	linear, logistic, softmax  weights K; dense [Width,K]
//	fm                         factors K(1+k); dense [Width,K], dense_factors [Width,K·k]
//	mlp                        embeddings k; hidden1 [In,h₁], hidden1_bias [h₁], …, head [h,K]
//	wide_deep                  wide K over all fields, embeddings k over the fields that are not
//	                           crosses; dense, and mlp's tensors
//	deepfm                     fm's parameters, whose factors serve as embeddings; mlp's tensors
//	dlrm                       embeddings k; bottom1 [Width,b₁], bottom1_bias, …, and mlp's tensors
//	dcn                        mlp's parameters; cross1 [In,In] or cross1_left [In,r] and cross1_right
//	                           [r,In], cross1_bias [In], …, cross_head [In,K]
//
// Every kind also has the tensor bias [K]. With layer norm, each hidden layer also has hidden1_gain and hidden1_shift
// [h₁]. Attended fields add the tensors attention and attention_positions; see Attention.
func NewPlan(s *tidemill.Spec, shape Shape) (*Plan, error) {
	a := s.Architecture
	p := &Plan{Shape: shape, Kind: a.Kind, HuberDelta: float32(a.HuberDelta)}
	if shape.Fields < 0 || shape.Width < 0 || len(shape.IsCross) != shape.Fields {
		return nil, tidemill.Invalid("engine: shape of %d fields and %d dense numbers has %d IsCross entries",
			"", shape.Fields, shape.Width, len(shape.IsCross))
	}
	if !slices.Contains(planned, a.Kind) {
		return nil, unknownNameError("architecture kind", a.Kind, planned)
	}
	if err := p.setLoss(s); err != nil {
		return nil, err
	}
	dim, hidden, err := layerSizes(a)
	if err != nil {
		return nil, err
	}

	scale := cmp.Or(a.InitScale, defaultInitScale)
	if !(scale > 0 && scale <= 1e3) {
		return nil, tidemill.Invalid("architecture.init_scale is %v", "give a positive number, such as 0.01", a.InitScale)
	}
	if !(a.Dropout >= 0 && a.Dropout < 1) {
		return nil, tidemill.Invalid("architecture.dropout is %v", "give a fraction below 1, such as 0.1", a.Dropout)
	}
	if p.Precision, err = kernelPrecision(a.Precision); err != nil {
		return nil, err
	}
	initial := tidemill.Init{Kind: tidemill.InitNormal, Scale: float32(scale)}
	switch a.Init {
	case "", tidemill.Normal:
	case tidemill.Uniform:
		initial = tidemill.Init{Kind: tidemill.InitUniform, Scale: float32(math.Sqrt(3) * scale)}
	default:
		return nil, unknownNameError("distribution", a.Init, []string{tidemill.Normal, tidemill.Uniform})
	}
	b := planBuilder{Plan: p, maxRows: s.Train.MaxRows, initial: initial, norm: a.LayerNorm, dropout: float32(a.Dropout), zeroOutput: !s.Former.ZeroStart}
	switch a.Kind {
	case tidemill.Linear, tidemill.Logistic, tidemill.Softmax:
		b.addWideWeights("weights")
	case tidemill.FM:
		b.addFM(dim)
	case tidemill.MLP:
		err = b.addDeepLayers(b.addEmbeddings(dim, func(int) bool { return true }), hidden)
	case tidemill.WideDeep:
		b.addWideWeights("wide")
		err = b.addDeepLayers(b.addEmbeddings(dim, func(f int) bool { return !shape.IsCross[f] }), hidden)
	case tidemill.DeepFM:
		b.addFM(dim)
		d := &Deep{Table: p.FM.Table, Skip: p.Outputs, Dim: p.Outputs * dim}
		for f := range shape.Fields {
			d.Fields = append(d.Fields, f)
		}
		err = b.addDeepLayers(d, hidden)
	case tidemill.DLRM:
		err = b.addDLRM(dim, a.Bottom, hidden)
	case tidemill.DCN:
		if err = b.addDeepLayers(b.addEmbeddings(dim, acceptAllFields), hidden); err == nil {
			err = b.addCrossLayers(a.CrossLayers, a.Rank)
		}
	}
	if err == nil {
		err = b.addAttention()
	}
	if err != nil {
		return nil, err
	}
	p.Bias = b.addTensor(BiasTensor, tidemill.Init{}, p.Outputs)
	for _, t := range p.Tensors {
		if t.Len() > maxTensor {
			return nil, tidemill.Invalid("tensor %s of shape %v has more than %d values",
				"use smaller hidden layers, a smaller dim or fewer features", t.Name, t.Shape, maxTensor)
		}
	}
	return p, nil
}

// setLoss chooses the loss and the number of outputs.
func (p *Plan) setLoss(s *tidemill.Spec) error {
	label := cmp.Or(s.Label.Type, tidemill.Binary)
	natural := map[string]string{
		tidemill.Binary: LossLogistic, tidemill.Regression: LossSquared, tidemill.Multiclass: LossSoftmax,
	}
	byLabel, ok := natural[label]
	if !ok {
		return unknownNameError("label type", label, []string{tidemill.Binary, tidemill.Regression, tidemill.Multiclass})
	}
	p.Loss = cmp.Or(s.Architecture.Loss, byLabel)
	losses := []string{LossLogistic, LossSquared, LossHuber, LossSoftmax}
	if !slices.Contains(losses, p.Loss) {
		return unknownNameError("loss", p.Loss, losses)
	}
	switch {
	case (p.Loss == LossSoftmax) != (label == tidemill.Multiclass):
		return tidemill.Invalid("loss %s does not fit a label of type %s", fmt.Sprintf("use loss %s, or leave it out", byLabel),
			p.Loss, label)
	case p.Loss == LossLogistic && label != tidemill.Binary:
		return tidemill.Invalid("loss logistic needs labels of 0 and 1, and the label type is %s",
			"use loss squared or huber, or a binary label", label)
	case p.Kind == tidemill.Logistic && p.Loss != LossLogistic:
		return tidemill.Invalid("architecture kind logistic does not support loss %s", "use kind linear, or a binary label", p.Loss)
	case p.Kind == tidemill.Softmax && p.Loss != LossSoftmax:
		return tidemill.Invalid("architecture kind softmax does not support loss %s",
			"use kind linear or logistic, or label type multiclass", p.Loss)
	}
	p.Outputs = 1
	if p.Loss == LossSoftmax {
		p.Outputs = p.Shape.Outputs
		if p.Outputs < 2 || p.Outputs > maxDim {
			return tidemill.Invalid("the multiclass label has %d classes", fmt.Sprintf("list 2 to %d classes", maxDim), p.Outputs)
		}
	}
	if s.Architecture.HuberDelta == 0 {
		p.HuberDelta = defaultHuberDelta
	}
	if !(p.HuberDelta > 0) || math.IsInf(float64(p.HuberDelta), 1) {
		return tidemill.Invalid("architecture.huber_delta is %v", "give a positive number", s.Architecture.HuberDelta)
	}
	return nil
}

// kernelPrecision returns the kernel precision for a precision name in a spec.
func kernelPrecision(name string) (kernel.Precision, error) {
	switch name {
	case "", tidemill.Float32, tidemill.TF32:
		return kernel.Float32, nil
	case tidemill.BFloat16:
		return kernel.BFloat16, nil
	}
	return 0, unknownNameError("precision", name, []string{tidemill.Float32, tidemill.BFloat16, tidemill.TF32})
}

// layerSizes returns the dimension of factors and embeddings and the widths of hidden layers.
func layerSizes(a tidemill.Architecture) (dim int, hidden []int, err error) {
	if dim = a.Dim; dim == 0 {
		dim = defaultDim
	}
	if dim < 1 || dim > maxDim {
		return 0, nil, tidemill.Invalid("architecture.dim is %d", fmt.Sprintf("give 1 to %d", maxDim), dim)
	}
	if hidden = slices.Clone(a.Hidden); len(hidden) == 0 {
		hidden = []int{64, 32}
	}
	return dim, hidden, validateWidths("hidden", hidden)
}

// validateWidths validates a list of layer widths. key names the list in error messages.
func validateWidths(key string, layers []int) error {
	if len(layers) > maxLayers {
		return tidemill.Invalid("architecture.%s has %d layers", fmt.Sprintf("give at most %d", maxLayers), key, len(layers))
	}
	for _, h := range layers {
		if h < 1 || h > maxHidden {
			return tidemill.Invalid("architecture.%s has a layer of %d units", fmt.Sprintf("give 1 to %d", maxHidden), key, h)
		}
	}
	return nil
}

func unknownNameError(what, name string, known []string) error {
	remedy := fmt.Sprintf("use one of %v", known)
	if near := tidemill.Nearest(name, known); near != "" && name != "" {
		remedy = "did you mean " + near + "?"
	}
	return tidemill.Invalid("unknown %s %q", remedy, what, name)
}

// planBuilder adds parts to a plan.
type planBuilder struct {
	*Plan
	maxRows    int64
	initial    tidemill.Init // initializer of factors and embeddings
	norm       bool          // true if hidden layers use layer norm
	zeroOutput bool          // true if output weights start at 0, so that a new model predicts the baseline
	dropout    float32
}

// addTable adds a table over the chosen fields, or returns -1 when there are none.
func (b *planBuilder) addTable(name string, dim int, init tidemill.Init, uses func(f int) bool) int {
	fields := make([]bool, b.Shape.Fields)
	for f := range fields {
		fields[f] = uses(f)
	}
	if !slices.Contains(fields, true) {
		return -1
	}
	b.Tables = append(b.Tables, tidemill.TableSpec{Name: name, Dim: dim, Init: init, MaxRows: b.maxRows})
	b.Uses = append(b.Uses, fields)
	return len(b.Tables) - 1
}

// addTensor adds a tensor, or returns -1 when it would be empty.
func (b *planBuilder) addTensor(name string, init tidemill.Init, shape ...int) int {
	t := tidemill.TensorSpec{Name: name, Shape: shape, Init: init}
	if t.Len() == 0 {
		return -1
	}
	b.Tensors = append(b.Tensors, t)
	return len(b.Tensors) - 1
}

func acceptAllFields(int) bool { return true }

func (b *planBuilder) addWideWeights(table string) {
	b.Wide = &Wide{
		Table: b.addTable(table, b.Outputs, tidemill.Init{}, acceptAllFields),
		Dense: b.addTensor("dense", tidemill.Init{}, b.Shape.Width, b.Outputs),
	}
}

func (b *planBuilder) addFM(dim int) {
	k := b.Outputs
	row := b.initial
	row.From = k
	b.FM = &FM{
		Dim:          dim,
		Table:        b.addTable("factors", k*(1+dim), row, acceptAllFields),
		Dense:        b.addTensor("dense", tidemill.Init{}, b.Shape.Width, k),
		DenseFactors: b.addTensor("dense_factors", b.initial, b.Shape.Width, k*dim),
	}
}

// addEmbeddings returns a Deep with a table of its own over the chosen fields.
func (b *planBuilder) addEmbeddings(dim int, uses func(f int) bool) *Deep {
	d := &Deep{Dim: dim}
	for f := range b.Shape.Fields {
		if uses(f) {
			d.Fields = append(d.Fields, f)
		}
	}
	d.Table = b.addTable("embeddings", dim, b.initial, uses)
	return d
}

// addDeepLayers adds the hidden layers and the head on top of d's embeddings. ReLU layers start with normal weights of variance
// 2/In (He et al., ICCV 2015) and zero biases. outputWeightInit initializes the head.
func (b *planBuilder) addDeepLayers(d *Deep, hidden []int) error {
	if b.Interaction == nil {
		d.In = len(d.Fields)*d.Dim + b.Shape.Width
	}
	if d.In == 0 {
		return tidemill.Invalid("architecture kind %s has no input for its hidden layers",
			"add a feature that is not a cross", b.Kind)
	}
	d.Layers, d.Dropout = b.addReLULayers("hidden", d.In, hidden, b.norm), b.dropout
	in := hidden[len(hidden)-1]
	d.Head = b.addTensor("head", b.outputWeightInit(in), in, b.Outputs)
	b.Deep = d
	return nil
}

// outputWeightInit returns the initializer for weights that feed the scores without a further activation: zero if
// b.zeroOutput is set, otherwise normal with variance 1/in.
func (b *planBuilder) outputWeightInit(in int) tidemill.Init {
	if b.zeroOutput {
		return tidemill.Init{}
	}
	return tidemill.Init{Kind: tidemill.InitNormal, Scale: float32(math.Sqrt(1 / float64(in)))}
}

// addReLULayers adds a stack of ReLU layers.
func (b *planBuilder) addReLULayers(name string, in int, widths []int, norm bool) []Layer {
	var layers []Layer
	for i, out := range widths {
		name := fmt.Sprintf("%s%d", name, i+1)
		he := tidemill.Init{Kind: tidemill.InitNormal, Scale: float32(math.Sqrt(2 / float64(in)))}
		l := Layer{
			In: in, Out: out,
			Weight: b.addTensor(name, he, in, out),
			Bias:   b.addTensor(name+"_bias", tidemill.Init{}, out),
			Gain:   -1, Shift: -1,
		}
		if norm {
			l.Gain = b.addTensor(name+"_gain", tidemill.Init{Kind: tidemill.InitConstant, Scale: 1}, out)
			l.Shift = b.addTensor(name+"_shift", tidemill.Init{}, out)
		}
		layers = append(layers, l)
		in = out
	}
	return layers
}

// addDLRM adds DLRM's bottom layers and its deep part over the interactions.
func (b *planBuilder) addDLRM(dim int, bottom, hidden []int) error {
	x := &DotInteractionLayer{Dim: dim}
	for f := range b.Shape.Fields {
		x.Fields = append(x.Fields, f)
	}
	x.Table = b.addTable("embeddings", dim, b.initial, acceptAllFields)
	x.Vectors = len(x.Fields)
	if b.Shape.Width > 0 {
		if len(bottom) == 0 {
			bottom = []int{64}
		}
		if err := validateWidths("bottom", bottom); err != nil {
			return err
		}
		x.Bottom = b.addReLULayers("bottom", b.Shape.Width, append(slices.Clone(bottom), dim), false)
		x.Vectors++
		x.Out = dim
	}
	x.Out += x.Vectors * (x.Vectors - 1) / 2
	if x.Out == 0 {
		return tidemill.Invalid("architecture kind dlrm has too few features to compute interactions", "add a second feature")
	}
	b.Interaction = x
	return b.addDeepLayers(&Deep{Table: -1, In: x.Out}, hidden)
}

// addCrossLayers adds DCN's cross layers on the deep part's input.
func (b *planBuilder) addCrossLayers(layers, rank int) error {
	layers = cmp.Or(layers, defaultCrossLayers)
	in := b.Deep.In
	switch {
	case layers < 1 || layers > maxLayers:
		return tidemill.Invalid("architecture.cross_layers is %d", fmt.Sprintf("give 1 to %d", maxLayers), layers)
	case rank < 0 || rank > maxDim:
		return tidemill.Invalid("architecture.rank is %d", fmt.Sprintf("give 0 to %d", maxDim), rank)
	}
	begin := tidemill.Init{Kind: tidemill.InitNormal, Scale: float32(math.Sqrt(1 / float64(max(1, rank))))}
	b.Cross = &Cross{}
	for i := range layers {
		name := fmt.Sprintf("cross%d", i+1)
		l := CrossLayer{Rank: rank, Weight: -1, Left: -1, Right: -1}
		if rank == 0 {
			l.Weight = b.addTensor(name, b.outputWeightInit(in), in, in)
		} else {
			l.Left = b.addTensor(name+"_left", b.outputWeightInit(in), in, rank)
			l.Right = b.addTensor(name+"_right", begin, rank, in)
		}
		l.Bias = b.addTensor(name+"_bias", tidemill.Init{}, in)
		b.Cross.Layers = append(b.Cross.Layers, l)
	}
	b.Cross.Head = b.addTensor("cross_head", b.outputWeightInit(in), in, b.Outputs)
	return nil
}

// MustFit panics unless the shapes of a stepper's arguments match the plan and each other. It costs a few comparisons
// per batch, and assumes that in satisfies Inputs.Check. The panic message begins with the engine name.
func (p *Plan) MustFit(engine string, in *Inputs, look []Lookup, params *Params) {
	if in.Fields != p.Shape.Fields || in.Width != p.Shape.Width {
		panic(engine + ": inputs do not have the shape that the model was compiled for")
	}
	if len(look) != len(p.Tables) || len(params.Rows) != len(p.Tables) || len(params.Dense) != len(p.Tensors) {
		panic(engine + ": lookups or parameters do not match the model's tables and tensors")
	}
	for t, spec := range p.Tables {
		if len(look[t].Index) != len(in.IDs) || len(params.Rows[t]) != len(look[t].Unique)*spec.Dim {
			panic(engine + ": table " + spec.Name + ": lookup or rows do not match the inputs")
		}
	}
	for k := range p.Tensors {
		if len(params.Dense[k]) != p.Tensors[k].Len() {
			panic(engine + ": tensor " + p.Tensors[k].Name + " has the wrong length")
		}
	}
}
