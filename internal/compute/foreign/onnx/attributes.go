package onnx

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

const treeAttributes = "nodes_* base_values base_values_as_tensor post_transform "

// attributes lists, by op, the attributes that are implemented or that do not affect the types and outputs computed
// here. A trailing * matches any suffix. The key Reduce stands for all reductions.
var attributes = map[string]string{
	"ArgMax": "axis keepdims select_last_index", "ArgMin": "axis keepdims select_last_index", "BatchNormalization": "epsilon momentum training_mode",
	"Cast": "to saturate round_mode", "CastLike": "saturate round_mode", "Celu": "alpha", "Clip": "min max", "Concat": "axis", "Constant": "value value_*",
	"ConstantOfShape": "value", "Dropout": "ratio seed", "Elu": "alpha", "Flatten": "axis", "Gather": "axis", "Gelu": "approximate",
	"Gemm": "alpha beta transA transB", "HardSigmoid": "alpha beta", "IsInf": "detect_negative detect_positive",
	"LayerNormalization": "axis epsilon stash_type", "LeakyRelu": "alpha", "LogSoftmax": "axis", "LpNormalization": "axis p", "Mod": "fmod",
	"Reduce": "axes keepdims noop_with_empty_axes", "Reshape": "allowzero", "Selu": "alpha gamma", "Shape": "start end", "Slice": "starts ends axes",
	"Softmax": "axis", "Split": "axis split num_outputs", "Squeeze": "axes", "Transpose": "perm", "Unsqueeze": "axes",

	"Binarizer": "threshold", "FeatureVectorizer": "inputdimensions", "Imputer": "imputed_value_* replaced_value_*",
	"LabelEncoder": "keys_* values_* default_* classes_strings", "LinearClassifier": "classlabels_* coefficients intercepts multi_class post_transform",
	"LinearRegressor": "coefficients intercepts post_transform targets", "Normalizer": "norm", "OneHotEncoder": "cats_* zeros", "Scaler": "offset scale",
	"TreeEnsembleClassifier": treeAttributes + "class_* classlabels_*", "TreeEnsembleRegressor": treeAttributes + "target_* n_targets aggregate_function",
	"ZipMap": "classlabels_*",
}

// checkSupported returns an error if a step has an attribute or a mode that is not implemented.
func (c *compiler) checkSupported(s *compiledNode) error {
	n := s.node
	known := strings.Fields(attributes[n.op])
	if strings.HasPrefix(n.op, "Reduce") {
		known = strings.Fields(attributes["Reduce"])
	}
	for _, name := range slices.Sorted(maps.Keys(n.attrs)) {
		if !slices.ContainsFunc(known, func(k string) bool {
			prefix, open := strings.CutSuffix(k, "*")
			return name == k || open && strings.HasPrefix(name, prefix)
		}) {
			return fmt.Errorf("attribute %.40q of op %s is not implemented", name, n.op)
		}
	}
	training := n.intAttr("training_mode", 0) != 0
	if n.op == "Dropout" && len(s.in) > 2 && s.in[2] >= 0 {
		mode := c.fixed[s.in[2]]
		training = mode == nil || !slices.Equal(mode.i, []int64{0})
	}
	if training {
		return fmt.Errorf("op %s is in training mode: call model.eval() before the export", n.op)
	}
	return nil
}
