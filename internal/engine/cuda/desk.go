package cuda

import (
	"errors"
	"runtime"
	"slices"
	"time"
	"unsafe"

	"github.com/tidemill/tidemill/internal/engine/cuda/driver"
)

// room is device memory that grows.
type room struct {
	at   driver.Memory
	size int64
}

// desk is what a stepper has at the driver. It outlives the stepper by as long as it takes to give it back.
type desk struct {
	gpu    *gpu
	lane   *driver.Lane
	stream driver.Stream

	all     []*room
	growing []growing

	in, params, grads         room // the batch, the dense parameters, the gradients by them
	base, scores, dscores     room // of the scores, what the hidden layers add to
	sums                      room // FM's
	predictions, losses       room
	dropped, unused           room // the same with dropout, which nobody sees
	parts                     room // what several blocks have summed
	rows                      []room
	deep, bottom              layers
	vectors, dvectors         room
	crossX, crossT, crossU    []room
	crossDT, crossDU, crossDX room
	up, down, staged          *driver.Pinned
	marks                     []driver.Event // of Timed: before a batch is copied, computed, copied back, and after
}

type growing struct {
	room  *room
	bytes int64
}

// layers is the memory of a stack of rectified layers.
type layers struct {
	acts, grads []room // the input, then each layer's output, and the gradients by them
	norms, invs []room // of layer norm
	before      []room // gradients by what it normalised
}

func newLayers(n int) layers {
	return layers{make([]room, n+1), make([]room, n+1), make([]room, n), make([]room, n), make([]room, n)}
}

// open takes a thread and a stream on a GPU.
func (d *desk) open(number int) error {
	g, err := local.gpu(number)
	if err != nil {
		return err
	}
	l, err := g.lane()
	if err != nil {
		return err
	}
	l.Stream(&d.stream)
	if err := l.Do(); err != nil {
		g.give(l)
		return err
	}
	d.gpu, d.lane = g, l
	return nil
}

// need has a room hold so many floats after grow.
func (d *desk) need(r *room, floats int) {
	if bytes := 4 * int64(max(1, floats)); bytes > r.size {
		d.growing = append(d.growing, growing{r, bytes + bytes/4})
	}
}

// grow makes the rooms that are too small anew.
func (d *desk) grow() error {
	if len(d.growing) == 0 {
		return nil
	}
	defer func() { d.growing = d.growing[:0] }()
	err := d.make()
	if errors.Is(err, driver.ErrMemory) {
		// Steppers that nobody has any more may hold some: what they hold is given back when Go finds out.
		runtime.GC()
		<-time.After(collected)
		err = d.make()
	}
	return err
}

// collected is how long what the garbage collector has found needs to be given back.
const collected = 100 * time.Millisecond

// make reserves what grow asks for.
func (d *desk) make() error {
	for _, g := range d.growing {
		if g.room.at != 0 {
			d.lane.Free(g.room.at)
		} else if !slices.Contains(d.all, g.room) {
			d.all = append(d.all, g.room)
		}
	}
	if err := d.lane.Do(); err != nil {
		return err
	}
	for _, g := range d.growing {
		g.room.at, g.room.size = 0, 0
	}
	for _, g := range d.growing {
		d.lane.Alloc(&g.room.at, g.bytes)
	}
	err := d.lane.Do()
	for _, g := range d.growing {
		if g.room.at != 0 {
			g.room.size = g.bytes
		}
	}
	return err
}

// pin has *p hold so many bytes.
func (d *desk) pin(p **driver.Pinned, bytes int64) error {
	if *p != nil && int64(len((*p).Bytes)) >= bytes {
		return nil
	}
	if err := d.lane.Unpin(*p); err != nil {
		return err
	}
	var err error
	*p, err = d.lane.Pin(bytes + bytes/4)
	return err
}

// free gives everything back. Where the driver is lost nothing is left to give.
func (d *desk) free() {
	if d.lane == nil {
		return
	}
	for _, r := range d.all {
		d.lane.Free(r.at)
	}
	d.lane.DropStream(d.stream)
	for _, e := range d.marks {
		d.lane.DropEvent(e)
	}
	err := d.lane.Do()
	for _, p := range []*driver.Pinned{d.up, d.down, d.staged} {
		if err == nil {
			err = d.lane.Unpin(p)
		}
	}
	if err == nil {
		d.gpu.give(d.lane)
	}
	d.lane = nil
}

// floats is memory as float32 values.
func floats(b []byte) []float32 { return as[float32](b) }

func as[T any](b []byte) []T {
	var v T
	if len(b) == 0 {
		return nil
	}
	return unsafe.Slice((*T)(unsafe.Pointer(&b[0])), len(b)/int(unsafe.Sizeof(v)))
}

func bytesOf(v []float32) []byte {
	if len(v) == 0 {
		return nil
	}
	return unsafe.Slice((*byte)(unsafe.Pointer(&v[0])), 4*len(v))
}
