package cuda

import (
	"errors"
	"runtime"
	"slices"
	"time"
	"unsafe"

	"github.com/tidemill/tidemill/internal/model/engines/cuda/driver"
)

// deviceBuffer is a growable allocation of device memory.
type deviceBuffer struct {
	at   driver.DevicePointer
	size int64
}

// workspace holds a stepper's driver resources: its thread in the driver's process, its CUDA stream and its buffers. It
// is freed after the stepper has been garbage-collected.
type workspace struct {
	gpu    *gpu
	lane   *driver.Thread
	stream driver.Stream

	all     []*deviceBuffer
	growing []bufferResizeRequest

	in, params, grads deviceBuffer // device buffers for the uploaded batch, the dense parameters, and their gradients
	// base holds the scores without the hidden layers' contribution, scores the complete scores, and dscores their
	// gradients.
	base, scores, dscores     deviceBuffer
	sums                      deviceBuffer // FM's per-example sums of factors
	predictions, losses       deviceBuffer
	dropped, unused           deviceBuffer // predictions and losses of the pass with dropout, which are not reported
	parts                     deviceBuffer // partial sums written by several thread blocks
	rows                      []deviceBuffer
	deep, bottom              layerBuffers
	vectors, dvectors         deviceBuffer
	crossX, crossT, crossU    []deviceBuffer
	crossDT, crossDU, crossDX deviceBuffer
	up, down, staged          *driver.PinnedMemory
	marks                     []driver.Event // timing events for EnableTiming: before upload, before computation, before download, and at the end
}

type bufferResizeRequest struct {
	buffer *deviceBuffer
	bytes  int64
}

// layerBuffers holds the device buffers of a stack of ReLU layers.
type layerBuffers struct {
	acts, grads []deviceBuffer // acts holds the input and then each layer's output; grads holds their gradients
	norms, invs []deviceBuffer // layer norm's normalized values and inverse standard deviations
	before      []deviceBuffer // gradients with respect to layer norm's input
}

func newLayerBuffers(n int) layerBuffers {
	return layerBuffers{make([]deviceBuffer, n+1), make([]deviceBuffer, n+1), make([]deviceBuffer, n), make([]deviceBuffer, n), make([]deviceBuffer, n)}
}

// acquireThreadAndStream acquires a driver thread and a CUDA stream on the GPU with the given number.
func (d *workspace) acquireThreadAndStream(number int) error {
	g, err := local.openGPU(number)
	if err != nil {
		return err
	}
	l, err := g.acquireThread()
	if err != nil {
		return err
	}
	l.Stream(&d.stream)
	if err := l.Do(); err != nil {
		g.releaseThread(l)
		return err
	}
	d.gpu, d.lane = g, l
	return nil
}

// requestCapacity records that buffer r must have room for the given number of floats. The next call of workspace.growDeviceBuffers allocates
// the memory.
func (d *workspace) requestCapacity(r *deviceBuffer, floats int) {
	if bytes := 4 * int64(max(1, floats)); bytes > r.size {
		d.growing = append(d.growing, bufferResizeRequest{r, bytes + bytes/4})
	}
}

// growDeviceBuffers reallocates the device buffers that are smaller than the sizes requested through workspace.requestCapacity.
func (d *workspace) growDeviceBuffers() error {
	if len(d.growing) == 0 {
		return nil
	}
	defer func() { d.growing = d.growing[:0] }()
	err := d.reallocate()
	if errors.Is(err, driver.ErrMemory) {
		// Unreachable steppers may still hold device memory, which a garbage collection releases.
		runtime.GC()
		<-time.After(cleanupDelay)
		err = d.reallocate()
	}
	return err
}

// cleanupDelay is the time allowed for cleanups to free device memory after a garbage collection.
const cleanupDelay = 100 * time.Millisecond

// reallocate frees the buffers in d.growing and allocates them at their new sizes.
func (d *workspace) reallocate() error {
	for _, g := range d.growing {
		if g.buffer.at != 0 {
			d.lane.Free(g.buffer.at)
		} else if !slices.Contains(d.all, g.buffer) {
			d.all = append(d.all, g.buffer)
		}
	}
	if err := d.lane.Do(); err != nil {
		return err
	}
	for _, g := range d.growing {
		g.buffer.at, g.buffer.size = 0, 0
	}
	for _, g := range d.growing {
		d.lane.Alloc(&g.buffer.at, g.bytes)
	}
	err := d.lane.Do()
	for _, g := range d.growing {
		if g.buffer.at != 0 {
			g.buffer.size = g.bytes
		}
	}
	return err
}

// pin ensures that *p is pinned memory of at least the given size.
func (d *workspace) pin(p **driver.PinnedMemory, bytes int64) error {
	if *p != nil && int64(len((*p).Bytes)) >= bytes {
		return nil
	}
	if err := d.lane.FreePinned(*p); err != nil {
		return err
	}
	var err error
	*p, err = d.lane.AllocPinned(bytes + bytes/4)
	return err
}

// free releases all resources. If the driver is lost, they are already gone.
func (d *workspace) free() {
	if d.lane == nil {
		return
	}
	for _, r := range d.all {
		d.lane.Free(r.at)
	}
	d.lane.DestroyStream(d.stream)
	for _, e := range d.marks {
		d.lane.DestroyEvent(e)
	}
	err := d.lane.Do()
	for _, p := range []*driver.PinnedMemory{d.up, d.down, d.staged} {
		if err == nil {
			err = d.lane.FreePinned(p)
		}
	}
	if err == nil {
		d.gpu.releaseThread(d.lane)
	}
	d.lane = nil
}

// bytesAsFloats reinterprets b as float32 values.
func bytesAsFloats(b []byte) []float32 { return castBytes[float32](b) }

func castBytes[T any](b []byte) []T {
	var v T
	if len(b) == 0 {
		return nil
	}
	return unsafe.Slice((*T)(unsafe.Pointer(&b[0])), len(b)/int(unsafe.Sizeof(v)))
}

func floatsAsBytes(v []float32) []byte {
	if len(v) == 0 {
		return nil
	}
	return unsafe.Slice((*byte)(unsafe.Pointer(&v[0])), 4*len(v))
}
