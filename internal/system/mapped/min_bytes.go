//go:build !tinymap

package mapped

// MinBytes is the size from which an array is worth a file.
const MinBytes = 16 << 20
