// Package optim implements the optimizers. A Rule is an optimizer as a pure function of one row: it takes the row's
// weights, its state and a gradient, and updates the weights and state in place. A block of a dense tensor is treated
// as a row.
//
// New returns the Rule that a spec names, with defaults filled in. The types are exported, so a program can also write
// FTRL{Alpha: 0.1, Beta: 1} directly. Init prepares the state of an untrained row, and Apply performs one update. Scale
// returns a schedule's factor for the learning rate, given the number of examples trained.
//
// The tests check these invariants for every Rule:
//
//   - The values of a row are updated independently, so splitting a row into parts gives the same bits.
//   - Finite inputs give finite outputs: a result that would overflow is clipped to the largest float32. NaN is
//     propagated; workers check gradients for it before they push. Decaying moments become 0 rather than denormal.
//   - Init changes no weight, and neither does an FTRL update with a gradient of zero.
//   - Nothing is allocated, and the bits depend only on the arguments: fused multiply-add is not used on any platform.
//
// The state is float32 like the weights. It is laid out group by group (all first moments, then all second moments),
// and belongs to the row's owner.
package optim
