package delaynet

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// bufferBytes is the size of a buffer. Successive reads share one, so small messages in flight take little memory.
	bufferBytes = 1 << 20
	// minRead is the minimum free space that a buffer needs for another read.
	minRead = 64 << 10
	// maxPieces is the maximum number of undelivered reads in one direction. Reading pauses at this limit.
	maxPieces = 4096
)

type readBuffer [bufferBytes]byte

var buffers = sync.Pool{New: func() any { return new(readBuffer) }}

// delayedChunk is the result of one read.
type delayedChunk struct {
	data []byte
	err  error // error of the read; a piece with an error is the last
	due  time.Time
	gate <-chan struct{} // closed when the piece may be delivered; nil if the piece is not held
	free *readBuffer     // buffer to return to the pool after delivery; set only in the last piece that uses the buffer
}

// relayOneDirection copies one direction of a connection until it ends. An end of file is passed on after the delay, and leaves the
// other direction open. Any other error closes both.
func (n *Network) relayOneDirection(to, from *net.TCPConn, count *atomic.Int64) {
	pieces := make(chan delayedChunk, maxPieces)
	go n.readChunks(pieces, from, count)
	clock, err := newSleeper()
	if err != nil {
		from.Close()
		to.Close()
	} else {
		defer clock.close()
		defer n.atClose(clock.close)()
	}
	for p := range pieces {
		if p.gate != nil {
			select {
			case <-p.gate:
			case <-n.done:
			}
		}
		if err == nil { // after an error, the remaining pieces are dropped
			if err = writeWhenDue(to, &p, clock); err != nil {
				from.Close()
				to.Close()
			}
		}
		n.moving.Add(-int64(len(p.data)))
		if p.free != nil {
			buffers.Put(p.free)
		}
	}
}

// readChunks reads from a connection until a read fails, and then closes pieces.
func (n *Network) readChunks(pieces chan<- delayedChunk, from *net.TCPConn, count *atomic.Int64) {
	defer close(pieces)
	for {
		buf := buffers.Get().(*readBuffer)
		for rest := buf[:]; len(rest) >= minRead; {
			size, err := from.Read(rest)
			count.Add(int64(size))
			p := delayedChunk{data: rest[:size], err: err}
			p.due, p.gate = n.scheduleDelivery(size)
			if rest = rest[size:]; len(rest) < minRead || err != nil {
				p.free = buf
			}
			pieces <- p
			if err != nil {
				return
			}
		}
	}
}

// writeWhenDue waits until a piece is due and writes it.
func writeWhenDue(to *net.TCPConn, p *delayedChunk, clock *sleeper) error {
	if wait := time.Until(p.due); wait > 0 {
		if err := clock.sleep(wait); err != nil {
			return err
		}
	}
	if len(p.data) > 0 {
		if _, err := to.Write(p.data); err != nil {
			return err
		}
	}
	if errors.Is(p.err, io.EOF) {
		return to.CloseWrite()
	}
	return p.err
}
