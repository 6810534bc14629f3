// Package foreign runs models that other libraries trained, from their files: ONNX, LightGBM text,
// and XGBoost JSON and UBJSON.
//
// Read validates a file and returns a Model, which describes its inputs and its output; Predict and
// Score run it. The package uses no native library and does no I/O. A file is treated as data: its
// ops come from a closed list, it opens no other file, and limits bound its resource use. Other
// kinds of file, such as pickles, are recognized by their first bytes, and the error gives the line
// of Python that exports them in a supported format.
//
// Invariant: a row's prediction does not depend on the other rows of its batch, bit for bit.
// Networks use the matrix products of internal/compute/kernel at the machine's best level, so processors
// with and without AVX2 may differ in the last digit.
//
// Trees are in forest, ONNX's graphs in onnx.
package foreign
