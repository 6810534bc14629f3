// Package rarelabel tells the rare labels of a stream from the usual one, without knowing the kind of label.
package rarelabel
