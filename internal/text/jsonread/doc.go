// Package jsonread parses untrusted JSON directly into its destination, without building a tree.
// Ambiguous or too deeply nested input is refused with its position.
package jsonread
