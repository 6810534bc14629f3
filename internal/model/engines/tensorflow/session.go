//go:build tensorflow

package tensorflow

// #include <stdlib.h>
// #include "tensorflow/c/c_api.h"
// static void tm_leave_to_go(void *data, size_t bytes, void *arg) {}
// static TF_Tensor *tm_tensor_over(void *data, size_t bytes, const int64_t *dims, int rank) {
//   return TF_NewTensor(TF_FLOAT, dims, rank, data, bytes, tm_leave_to_go, NULL);
// }
import "C"

import (
	"fmt"
	"runtime"
	"strings"
	"unsafe"

	tf "github.com/tensorflow/tensorflow/tensorflow/go"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// session runs one graph for one goroutine, on the TensorFlow sessions of a pool. It calls the C API directly, because
// the binding's Session.Run wastes memory in two ways. It passes feeds in map order, and TensorFlow caches every order
// that it sees. It also leaves fetched tensors to the garbage collector, which does not know their size. A session
// reuses its feed tensors.
type session struct {
	pool   *sessionPool
	status *C.TF_Status
	feeds  []C.TF_Output
	fed    []feedTensor // the current tensor of each feed

	out []*C.TF_Tensor // tensors fetched by the last run
	// prove, if not "", is the kind of device on which the next run must execute. The session checks that after the
	// run.
	prove string

	// Reused argument buffers for the current run.
	at      []C.TF_Output
	tensors []*C.TF_Tensor
	wanted  []C.TF_Output
}

// A feedTensor is the tensor of one feed. Its memory belongs to TensorFlow, or is a slice that the caller has lent.
type feedTensor struct {
	tensor *C.TF_Tensor // nil until the feed is first filled
	dims   []C.int64_t
	lent   *float32 // the first element of the lent slice, or nil
	pinner runtime.Pinner
}

// reset releases the tensor, and sets the shape of the next one.
func (f *feedTensor) reset(shape []int) {
	if f.tensor != nil {
		C.TF_DeleteTensor(f.tensor)
	}
	f.pinner.Unpin()
	f.tensor, f.lent, f.dims = nil, nil, f.dims[:0]
	for _, d := range shape {
		f.dims = append(f.dims, C.int64_t(d))
	}
}

// kind is the element type of a tensor.
type kind = C.TF_DataType

// Element types of the tensors that are fed and fetched.
const (
	float32s kind = C.TF_FLOAT
	uint64s  kind = C.TF_UINT64
)

func output(o tf.Output) C.TF_Output {
	return C.TF_Output{oper: (*C.TF_Operation)(handle(o.Op)), index: C.int(o.Index)}
}

// newSession returns a session over the pool's graph, whose feeds are numbered as in feeds.
func newSession(pool *sessionPool, feeds []tf.Output) *session {
	r := &session{pool: pool, status: C.TF_NewStatus(), fed: make([]feedTensor, len(feeds))}
	for _, f := range feeds {
		r.feeds = append(r.feeds, output(f))
	}
	if pool.device == CUDA {
		r.prove = "GPU"
	}
	runtime.SetFinalizer(r, (*session).free)
	return r
}

// free releases the C memory that the garbage collector does not manage.
func (r *session) free() {
	r.forget()
	for i := range r.fed {
		r.fed[i].reset(nil)
	}
	C.TF_DeleteStatus(r.status)
}

// room returns the buffer of feed i, row-major with the given shape, for the caller to fill. Its previous contents are
// unspecified. Subsequent runs feed these values. The buffer is valid until the next call for the same feed.
func room[T float32 | uint64](r *session, i int, k kind, shape ...int) []T {
	n := 1
	for _, d := range shape {
		n *= d
	}
	f := &r.fed[i]
	same := f.tensor != nil && f.lent == nil && len(f.dims) == len(shape)
	for d := 0; same && d < len(shape); d++ {
		same = f.dims[d] == C.int64_t(shape[d])
	}
	if !same {
		f.reset(shape)
		var size T
		f.tensor = C.TF_AllocateTensor(k, first(f.dims), C.int(len(shape)), C.size_t(uintptr(n)*unsafe.Sizeof(size)))
	}
	return unsafe.Slice((*T)(C.TF_TensorData(f.tensor)), n)
}

// tensorAlignment is the alignment in bytes that TensorFlow needs. Go gives it to all allocations above 32 KiB.
const tensorAlignment = 64

// lend sets feed i to data, like fill. Runs read aligned data in place, and never write to it. The caller must not change data
// during a run, and calls lend again after a change. The feed's shape must be the same in all calls.
func (r *session) lend(i int, data []float32, shape ...int) {
	f, start := &r.fed[i], first(data)
	if start == nil || uintptr(unsafe.Pointer(start))%tensorAlignment != 0 {
		fill(r, i, float32s, data, shape...)
		return
	}
	if f.lent == start {
		return
	}
	f.reset(shape)
	f.lent = start
	f.pinner.Pin(start)
	f.tensor = C.tm_tensor_over(unsafe.Pointer(start), C.size_t(4*len(data)), first(f.dims), C.int(len(shape)))
}

// fill sets feed i to data, row-major with the given shape, for subsequent runs.
func fill[T float32 | uint64](r *session, i int, k kind, data []T, shape ...int) {
	if to := room[T](r, i, k, shape...); copy(to, data) != len(to) || len(data) != len(to) {
		panic("tensorflow: the length of a feed does not match its shape")
	}
}

// program lists the feeds and fetches of one kind of run.
type program struct {
	feeds   []int
	fetches []tf.Output
}

// run executes p and copies each fetched float32 tensor to the corresponding slice of dst, which must have the same
// length. If a slice is nil, the tensor is not copied, and the method fetched can read it until the next run.
func (r *session) run(p *program, dst [][]float32) error {
	r.forget()
	r.at, r.tensors = r.at[:0], r.tensors[:0]
	for _, i := range p.feeds {
		r.at, r.tensors = append(r.at, r.feeds[i]), append(r.tensors, r.fed[i].tensor)
	}
	r.wanted = r.wanted[:0]
	for _, o := range p.fetches {
		r.wanted, r.out = append(r.wanted, output(o)), append(r.out, nil)
	}
	var options, metadata *C.TF_Buffer
	if r.prove != "" {
		options, metadata = C.TF_NewBuffer(), C.TF_NewBuffer()
		defer C.TF_DeleteBuffer(options)
		defer C.TF_DeleteBuffer(metadata)
		options.data, options.length = C.CBytes(sayPlacement), C.size_t(len(sayPlacement))
		defer C.free(options.data)
	}
	s, err := r.pool.take()
	if err != nil {
		return err
	}
	C.TF_SessionRun((*C.TF_Session)(handle(s)), options, first(r.at), first(r.tensors), C.int(len(r.at)),
		first(r.wanted), first(r.out), C.int(len(r.wanted)), nil, 0, metadata, r.status)
	r.pool.put(s)
	if err := r.statusError(); err != nil {
		return err
	}
	if r.prove != "" {
		if err := checkPlacement(C.GoBytes(metadata.data, C.int(metadata.length)), r.prove); err != nil {
			return err
		}
		r.prove = ""
	}
	for i, to := range dst {
		if to == nil {
			continue
		}
		from, err := r.fetched(p, i, len(to))
		if err != nil {
			return err
		}
		copy(to, from)
	}
	return nil
}

// statusError returns the error of the last run, or nil.
func (r *session) statusError() error {
	defer runtime.KeepAlive(r)
	code := C.TF_GetCode(r.status)
	if code == C.TF_OK {
		return nil
	}
	text := C.GoString(C.TF_Message(r.status))
	switch {
	case code == C.TF_RESOURCE_EXHAUSTED:
		return fmt.Errorf("TensorFlow: %s: %w: %w", text, engine.ErrRoom, tidemill.ErrInvalid)
	case strings.Contains(text, "JIT compilation failed"):
		return tidemill.Invalid("TensorFlow cannot compile ops such as Sigmoid for the GPU without the compiler ptxas and its libdevice", installGPUPackages)
	}
	return fmt.Errorf("TensorFlow: %s: %w", text, tidemill.ErrInvalid)
}

// fetched returns the n values that the last run, of program p, fetched at index i. The session owns them, and they are
// valid until its next run.
func (r *session) fetched(p *program, i, n int) ([]float32, error) {
	t := r.out[i]
	if C.TF_TensorType(t) != C.TF_FLOAT || C.TF_TensorByteSize(t) != C.size_t(4*n) {
		return nil, tidemill.Invalid("TensorFlow: %s has %d bytes of type %d, and %d values of type float are expected", "export the graph again",
			p.fetches[i].Op.Name(), int(C.TF_TensorByteSize(t)), int(C.TF_TensorType(t)), n)
	}
	return unsafe.Slice((*float32)(C.TF_TensorData(t)), n), nil
}

// forget releases the tensors that the last run fetched.
func (r *session) forget() {
	for _, t := range r.out {
		if t != nil {
			C.TF_DeleteTensor(t)
		}
	}
	r.out = r.out[:0]
}

func first[T any](s []T) *T {
	if len(s) == 0 {
		return nil
	}
	return &s[0]
}
