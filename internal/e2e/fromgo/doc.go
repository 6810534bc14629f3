// Package fromgo runs the examples of docs/guide/go.md against a node, and compares exported models with the versions that it serves.
package fromgo
