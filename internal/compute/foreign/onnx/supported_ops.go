package onnx

import (
	"errors"
	"fmt"
	"math"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// A opBuilder builds the op for a node from the node's attributes. version is the opset version of the node's domain.
type opBuilder struct {
	least int // minimum number of inputs
	make  func(n *node, version int64) (op, error)
}

// opWithoutAttrs returns the maker of an op that has no attributes.
func opWithoutAttrs(least int, f func(m *runContext, in []*tensor) (*tensor, error)) opBuilder {
	return opBuilder{least, func(*node, int64) (op, error) { return singleOutputOp(f), nil }}
}

func identityOp(_ *runContext, in []*tensor) (*tensor, error) { return in[0], nil }

// supportedOps returns the supported ops, by domain and name.
func supportedOps() map[string]map[string]opBuilder {
	return map[string]map[string]opBuilder{
		"": {
			"Identity": opWithoutAttrs(1, identityOp), "Dropout": opWithoutAttrs(1, identityOp), "Constant": {0, makeConstant}, "ConstantOfShape": {1, makeConstantOfShape},
			"Cast": {1, makeCast}, "CastLike": opWithoutAttrs(2, func(m *runContext, in []*tensor) (*tensor, error) { return in[0].convertTo(in[1].kind) }),

			"Concat": {1, makeConcat}, "Expand": opWithoutAttrs(2, expand), "Flatten": {1, makeFlatten}, "Gather": {2, makeGather}, "Reshape": opWithoutAttrs(2, reshape), "Shape": {1, makeShape},
			"Slice": {1, makeSlice}, "Split": {1, makeSplit}, "Squeeze": {1, makeSqueeze}, "Transpose": {1, makeTranspose}, "Unsqueeze": {1, makeUnsqueeze},

			"Add": arithmeticOp(add[float32], add[float64], add[int64]), "Sub": arithmeticOp(sub[float32], sub[float64], sub[int64]),
			"Mul": arithmeticOp(mul[float32], mul[float64], mul[int64]), "Div": arithmeticOp(div[float32], div[float64], divInts),
			"Max": {1, variadicOp(arithmeticOp(maxOf[float32], maxOf[float64], maxOf[int64]))}, "Min": {1, variadicOp(arithmeticOp(minOf[float32], minOf[float64], minOf[int64]))},
			"Sum": {1, variadicOp(arithmeticOp(add[float32], add[float64], add[int64]))}, "Pow": opWithoutAttrs(2, powOp), "Mod": {2, makeMod}, "PRelu": arithmeticOp(leakyReLU[float32], leakyReLU[float64], nil),
			"Less": comparisonOp(less), "LessOrEqual": comparisonOp(less | equal), "Greater": comparisonOp(greater), "GreaterOrEqual": comparisonOp(greater | equal), "Equal": comparisonOp(equal),
			"And": logicalOp(func(x, y int64) int64 { return x & y }), "Or": logicalOp(func(x, y int64) int64 { return x | y }), "Xor": logicalOp(func(x, y int64) int64 { return x ^ y }),
			"Not": opWithoutAttrs(1, not), "Where": opWithoutAttrs(3, where), "IsNaN": opWithoutAttrs(1, isNaN), "IsInf": {1, makeIsInf}, "Clip": {1, makeClip},

			"Abs": unaryOp(math.Abs), "Ceil": unaryOp(math.Ceil), "Erf": unaryOp(erf), "Exp": unaryOp(kernel.Exp), "Floor": unaryOp(math.Floor), "Log": unaryOp(kernel.Log), "Neg": unaryOp(func(x float64) float64 { return -x }),
			"Reciprocal": unaryOp(func(x float64) float64 { return 1 / x }), "Round": unaryOp(math.RoundToEven), "Sigmoid": unaryOp(sigmoid), "Sign": unaryOp(sign), "Softplus": unaryOp(softplus),
			"Softsign": unaryOp(func(x float64) float64 { return x / (1 + math.Abs(x)) }), "Sqrt": unaryOp(math.Sqrt), "Tanh": unaryOp(tanh),
			"HardSwish": unaryOp(func(x float64) float64 { return x * min(max(x/6+0.5, 0), 1) }), "Mish": unaryOp(func(x float64) float64 { return x * tanh(softplus(x)) }),
			"Relu": opWithoutAttrs(1, relu), "Gelu": {1, makeGelu}, "Elu": activationOp(1, func(x, a float64) float64 { return a * (kernel.Exp(x) - 1) }),
			"Celu": activationOp(1, func(x, a float64) float64 { return a * (kernel.Exp(x/a) - 1) }), "LeakyRelu": activationOp(0.01, func(x, a float64) float64 { return a * x }),
			"Selu": {1, makeSelu}, "HardSigmoid": {1, makeHardSigmoid},

			"MatMul": opWithoutAttrs(2, matMul), "Gemm": {2, makeGemm}, "Softmax": {1, makeSoftmax(false)}, "LogSoftmax": {1, makeSoftmax(true)}, "ArgMax": {1, makeArgMax(1)}, "ArgMin": {1, makeArgMax(-1)},
			"ReduceSum": reduce(sums), "ReduceMean": reduce(means), "ReduceMax": reduce(maxima), "ReduceMin": reduce(minima), "ReduceProd": reduce(products), "ReduceL1": reduce(absolutes),
			"ReduceL2": reduce(lengths), "ReduceSumSquare": reduce(squares), "ReduceLogSumExp": reduce(logSums), "ReduceLogSum": reduce(sumLogs),
			"BatchNormalization": {5, makeBatchNorm}, "LayerNormalization": {2, makeLayerNorm}, "LpNormalization": {1, makeLpNorm},
		},
		mlDomain: {
			"TreeEnsembleClassifier": {1, makeTreeEnsemble}, "TreeEnsembleRegressor": {1, makeTreeEnsemble}, "LinearClassifier": {1, makeLinearModel}, "LinearRegressor": {1, makeLinearModel},
			"Scaler": {1, makeScaler}, "Normalizer": {1, makeNormalizer}, "Imputer": {1, makeImputer}, "Binarizer": {1, makeBinarizer}, "OneHotEncoder": {1, makeOneHot},
			"LabelEncoder": {1, makeLabelEncoder}, "ArrayFeatureExtractor": opWithoutAttrs(2, arrayFeatureExtractor), "FeatureVectorizer": opWithoutAttrs(1, featureVectorizer), "ZipMap": opWithoutAttrs(1, identityOp),
		},
	}
}

func makeConstant(n *node, _ int64) (op, error) {
	var t *tensor
	for name, a := range n.attrs {
		switch name {
		case "value":
			t = a.t
		case "value_float":
			t = floatTensor(nil, []float32{a.f})
		case "value_floats":
			t = floatTensor([]int{len(a.floats)}, a.floats)
		case "value_int":
			t = intTensor(int64s, nil, []int64{a.i})
		case "value_ints":
			t = intTensor(int64s, []int{len(a.ints)}, a.ints)
		case "value_string":
			t = &tensor{kind: texts, s: []string{a.s}}
		case "value_strings":
			t = &tensor{kind: texts, shape: []int{len(a.strings)}, s: a.strings}
		}
	}
	if t == nil {
		return nil, errors.New("it has no value")
	}
	return singleOutputOp(func(*runContext, []*tensor) (*tensor, error) { return t, nil }), nil
}

func makeConstantOfShape(n *node, _ int64) (op, error) {
	v := n.attrs["value"].t
	if v == nil {
		v = floatTensor([]int{1}, []float32{0})
	}
	if v.len() != 1 {
		return nil, fmt.Errorf("its value has shape %v, but must be a single element", v.shape)
	}
	return singleOutputOp(func(m *runContext, in []*tensor) (*tensor, error) {
		to := tensorToInts(in[0])
		m.chargeElementBudgetForShape(to)
		return v.gather(to, make([]int, elementCount(to))), nil
	}), nil
}

// chargeElementBudgetForShape calls spend for a tensor whose shape comes from the file, guarding against overflow.
func (m *runContext) chargeElementBudgetForShape(shape []int) {
	n := 1
	for _, d := range shape {
		if d < 0 || d > 0 && n > m.left/d {
			panic(errBudget)
		}
		n *= d
	}
	m.chargeElementBudget(n)
}

func makeCast(n *node, _ int64) (op, error) {
	to := elementType(n.attrs["to"].i)
	switch to {
	case float, double, int32s, int64s, bools, texts:
		return singleOutputOp(func(_ *runContext, in []*tensor) (*tensor, error) { return in[0].convertTo(to) }), nil
	}
	return nil, fmt.Errorf("to %v", to)
}

// tensorMismatchError returns the error for two tensors whose types or shapes are incompatible.
func tensorMismatchError(a, b *tensor) error {
	return fmt.Errorf("%v %v and %v %v are incompatible", a.kind, a.shape, b.kind, b.shape)
}

// floatAttr returns a float attribute, or the given default if the node lacks it.
func (n *node) floatAttr(name string, otherwise float64) float64 {
	if a, ok := n.attrs[name]; ok {
		return float64(a.f)
	}
	return otherwise
}

func (n *node) intAttr(name string, otherwise int64) int64 {
	if a, ok := n.attrs[name]; ok {
		return a.i
	}
	return otherwise
}
