//go:build !noasm

package kernel

import "golang.org/x/sys/cpu"

func hasSHA256() bool { return cpu.X86.HasAVX512VL && cpu.X86.HasAVX512BW }

// bigEndian is the shuffle pattern that reverses the bytes of each of eight words.
var bigEndian = [32]byte{
	3, 2, 1, 0, 7, 6, 5, 4, 11, 10, 9, 8, 15, 14, 13, 12,
	3, 2, 1, 0, 7, 6, 5, 4, 11, 10, 9, 8, 15, 14, 13, 12,
}

func sha256At(state *[8][8]uint32, messages *[8]*byte, blocks int) {
	sha256x8(&state[0][0], &messages[0], blocks, &sha256Constants[0], &bigEndian[0])
}
