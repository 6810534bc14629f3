// Package kernel holds the float32 inner loops of engines and optimizers. It provides vector and matrix products (Dot,
// Axpy, FactorGrad, and Gemm's NN, NT and TN), and functions that turn scores into predictions and losses (Sigmoid,
// LogLoss, Softmax, ReLU).
//
// The products are methods of Level, the instruction level that the caller chooses from SupportedLevels. Generic is plain Go;
// the others use assembly that the module in gen generates. With the build tag noasm, only Generic is available.
//
// Panels is a right operand that is packed once for many products, in float32 or rounded to bfloat16. Gemm's Dense,
// Back and WeightGrad use it to compute a layer and its gradients.
//
// Invariant: the bits of a result depend only on the level and the arguments. They do not depend on the number of
// threads, on other rows in the batch, or on other features of the processor. Three rules ensure this:
//   - Each function's comment states its order of summation, and blocking preserves that order.
//   - Plain Go code rounds each product by an explicit conversion before adding it, so that the compiler cannot fuse
//     the two operations (as on arm64 or GOAMD64=v3). The other levels always fuse them.
//   - Exp, Log, Log1p and CosPi are implemented here, because math.Exp uses fused instructions on only some processors
//     of an architecture.
//
// The destination is the first argument. Lengths are checked on entry; a wrong length is a programming error and causes
// a panic. Nothing is allocated, and NaN propagates. Unless a comment states otherwise, the destination must not
// overlap a source.
//
// Every function has a plain Go loop, which is the reference for testing the other levels.
//
//go:generate go run -C gen . -pkg kernel -out ../asm_amd64.s -stubs ../asm_amd64.go
package kernel
