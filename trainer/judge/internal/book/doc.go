// Package book feeds a gate.Book, which tests each version separately (gate.prove: not_worse or harm). It buffers the rows after the
// candidates' cuts, and scores them with each version that the gate asks for.
package book
