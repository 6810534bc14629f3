package scorer

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"unsafe"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// Kinds of messages that the parent sends to a child process.
const (
	opCompile byte = iota + 1
	opDense
	opForget
	opPredict
	opEvaluate
	opConstantLosses
	opFitConstant
)

// takesConstant reports whether a constant follows the batch in a request. The answer is then a single array.
func takesConstant(op byte) bool { return op == opConstantLosses || op == opFitConstant }

// Kinds of answers that a child process sends to its parent.
const (
	answerOK byte = iota + 1
	answerInvalid
	answerFailed
	answerUnusable // the fault lies with the child, which lacks memory or its engine
)

// Limits on a message. They are far above any real batch, but low enough to reject most garbage that is misread as a
// length.
const (
	maxElements = 1 << 28 // total number of elements in all arrays of a message
	maxText     = 64 << 10
	maxJSON     = 16 << 20
	maxGraph    = 1 << 30
	maxArrays   = 1 << 16 // number of tables or tensors
	allocStep   = 1 << 16 // step, in elements, by which an array grows as its data arrives
)

// errFrame is wrapped by the error for any malformed message.
var errFrame = errors.New("message is malformed")

// arrayElement lists the element types of arrays. Both ends are the same binary on the same machine, so values are sent in
// their in-memory form.
type arrayElement interface {
	byte | int32 | uint64 | float32
}

func sliceAsBytes[T arrayElement](s []T) []byte {
	if len(s) == 0 {
		return nil
	}
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(s))), len(s)*int(unsafe.Sizeof(s[0])))
}

// writer writes messages. It keeps the first error, and writes nothing after it.
type writer struct {
	w   *bufio.Writer
	err error
}

func (w *writer) byte(b byte) {
	if w.err == nil {
		w.err = w.w.WriteByte(b)
	}
}

func (w *writer) writeUint64(n uint64) {
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], n)
	w.bytes(b[:])
}

func (w *writer) bytes(b []byte) {
	if w.err == nil {
		_, w.err = w.w.Write(b)
	}
}

func writeArray[T arrayElement](w *writer, s []T) {
	w.writeUint64(uint64(len(s)))
	w.bytes(sliceAsBytes(s))
}

func (w *writer) flush() error {
	if w.err == nil {
		w.err = w.w.Flush()
	}
	return w.err
}

// reader reads messages. It keeps the first error, and returns zero values after it.
type reader struct {
	r    *bufio.Reader
	left int // number of array elements that the rest of the message may contain
	err  error
}

// readMessageKind starts a message and returns its kind.
func (r *reader) readMessageKind() (byte, error) {
	r.left, r.err = maxElements, nil
	b, err := r.r.ReadByte()
	return b, err
}

func (r *reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %s", errFrame, fmt.Sprintf(format, args...))
	}
}

func (r *reader) bytes(b []byte) {
	if r.err != nil {
		return
	}
	if _, err := io.ReadFull(r.r, b); err != nil {
		r.err = fmt.Errorf("message ends early: %w", err)
	}
}

func (r *reader) readUint64() uint64 {
	var b [8]byte
	r.bytes(b[:])
	if r.err != nil {
		return 0
	}
	return binary.LittleEndian.Uint64(b[:])
}

// readBoundedUint64 reads a number, and fails if it exceeds limit.
func (r *reader) readBoundedUint64(what string, limit int) int {
	n := r.readUint64()
	if r.err == nil && n > uint64(limit) {
		r.fail("%d %s, at most %d", n, what, limit)
	}
	if r.err != nil {
		return 0
	}
	return int(n)
}

// readArray reads an array, reusing the memory of dst if it is large enough.
func readArray[T arrayElement](r *reader, dst []T, what string) []T {
	n := r.readBoundedUint64(what, r.left)
	r.left -= n
	dst = dst[:0]
	for len(dst) < n && r.err == nil {
		at := len(dst)
		more := min(n-at, max(allocStep, cap(dst)-at))
		if cap(dst)-at < more {
			grown := make([]T, at, max(at+more, min(n, 2*at)))
			copy(grown, dst)
			dst = grown
		}
		dst = dst[:at+more]
		r.bytes(sliceAsBytes(dst[at:]))
	}
	if r.err != nil {
		return dst[:0]
	}
	return dst
}

// readOwnedBytes reads a byte string into a new slice that the caller may keep.
func (r *reader) readOwnedBytes(what string, limit int) []byte {
	n := r.readBoundedUint64("bytes of "+what, limit)
	r.left = max(r.left, n)
	var b []byte
	for len(b) < n && r.err == nil {
		at := len(b)
		b = append(b, make([]byte, min(n-at, 1<<20))...)
		r.bytes(b[at:])
	}
	return b
}

// A batchRequest is a batch as the child receives it. Its buffers are reused.
type batchRequest struct {
	set      uint64
	in       engine.Inputs
	lookups  []engine.Lookup
	rows     [][]float32
	constant []float32 // see takesConstant
}

// writeRequest writes all inputs that a prediction depends on. The keys for dropout are not sent.
func writeRequest(w *writer, op byte, set uint64, in *engine.Inputs, look []engine.Lookup, rows [][]float32) {
	w.byte(op)
	w.writeUint64(set)
	w.writeUint64(uint64(in.N))
	w.writeUint64(uint64(in.Fields))
	w.writeUint64(uint64(in.Width))
	writeArray(w, in.Dense)
	writeArray(w, in.IDs)
	writeArray(w, in.Values)
	writeArray(w, in.Offsets)
	writeArray(w, in.Labels)
	writeArray(w, in.Weights)
	w.writeUint64(uint64(len(look)))
	for t := range look {
		writeArray(w, look[t].Unique)
		writeArray(w, look[t].Index)
		writeArray(w, rows[t])
	}
}

// read reads the body of a request and checks that it is consistent with the given tables.
func (q *batchRequest) read(r *reader, tables []tidemill.TableSpec, labels bool) error {
	q.set = r.readUint64()
	q.in.N = r.readBoundedUint64("examples", maxElements)
	q.in.Fields = r.readBoundedUint64("fields", maxArrays)
	q.in.Width = r.readBoundedUint64("dense numbers", maxElements)
	q.in.Dense = readArray(r, q.in.Dense, "dense numbers")
	q.in.IDs = readArray(r, q.in.IDs, "ids")
	q.in.Values = readArray(r, q.in.Values, "values")
	q.in.Offsets = readArray(r, q.in.Offsets, "offsets")
	q.in.Labels = readArray(r, q.in.Labels, "labels")
	q.in.Weights = readArray(r, q.in.Weights, "weights")
	n := r.readBoundedUint64("tables", maxArrays)
	if r.err == nil && n != len(tables) {
		r.fail("%d tables, and the model has %d", n, len(tables))
	}
	for len(q.lookups) < len(tables) {
		q.lookups, q.rows = append(q.lookups, engine.Lookup{}), append(q.rows, nil)
	}
	for t := range tables {
		q.lookups[t].Unique = readArray(r, q.lookups[t].Unique, "distinct ids")
		q.lookups[t].Index = readArray(r, q.lookups[t].Index, "row indexes")
		q.rows[t] = readArray(r, q.rows[t], "row values")
	}
	if r.err != nil {
		return r.err
	}
	if err := q.in.Check(labels); err != nil {
		return err
	}
	for t, spec := range tables {
		l := &q.lookups[t]
		if len(l.Index) != len(q.in.IDs) || len(q.rows[t]) != len(l.Unique)*spec.Dim {
			return tidemill.Invalid("table %s: %d row indexes and %d row values for %d ids, %d of them distinct", "", spec.Name, len(l.Index), len(q.rows[t]), len(q.in.IDs), len(l.Unique))
		}
		for _, at := range l.Index {
			if at < -1 || int(at) >= len(l.Unique) {
				return tidemill.Invalid("table %s: row %d of %d", "", spec.Name, at, len(l.Unique))
			}
		}
	}
	return nil
}

// writeError writes the answer for a failed request.
func writeError(w *writer, err error) {
	kind := answerFailed
	switch {
	case errors.Is(err, tidemill.ErrNotReady), errors.Is(err, engine.ErrRoom):
		kind = answerUnusable
	case errors.Is(err, tidemill.ErrInvalid):
		kind = answerInvalid
	}
	text := err.Error()
	w.byte(kind)
	writeArray(w, []byte(text[:min(len(text), maxText)]))
}

// readReplyStatus reads the kind of an answer, and returns the child's error if it reports one. broken is true if the connection
// can no longer be used.
func (r *reader) readReplyStatus() (broken bool, err error) {
	kind, err := r.readMessageKind()
	if err != nil {
		return true, err
	}
	switch kind {
	case answerOK:
		return false, nil
	case answerInvalid, answerFailed, answerUnusable:
		text := string(r.readOwnedBytes("text", maxText))
		if r.err != nil {
			return true, r.err
		}
		if kind == answerInvalid {
			return false, remoteError{text, tidemill.ErrInvalid}
		}
		return kind == answerUnusable, remoteError{text, nil}
	}
	return true, fmt.Errorf("%w: answer of kind %d", errFrame, kind)
}

// remoteError is an error that a child reported. Its text is the complete message.
type remoteError struct {
	text string
	kind error
}

func (e remoteError) Error() string { return e.text }
func (e remoteError) Unwrap() error { return e.kind }

// readArrayOfLength reads an array that must have the length of dst.
func readArrayOfLength(r *reader, dst []float32, what string) {
	if n := r.readUint64(); r.err == nil && n != uint64(len(dst)) {
		r.fail("%d %s instead of %d", n, what, len(dst))
	}
	r.bytes(sliceAsBytes(dst))
}
