package kernel

import (
	"math"
	"unsafe"
)

// # Vectorised optimizers
//
// In plain Go, a DeepFM's updates took as long as its matrix products. All six optimizers, and Adagrad with a boost, therefore have AVX2
// and AVX-512 kernels. They round each operation as the Go code does, never fuse, and preserve NaN. All levels give identical results, so
// parameter servers need no numeric profile.
//
// Rejected:
//   - Fused multiply-add. It is 10 % faster at best, and servers would need a profile.
//   - Approximate reciprocal square roots. Their results differ between CPUs.

// Hyper holds an optimizer's hyper-parameters, in the order listed at its Update constant.
type Hyper [12]float32

// Update identifies the vectorized loop of an optimizer in ps/optim, whose plain Go code defines the result. No
// multiplication is fused with an addition, so the bits are the same at every level.
type Update uint8

// The supported updates. Each comment lists the optimizer's state and hyper-parameters. eta is the learning rate times
// its scale.
const (
	SGDUpdate      Update = iota // no state; hyper-parameters eta, L2
	MomentumUpdate               // state v; hyper-parameters eta, L2, Momentum
	AdagradUpdate                // state n; hyper-parameters eta, L2, Epsilon
	RMSPropUpdate                // state n; hyper-parameters eta, L2, Epsilon, Rho, 1-Rho
	// state m, v; hyper-parameters eta, L2, Epsilon, Beta1, 1-Beta1, Beta2, 1-Beta2, 1/(1-Beta1ᵗ), 1/(1-Beta2ᵗ)
	AdamUpdate
	FTRLUpdate // state z, n; hyper-parameters scale, Alpha, Beta, L1, L2, -L1
	// state n, m; hyper-parameters scale, L2, Epsilon, the decay of n, LR, boost, the decay of m
	BoostedAdagradUpdate
)

// groups holds, for each kind of Update, the number of optimizer state values per weight.
var groups = [...]int{SGDUpdate: 0, MomentumUpdate: 1, AdagradUpdate: 1, RMSPropUpdate: 1, AdamUpdate: 2, FTRLUpdate: 2, BoostedAdagradUpdate: 2}

// Update applies the gradient g to the leading weights of w, and to the optimizer state s0 and s1 if the update has
// such state. It handles only the values for which vectors are efficient, and returns their number. The caller's plain
// loop must process the rest, which at Generic is all of them.
func (l Level) Update(u Update, w, s0, s1, g []float32, h *Hyper) (done int) {
	checkLen("Update", len(w), len(g))
	if groups[u] > 0 {
		checkLen("Update", len(w), len(s0))
	}
	if groups[u] > 1 {
		checkLen("Update", len(w), len(s1))
	}
	// A masked vector of few values is slower than scalar code, because the memory after them was just written.
	const few = 4
	lanes := 16
	switch l {
	case Generic:
		return 0
	case AVX2:
		lanes = 8
	}
	done = len(w)
	if rest := done % lanes; rest <= few {
		done -= rest
	}
	if done == 0 {
		return 0
	}
	all := h.packForAssembly()
	updateAt(l, u, w[:done], s0, s1, g, &all)
	return done
}

// packForAssembly returns the hyper-parameters followed by the numeric limits, in the layout that the assembly expects.
func (h *Hyper) packForAssembly() [16]float32 {
	a := [16]float32{12: math.MaxFloat32, 13: -math.MaxFloat32, 14: 0x1p-126, 15: math.Float32frombits(0x7fffffff)}
	copy(a[:], h[:])
	return a
}

// SliceFromPointer returns the n values that start at the pointer at, such as a row or a gradient of UpdateRows. The memory must
// hold at least n values.
func SliceFromPointer(at *float32, n int) []float32 { return unsafe.Slice(at, n) }

// UpdateRows applies an update to whole rows, in order. Each entry of rows points to dim weights followed by their
// state, and the matching entry of grads points to dim gradients. Rows may be anywhere in memory but must not overlap.
// UpdateRows returns false and changes nothing if dim is less than 8, the level is Generic, or the update is Adam,
// whose hyper-parameters differ between rows.
func (l Level) UpdateRows(u Update, rows, grads []*float32, dim int, h *Hyper) bool {
	checkLen("UpdateRows", len(rows), len(grads))
	if l == Generic || dim < 8 || u == AdamUpdate {
		return false
	}
	if len(rows) > 0 {
		all := h.packForAssembly()
		updateRowsAt(l, u, rows, grads, dim, &all)
	}
	return true
}
