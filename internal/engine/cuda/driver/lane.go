package driver

import (
	"fmt"
	"sync/atomic"
	"unsafe"
)

// Memory that a lane has: a head, the list of its calls, what their arguments point to, and a text.
const (
	headRoom  = 64
	mostCalls = 512
	callSize  = 128
	words     = 24 << 10
	textRoom  = 512
	laneRoom  = 512 << 10
)

// callAt is a call as the bridge reads it (bridge.c).
type callAt struct {
	function, check, result uint64
	argument                [13]uint64
}

// headAt is what a lane's two sides tell each other.
type headAt struct {
	asked, done          uint32
	count, failed, calls uint64
}

// Lane is a thread of the driver's process, for one goroutine at a time. Methods without an error note a call for the next
// Do.
type Lane struct {
	d     *Driver
	at    int64 // of its memory
	head  *headAt
	calls []callAt
	words []uint64
	chars []byte
	base  uint64 // where the bridge has words

	noted []function // of the calls so far
	used  int        // of words
	made  []made
	// What failed before Do, when the calls had no more room and were carried out; nothing is noted after it.
	failed *Error
	broken error
}

// made is where the value of a slot goes after Do.
type made struct {
	to   *uint64
	slot slot
}

// Memory is an address on a device.
type Memory uint64

// Stream, Event and Function are the library's handles.
type (
	Stream   uint64
	Event    uint64
	Function uint64
)

func (d *Driver) newLane(at int64) (*Lane, error) {
	memory := d.bridge.memory[at : at+laneRoom]
	clear(memory[:headRoom])
	const wordsAt = headRoom + mostCalls*callSize
	const textAt = wordsAt + 8*words
	l := &Lane{
		d: d, at: at, head: (*headAt)(unsafe.Pointer(&memory[0])),
		calls: unsafe.Slice((*callAt)(unsafe.Pointer(&memory[headRoom])), mostCalls),
		words: unsafe.Slice((*uint64)(unsafe.Pointer(&memory[wordsAt])), words),
		chars: memory[textAt : textAt+textRoom],
		base:  d.bridge.base + uint64(at) + wordsAt,
	}
	l.head.calls = d.bridge.base + uint64(at) + headRoom
	return l, nil
}

// Close ends the thread. What was made on the lane stays until it is freed on another, or the Driver is closed.
func (l *Lane) Close() {
	l.noted = l.noted[:0]
	l.head.count = 0
	atomic.AddUint32(&l.head.asked, 1)
	l.d.bridge.wake(&l.head.asked)
	// The thread still looks at the head when it wakes: the memory is not used again.
}

// slot is a word that a function writes its result to. It serves the next Do only: later calls get the same words again.
type slot struct {
	at   uint64
	word *uint64
}

func (s slot) value() uint64 { return *s.word }

func (l *Lane) slot() slot {
	l.words[l.used] = 0
	s := slot{l.base + 8*uint64(l.used), &l.words[l.used]}
	l.used++
	return s
}

// call notes a call whose result must be 0.
func (l *Lane) call(f function, arguments ...uint64) {
	if len(l.noted) == mostCalls {
		l.perform()
	}
	if l.failed != nil || l.broken != nil {
		return
	}
	c := &l.calls[len(l.noted)]
	c.function, c.check = l.d.addresses[f], 1
	copy(c.argument[:], arguments)
	l.noted = append(l.noted, f)
}

// Do carries out what was noted, up to the first call that fails.
func (l *Lane) Do() error { return l.judge(l.do()) }

// do is Do without a word on what a failure means.
func (l *Lane) do() (*Error, error) {
	l.perform()
	l.deliver()
	failed, broken := l.failed, l.broken
	l.failed, l.broken = nil, nil
	return failed, broken
}

// perform carries out the calls so far, unless one before them has failed. What their arguments point to stays.
func (l *Lane) perform() {
	n := len(l.noted)
	if n == 0 || l.failed != nil || l.broken != nil {
		return
	}
	if l.broken = l.turn(n); l.broken == nil {
		if at := int(l.head.failed); at != n {
			l.failed = &Error{Call: names[l.noted[at]], Code: int(int32(l.calls[at].result))}
		}
	}
	l.noted = l.noted[:0]
}

// deliver hands out the results of the calls that were carried out, and makes room for new arguments.
func (l *Lane) deliver() {
	for _, m := range l.made {
		if l.broken == nil {
			*m.to = m.slot.value()
		}
	}
	l.used, l.made = 0, l.made[:0]
}

// judge names an error of the library. What nothing can be done after ends the driver's process.
func (l *Lane) judge(e *Error, err error) error {
	if err != nil {
		return l.d.lose(err)
	}
	if e == nil {
		return nil
	}
	e.kind = codes[e.Code].kind
	e.Name = "an unknown error"
	slot := l.slot()
	if code, err := l.run(l.d.addresses[cuGetErrorName], uint64(e.Code), slot.at); err == nil && int32(code) == 0 && slot.value() != 0 {
		l.clearText()
		if _, err := l.run(l.d.addresses[strncpy], l.textAt(), slot.value(), textRoom-1); err == nil {
			e.Name = l.readText()
		}
	}
	l.used = 0
	if e.kind == ErrLost {
		return l.d.lose(e)
	}
	return e
}

// run calls one function by its address and returns its result.
func (l *Lane) run(function uint64, arguments ...uint64) (uint64, error) {
	c := &l.calls[0]
	c.function, c.check = function, 0
	copy(c.argument[:], arguments)
	err := l.turn(1)
	return c.result, err
}

// plain is run for functions of the C library.
func (l *Lane) plain(function uint64, arguments ...uint64) (uint64, error) {
	result, err := l.run(function, arguments...)
	if err != nil {
		return 0, l.d.lose(err)
	}
	return result, nil
}

// turn has the bridge carry out the first n calls.
func (l *Lane) turn(n int) error {
	if l.d.bridge.over() {
		return l.d.bridge.fate()
	}
	l.head.count = uint64(n)
	asked := atomic.AddUint32(&l.head.asked, 1)
	l.d.bridge.wake(&l.head.asked)
	return l.d.bridge.await(&l.head.done, asked)
}

// The lane's text is one at a time.
func (l *Lane) textAt() uint64 { return l.base + 8*words }

func (l *Lane) clearText() { clear(l.chars) }

// text writes s and returns where the bridge has it.
func (l *Lane) text(s string) uint64 {
	l.clearText()
	copy(l.chars[:textRoom-1], s)
	return l.textAt()
}

func (l *Lane) readText() string {
	for i, c := range l.chars {
		if c == 0 {
			return string(l.chars[:i])
		}
	}
	return string(l.chars)
}

// result notes that *to is to receive what a function writes to the slot that is returned.
func (l *Lane) result(to *uint64) uint64 {
	s := l.slot()
	l.made = append(l.made, made{to, s})
	return s.at
}

// Alloc reserves device memory, whose address is in *to after Do, 0 where that failed before.
func (l *Lane) Alloc(to *Memory, bytes int64) {
	l.call(cuMemAlloc, l.result((*uint64)(to)), uint64(bytes))
}

// Free gives device memory back; 0 is none.
func (l *Lane) Free(m Memory) {
	if m != 0 {
		l.call(cuMemFree, uint64(m))
	}
}

// Stream makes one: what is noted for it happens in order, and beside that of others.
func (l *Lane) Stream(to *Stream) {
	const nonBlocking = 1
	l.call(cuStreamCreate, l.result((*uint64)(to)), nonBlocking)
}

// Event makes one that measures time.
func (l *Lane) Event(to *Event) { l.call(cuEventCreate, l.result((*uint64)(to)), 0) }

// DropStream and DropEvent give them back; 0 is none.
func (l *Lane) DropStream(s Stream) {
	if s != 0 {
		l.call(cuStreamDestroy, uint64(s))
	}
}

func (l *Lane) DropEvent(e Event) {
	if e != 0 {
		l.call(cuEventDestroy, uint64(e))
	}
}

// Record has e happen when all that was noted for s so far has, and Wait has s go on only then.
func (l *Lane) Record(e Event, s Stream) { l.call(cuEventRecord, uint64(e), uint64(s)) }
func (l *Lane) Wait(s Stream, e Event)   { l.call(cuStreamWaitEvent, uint64(s), uint64(e), 0) }

// Sync waits until all that was noted for s has happened.
func (l *Lane) Sync(s Stream) { l.call(cuStreamSynchronize, uint64(s)) }

// Upload copies bytes from pinned memory, which must not change until they have been, and Download to it.
func (l *Lane) Upload(to Memory, from *Pinned, offset, bytes int64, s Stream) {
	if bytes > 0 {
		l.call(cuMemcpyHtoDAsync, uint64(to), from.at+uint64(offset), uint64(bytes), uint64(s))
	}
}

func (l *Lane) Download(to *Pinned, offset int64, from Memory, bytes int64, s Stream) {
	if bytes > 0 {
		l.call(cuMemcpyDtoHAsync, to.at+uint64(offset), uint64(from), uint64(bytes), uint64(s))
	}
}

// Fill sets n words of 32 bits.
func (l *Lane) Fill(to Memory, word uint32, n int64, s Stream) {
	if n > 0 {
		l.call(cuMemsetD32Async, uint64(to), uint64(word), uint64(n), uint64(s))
	}
}

// Grid says how a kernel is started.
type Grid struct {
	X, Y, Z int // blocks; 0 is 1
	Threads int // of a block
	Shared  int // bytes of a block
}

// parameters is how many words the parameter of a kernel may have.
const parameters = 32

// Launch starts a kernel whose one parameter is a struct of these words.
func (l *Lane) Launch(f Function, s Stream, g Grid, words ...uint64) {
	if len(words) > parameters {
		panic("driver: a kernel's parameter has too many words")
	}
	if l.used+1+parameters > len(l.words) {
		l.perform()
		l.deliver()
	}
	// What the library takes is a list of pointers to parameters.
	list := l.used
	l.words[list] = l.base + 8*uint64(list+1)
	copy(l.words[list+1:], words)
	l.used += 1 + parameters
	l.call(cuLaunchKernel, uint64(f), uint64(max(1, g.X)), uint64(max(1, g.Y)), uint64(max(1, g.Z)), uint64(g.Threads), 1, 1, uint64(g.Shared), uint64(s),
		l.base+8*uint64(list), 0)
}

// Elapsed returns the milliseconds between two events that have happened.
func (l *Lane) Elapsed(from, to Event) (float32, error) {
	var bits uint64
	l.call(cuEventElapsedTime, l.result(&bits), uint64(from), uint64(to))
	if err := l.Do(); err != nil {
		return 0, err
	}
	low := uint32(bits)
	return *(*float32)(unsafe.Pointer(&low)), nil
}

// FreeMemory returns how many bytes of the device nobody has.
func (l *Lane) FreeMemory() (int64, error) {
	var free, total uint64
	l.call(cuMemGetInfo, l.result(&free), l.result(&total))
	err := l.Do()
	return int64(free), err
}

// Load compiles PTX for the lane's device and returns its functions by name.
func (l *Lane) Load(ptx []byte, names []string) (map[string]Function, error) {
	room := int64(len(ptx) + 1)
	at, err := l.d.bridge.take(room)
	if err != nil {
		return nil, err
	}
	defer l.d.bridge.give(at, room)
	l.d.bridge.memory[at+int64(copy(l.d.bridge.memory[at:], ptx))] = 0
	var module uint64
	l.call(cuModuleLoadData, l.result(&module), l.d.bridge.base+uint64(at))
	if err := l.Do(); err != nil {
		return nil, err
	}
	all := make(map[string]Function, len(names))
	for _, name := range names {
		var f uint64
		l.call(cuModuleGetFunction, l.result(&f), module, l.text(name))
		if err := l.Do(); err != nil {
			return nil, fmt.Errorf("kernel %s: %w", name, err)
		}
		all[name] = Function(f)
	}
	return all, nil
}

// Pinned is host memory that the device copies from and to.
type Pinned struct {
	Bytes []byte
	at    uint64 // where the bridge has it
	from  int64
	room  int64
}

// Pin reserves pinned memory.
func (l *Lane) Pin(bytes int64) (*Pinned, error) {
	at, err := l.d.bridge.take(bytes)
	if err != nil {
		return nil, err
	}
	p := &Pinned{Bytes: l.d.bridge.memory[at : at+bytes : at+bytes], at: l.d.bridge.base + uint64(at), from: at, room: bytes}
	const portable = 1
	l.call(cuMemHostRegister, p.at, uint64(sizeOf(bytes)), portable)
	if err := l.Do(); err != nil {
		l.d.bridge.give(at, bytes)
		return nil, err
	}
	return p, nil
}

// Unpin gives pinned memory back; nil is none.
func (l *Lane) Unpin(p *Pinned) error {
	if p == nil {
		return nil
	}
	l.call(cuMemHostUnregister, p.at)
	err := l.Do()
	l.d.bridge.give(p.from, p.room)
	return err
}
