package driver

import (
	"errors"
	"fmt"
	"sync/atomic"
	"unsafe"
)

// Layout of a lane's shared memory: a header, the list of calls, the words that their arguments point to, and a text
// buffer.
const (
	headerSize = 64
	mostCalls  = 512
	callSize   = 128
	words      = 24 << 10
	textSize   = 512
	laneSize   = 512 << 10
)

// sharedMemoryCall is the memory layout of a call, as bridge.c reads it.
type sharedMemoryCall struct {
	function, check, result uint64
	argument                [13]uint64
}

// threadSyncHeader is the shared header through which the program and the lane's thread synchronize.
type threadSyncHeader struct {
	requested, done      uint32
	count, failed, calls uint64
}

// Thread is a thread in the driver's process. One goroutine at a time may use it. Methods that return no error only queue
// a call for the next Do.
type Thread struct {
	d     *Driver
	at    int64 // offset of the lane's region in the shared memory
	head  *threadSyncHeader
	calls []sharedMemoryCall
	words []uint64
	chars []byte
	base  uint64 // address of the argument words in the bridge process

	queued  []cudaFunctionIndex // function of each queued call
	used    int                 // number of argument words in use
	results []pendingResult
	// A full queue is executed early, before Do is called. The next two fields keep an error from such a run for Do to
	// return. No further calls are queued after an error.
	failed *Error
	broken error
}

// pendingResult pairs a word of shared memory, to which a queued call writes its result, with the variable to which Do
// copies that result.
type pendingResult struct {
	to   *uint64
	slot resultSlot
}

// DevicePointer is an address on a device.
type DevicePointer uint64

// Stream, Event and Function are the library's handles.
type (
	Stream   uint64
	Event    uint64
	Function uint64
)

func (d *Driver) newThreadAtMemoryOffset(at int64) (*Thread, error) {
	memory := d.bridge.memory[at : at+laneSize]
	clear(memory[:headerSize])
	const wordsAt = headerSize + mostCalls*callSize
	const textAt = wordsAt + 8*words
	l := &Thread{
		d: d, at: at, head: (*threadSyncHeader)(unsafe.Pointer(&memory[0])),
		calls: unsafe.Slice((*sharedMemoryCall)(unsafe.Pointer(&memory[headerSize])), mostCalls),
		words: unsafe.Slice((*uint64)(unsafe.Pointer(&memory[wordsAt])), words),
		chars: memory[textAt : textAt+textSize],
		base:  d.bridge.base + uint64(at) + wordsAt,
	}
	l.head.calls = d.bridge.base + uint64(at) + headerSize
	return l, nil
}

// Close ends the thread. Resources created on the lane remain until another lane frees them or the Driver is closed.
func (l *Thread) Close() {
	l.queued = l.queued[:0]
	l.head.count = 0
	atomic.AddUint32(&l.head.requested, 1)
	l.d.bridge.wake(&l.head.requested)
	// The thread still reads the header when it wakes up, so the lane's memory is never reused.
}

// resultSlot is a word of shared memory to which a function writes its result. It is valid only for the next Do, because
// later calls reuse the words.
type resultSlot struct {
	at   uint64
	word *uint64
}

func (s resultSlot) value() uint64 { return *s.word }

func (l *Thread) newResultSlot() resultSlot {
	l.words[l.used] = 0
	s := resultSlot{l.base + 8*uint64(l.used), &l.words[l.used]}
	l.used++
	return s
}

// queueCall queues a call of the driver function f. Any result other than 0 (CUDA_SUCCESS) counts as an error.
func (l *Thread) queueCall(f cudaFunctionIndex, arguments ...uint64) {
	if len(l.queued) == mostCalls {
		l.executeQueued()
	}
	if l.failed != nil || l.broken != nil {
		return
	}
	c := &l.calls[len(l.queued)]
	c.function, c.check = l.d.addresses[f], 1
	copy(c.argument[:], arguments)
	l.queued = append(l.queued, f)
}

// Do executes the queued calls, and stops at the first that fails.
func (l *Thread) Do() error { return l.classifyError(l.executeAndDeliverResults()) }

// executeAndDeliverResults executes the queued calls and delivers their results. It returns the driver library's error, not yet classified,
// and any error in communicating with the bridge process.
func (l *Thread) executeAndDeliverResults() (*Error, error) {
	l.executeQueued()
	l.deliverResults()
	failed, broken := l.failed, l.broken
	l.failed, l.broken = nil, nil
	return failed, broken
}

// executeQueued executes the queued calls, unless an earlier call has failed. The words that their arguments point to stay
// valid.
func (l *Thread) executeQueued() {
	n := len(l.queued)
	if n == 0 || l.failed != nil || l.broken != nil {
		return
	}
	if l.broken = l.executeCallsAndWait(n); l.broken == nil {
		if at := int(l.head.failed); at != n {
			l.failed = &Error{Call: names[l.queued[at]], Code: int(int32(l.calls[at].result))}
		}
	}
	l.queued = l.queued[:0]
}

// deliverResults copies the results of the executed calls to their destinations, and frees the words for new arguments.
func (l *Thread) deliverResults() {
	for _, m := range l.results {
		if l.broken == nil {
			*m.to = m.slot.value()
		}
	}
	l.used, l.results = 0, l.results[:0]
}

// classifyError adds the name and kind to a library error. If the error is unrecoverable, it ends the driver's process.
func (l *Thread) classifyError(e *Error, err error) error {
	if err != nil {
		return l.d.markUnusable(err)
	}
	if e == nil {
		return nil
	}
	e.kind = codes[e.Code].kind
	e.Name = "an unknown error"
	slot := l.newResultSlot()
	if code, err := l.callByAddress(l.d.addresses[cuGetErrorName], uint64(e.Code), slot.at); err == nil && int32(code) == 0 && slot.value() != 0 {
		l.clearTextBuffer()
		if _, err := l.callByAddress(l.d.addresses[strncpy], l.textBufferAddress(), slot.value(), textSize-1); err == nil {
			e.Name = l.readTextBuffer()
		}
	}
	l.used = 0
	if e.kind == ErrLost {
		return l.d.markUnusable(e)
	}
	return e
}

// callByAddress calls one function by its address and returns its result.
func (l *Thread) callByAddress(function uint64, arguments ...uint64) (uint64, error) {
	c := &l.calls[0]
	c.function, c.check = function, 0
	copy(c.argument[:], arguments)
	err := l.executeCallsAndWait(1)
	return c.result, err
}

// callLibc calls a function of the C library by its address, and returns its result. It marks the Driver as lost if the
// call cannot be made.
func (l *Thread) callLibc(function uint64, arguments ...uint64) (uint64, error) {
	result, err := l.callByAddress(function, arguments...)
	if err != nil {
		return 0, l.d.markUnusable(err)
	}
	return result, nil
}

// executeCallsAndWait makes the bridge execute the first n calls, and waits for it.
func (l *Thread) executeCallsAndWait(n int) error {
	if l.d.bridge.over() {
		return l.d.bridge.exitError()
	}
	l.head.count = uint64(n)
	asked := atomic.AddUint32(&l.head.requested, 1)
	l.d.bridge.wake(&l.head.requested)
	return l.d.bridge.await(&l.head.done, asked)
}

// textBufferAddress returns the bridge's address of the lane's text buffer, which holds one string at a time.
func (l *Thread) textBufferAddress() uint64 { return l.base + 8*words }

func (l *Thread) clearTextBuffer() { clear(l.chars) }

// writeTextBuffer writes s to the text buffer and returns its address in the bridge process.
func (l *Thread) writeTextBuffer(s string) uint64 {
	l.clearTextBuffer()
	copy(l.chars[:textSize-1], s)
	return l.textBufferAddress()
}

func (l *Thread) readTextBuffer() string {
	for i, c := range l.chars {
		if c == 0 {
			return string(l.chars[:i])
		}
	}
	return string(l.chars)
}

// reserveResultAddress reserves a word of shared memory for a call's result, and returns its address. The next Do copies the word's
// value to *to.
func (l *Thread) reserveResultAddress(to *uint64) uint64 {
	s := l.newResultSlot()
	l.results = append(l.results, pendingResult{to, s})
	return s.at
}

// Alloc allocates device memory. After Do, *to holds its address, or 0 if this or an earlier call failed.
func (l *Thread) Alloc(to *DevicePointer, bytes int64) {
	l.queueCall(cuMemAlloc, l.reserveResultAddress((*uint64)(to)), uint64(bytes))
}

// Free releases device memory. It ignores the address 0.
func (l *Thread) Free(m DevicePointer) {
	if m != 0 {
		l.queueCall(cuMemFree, uint64(m))
	}
}

// Stream creates a stream. Operations on one stream run in order, and concurrently with those on other streams.
func (l *Thread) Stream(to *Stream) {
	const nonBlocking = 1
	l.queueCall(cuStreamCreate, l.reserveResultAddress((*uint64)(to)), nonBlocking)
}

// CreateTimingEvent creates an event with timing enabled.
func (l *Thread) CreateTimingEvent(to *Event) {
	l.queueCall(cuEventCreate, l.reserveResultAddress((*uint64)(to)), 0)
}

// DestroyStream destroys a stream. It ignores the handle 0.
func (l *Thread) DestroyStream(s Stream) {
	if s != 0 {
		l.queueCall(cuStreamDestroy, uint64(s))
	}
}

func (l *Thread) DestroyEvent(e Event) {
	if e != 0 {
		l.queueCall(cuEventDestroy, uint64(e))
	}
}

// RecordEvent records event e on stream s. The event completes when all earlier operations on s have completed.
func (l *Thread) RecordEvent(e Event, s Stream) { l.queueCall(cuEventRecord, uint64(e), uint64(s)) }

// Sync waits until all operations queued on s have completed.
func (l *Thread) Sync(s Stream) { l.queueCall(cuStreamSynchronize, uint64(s)) }

// Upload copies bytes from pinned memory to the device. The source must not change until the copy has completed.
// Download copies in the other direction.
func (l *Thread) Upload(to DevicePointer, from *PinnedMemory, offset, bytes int64, s Stream) {
	if bytes > 0 {
		l.queueCall(cuMemcpyHtoDAsync, uint64(to), from.at+uint64(offset), uint64(bytes), uint64(s))
	}
}

func (l *Thread) Download(to *PinnedMemory, offset int64, from DevicePointer, bytes int64, s Stream) {
	if bytes > 0 {
		l.queueCall(cuMemcpyDtoHAsync, to.at+uint64(offset), uint64(from), uint64(bytes), uint64(s))
	}
}

// Grid is the launch configuration of a kernel.
type Grid struct {
	X, Y, Z int // number of thread blocks in each dimension; 0 means 1
	Threads int // threads per block
	Shared  int // bytes of shared memory per block
}

// parameters is the maximum size of a kernel's parameter struct, in words.
const parameters = 32

// Launch starts a kernel whose only parameter is a struct that consists of the given words.
func (l *Thread) Launch(f Function, s Stream, g Grid, words ...uint64) {
	if len(words) > parameters {
		panic("driver: a kernel's parameter has too many words")
	}
	if l.used+1+parameters > len(l.words) {
		l.executeQueued()
		l.deliverResults()
	}
	// cuLaunchKernel takes a list of pointers to the parameters.
	list := l.used
	l.words[list] = l.base + 8*uint64(list+1)
	copy(l.words[list+1:], words)
	l.used += 1 + parameters
	l.queueCall(cuLaunchKernel, uint64(f), uint64(max(1, g.X)), uint64(max(1, g.Y)), uint64(max(1, g.Z)), uint64(g.Threads), 1, 1, uint64(g.Shared), uint64(s),
		l.base+8*uint64(list), 0)
}

// Elapsed returns the time between two completed events, in milliseconds.
func (l *Thread) Elapsed(from, to Event) (float32, error) {
	var bits uint64
	l.queueCall(cuEventElapsedTime, l.reserveResultAddress(&bits), uint64(from), uint64(to))
	if err := l.Do(); err != nil {
		return 0, err
	}
	low := uint32(bits)
	return *(*float32)(unsafe.Pointer(&low)), nil
}

// FreeMemory returns the number of free bytes on the device.
func (l *Thread) FreeMemory() (int64, error) {
	var free, total uint64
	l.queueCall(cuMemGetInfo, l.reserveResultAddress(&free), l.reserveResultAddress(&total))
	err := l.Do()
	return int64(free), err
}

// Load compiles PTX for the lane's device and returns its functions by name.
func (l *Thread) Load(ptx []byte, names []string) (map[string]Function, error) {
	room := int64(len(ptx) + 1)
	at, err := l.d.bridge.take(room)
	if err != nil {
		return nil, err
	}
	defer l.d.bridge.give(at, room)
	l.d.bridge.memory[at+int64(copy(l.d.bridge.memory[at:], ptx))] = 0
	var module uint64
	l.queueCall(cuModuleLoadData, l.reserveResultAddress(&module), l.d.bridge.base+uint64(at))
	if err := l.Do(); err != nil {
		return nil, err
	}
	all := make(map[string]Function, len(names))
	for _, name := range names {
		var f uint64
		l.queueCall(cuModuleGetFunction, l.reserveResultAddress(&f), module, l.writeTextBuffer(name))
		if err := l.Do(); err != nil {
			return nil, fmt.Errorf("kernel %s: %w", name, err)
		}
		all[name] = Function(f)
	}
	return all, nil
}

// PinnedMemory is host memory that the device copies from and to. If the driver has refused to pin it, the driver copies
// through a buffer of its own. That is slower, and gives the same results.
type PinnedMemory struct {
	Bytes []byte
	at    uint64 // address of Bytes in the bridge process
	from  int64
	size  int64
	// registered is true if the driver has pinned the memory.
	registered bool
}

// AllocPinned reserves host memory, and pins it if the device and the system's limits allow that. It executes the queued calls.
func (l *Thread) AllocPinned(bytes int64) (*PinnedMemory, error) {
	if err := l.Do(); err != nil { // the failure of an earlier call must not pass for a refusal to pin
		return nil, err
	}
	at, err := l.d.bridge.take(bytes)
	if err != nil {
		return nil, err
	}
	p := &PinnedMemory{Bytes: l.d.bridge.memory[at : at+bytes : at+bytes], at: l.d.bridge.base + uint64(at), from: at, size: bytes}
	const portable = 1
	l.queueCall(cuMemHostRegister, p.at, uint64(sizeOf(bytes)), portable)
	err = l.Do()
	if errors.Is(err, ErrLost) {
		l.d.bridge.give(at, bytes)
		return nil, err
	}
	p.registered = err == nil
	return p, nil
}

// FreePinned releases pinned memory. It ignores nil.
func (l *Thread) FreePinned(p *PinnedMemory) error {
	if p == nil {
		return nil
	}
	if p.registered {
		l.queueCall(cuMemHostUnregister, p.at)
	}
	err := l.Do()
	l.d.bridge.give(p.from, p.size)
	return err
}
