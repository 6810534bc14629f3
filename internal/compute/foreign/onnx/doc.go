// Package onnx runs the ONNX graphs that scikit-learn, LightGBM, XGBoost, CatBoost and PyTorch
// export: pipelines, trees, linear models and small networks.
//
// Read validates a file and returns a Graph. Every op must be in a closed list (supported_ops.go). Constants
// are folded, and steps that only compute the class label are dropped. Run evaluates rows. A row's
// result is bit-identical in any batch; Read tests that on a few rows and refuses a graph whose
// rows depend on each other.
//
// A value that cannot be computed for a row, such as the embedding of an unknown category, is NaN,
// like a missing value. Errors of Run concern the graph, not rows.
package onnx
