package nats

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/nats-io/nats.go"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file receives messages from a NATS server that runs in the same process. The NATS client library copies each message from its
// read buffer into new memory, and has no option to avoid that copy. The readers of topics therefore share a second connection, which
// bypasses the library and reads each payload straight into its final buffer.
//
// The file implements only the part of the NATS client protocol that is needed to pull messages from JetStream:
// https://docs.nats.io/reference/reference-protocols/nats-protocol.
//
// # Copies
//
// The client library copies each message into new memory. Readers in the server's process therefore share a connection of their own, and
// rows are decoded in place.
//
// Sequencers and workers reuse the memory of released messages, so they must keep no string of a released batch.
//
// Rejected:
//   - Reading the server's files. Their format is private, and no exported call returns an existing stream's store.

const connectCommand = `CONNECT {"name":"tidemill readers","verbose":false,"protocol":1,"headers":true,"no_responders":true}` + "\r\n"

// inProcessDialer opens inboxes on a server in this process. It is safe for concurrent use.
type inProcessDialer struct {
	server       nats.InProcessConnProvider
	writeTimeout time.Duration

	mu   sync.Mutex     // guards conn, and inboxesBySubject of each connection
	conn *inProcessConn // the newest connection; nil before the first
}

// inProcessConn is a connection to the NATS server in this process. The inboxes of all readers share it, and it stays open while it has
// inboxes. If the connection fails, its inboxes are closed, and the next new inbox opens a new connection.
type inProcessConn struct {
	dialer           *inProcessDialer
	pipe             net.Conn
	writeMu          sync.Mutex                 // held during a write, so that each write has its own deadline
	inboxesBySubject map[string]*inProcessInbox // the open inboxes; empty once the connection is closed
}

// inProcessInbox receives the replies to one reader's pull requests from the NATS server in this process.
type inProcessInbox struct {
	conn           *inProcessConn
	subject        string       // the subject on which replies arrive; it also serves as the subscription's id
	usesBufferPool *atomic.Bool // whether payloads are read into pooled buffers instead of newly allocated ones
	replies        chan *delivery
	done           chan struct{} // closed when the inbox is closed or its connection fails
}

// openInbox subscribes to a new inbox, and connects first if no other inbox is open.
func (d *inProcessDialer) openInbox(reuses *atomic.Bool) (inbox, error) {
	// The queue holds the pullBatch messages that one pull request can return, plus the server's status messages.
	in := &inProcessInbox{subject: nats.NewInbox(), usesBufferPool: reuses, replies: make(chan *delivery, pullBatch+64), done: make(chan struct{})}
	if err := d.register(in); err != nil {
		return nil, err
	}
	if err := in.conn.send("SUB %s %[1]s\r\n", in.subject); err != nil {
		return nil, err
	}
	return in, nil
}

// register adds an inbox to the open connection, or to a new one.
func (d *inProcessDialer) register(in *inProcessInbox) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.conn == nil || len(d.conn.inboxesBySubject) == 0 {
		pipe, err := d.server.InProcessConn()
		if err != nil {
			return fmt.Errorf("%w: %w", nats.ErrNoServers, err)
		}
		d.conn = &inProcessConn{dialer: d, pipe: pipe, inboxesBySubject: map[string]*inProcessInbox{}}
		go d.conn.run()
		if err := d.conn.send(connectCommand); err != nil {
			return err
		}
	}
	in.conn = d.conn
	d.conn.inboxesBySubject[in.subject] = in
	return nil
}

// send writes a command. A failed write closes the connection, because the server may have received a part of it.
func (c *inProcessConn) send(format string, args ...any) error {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	err := c.pipe.SetWriteDeadline(time.Now().Add(c.dialer.writeTimeout))
	if err == nil {
		_, err = fmt.Fprintf(c.pipe, format, args...)
	}
	if err != nil {
		c.pipe.Close()
	}
	return err
}

// run receives messages until the connection fails or is closed, and then ends its inboxes. Their readers subscribe
// again, and continue after the last message that they have received.
func (c *inProcessConn) run() {
	r := bufio.NewReader(c.pipe)
	for c.receive(r) == nil {
	}
	c.pipe.Close()
	c.dialer.mu.Lock()
	defer c.dialer.mu.Unlock()
	for _, in := range c.inboxesBySubject {
		close(in.done)
	}
	clear(c.inboxesBySubject)
}

// receive handles one operation of the server. It ignores INFO, and also -ERR: after a fatal error the server closes the
// connection.
func (c *inProcessConn) receive(r *bufio.Reader) error {
	line, err := r.ReadString('\n')
	if err != nil {
		return err
	}
	op, args, _ := strings.Cut(strings.TrimSpace(line), " ")
	switch op {
	case "PING":
		// Reply in another goroutine: the connection is unbuffered, so a write here could deadlock with a server that is also writing.
		go c.send("PONG\r\n") //nolint:errcheck // a failed write closes the connection
	case "MSG", "HMSG":
		h, err := parseControlLine(strings.Fields(args), op == "HMSG")
		if err != nil {
			return err
		}
		return c.receiveMessage(r, h)
	}
	return nil
}

// controlLine holds the arguments of a MSG or HMSG line, which precedes each message in the NATS protocol.
type controlLine struct {
	subscriptionID, replySubject string
	headerBytes, totalBytes      int
}

// parseControlLine parses the arguments SUBJECT SUBSCRIPTION [REPLY] [HEADER_BYTES] TOTAL_BYTES.
func parseControlLine(args []string, hasHeaders bool) (h controlLine, err error) {
	sizes := []*int{&h.totalBytes}
	if hasHeaders {
		sizes = []*int{&h.headerBytes, &h.totalBytes}
	}
	names := len(args) - len(sizes)
	if names != 2 && names != 3 {
		return h, fmt.Errorf("a message has %d arguments", len(args))
	}
	for i, size := range sizes {
		if *size, err = strconv.Atoi(args[names+i]); err != nil {
			return h, err
		}
	}
	if h.headerBytes < 0 || h.headerBytes > h.totalBytes {
		return h, errors.New("a message is shorter than its headers")
	}
	h.subscriptionID = args[1]
	if names == 3 {
		h.replySubject = args[2]
	}
	return h, nil
}

// boundSubscription is a placeholder for the field Sub of each message, because nats.Msg.Metadata fails if that field is nil.
var boundSubscription = new(nats.Subscription)

// receiveMessage reads a message's headers and payload, and queues it in its inbox.
func (c *inProcessConn) receiveMessage(r *bufio.Reader, h controlLine) error {
	const lineEnd = len("\r\n")
	c.dialer.mu.Lock()
	in := c.inboxesBySubject[h.subscriptionID]
	c.dialer.mu.Unlock()
	if in == nil {
		_, err := r.Discard(h.totalBytes + lineEnd)
		return err
	}
	headers, payload := make([]byte, h.headerBytes), in.allocate(h.totalBytes-h.headerBytes)
	for _, part := range [][]byte{headers, payload.Bytes()} {
		if _, err := io.ReadFull(r, part); err != nil {
			return err
		}
	}
	if _, err := r.Discard(lineEnd); err != nil {
		return err
	}
	m := &nats.Msg{Reply: h.replySubject, Data: payload.Bytes(), Sub: boundSubscription}
	if len(headers) > 0 {
		m.Header, _ = nats.DecodeHeadersMsg(headers) // ignore malformed headers and deliver the message anyway, as the NATS client library does
	}
	select {
	case in.replies <- &delivery{m, payload}:
		return nil
	default:
		return nats.ErrSlowConsumer
	}
}

// allocate returns the buffer for a payload.
func (in *inProcessInbox) allocate(size int) *memory.Buffer {
	if size > 0 && in.usesBufferPool.Load() {
		return memory.NewBufferWithAllocator(rows.Reused.Allocate(size), rows.Reused)
	}
	return memory.NewBufferBytes(make([]byte, size))
}

func (in *inProcessInbox) request(subject string, data []byte) error {
	return in.conn.send("PUB %s %s %d\r\n%s\r\n", subject, in.subject, len(data), data)
}

func (in *inProcessInbox) next(timeout time.Duration) (delivery, error) {
	select {
	case d := <-in.replies:
		return *d, nil
	case <-in.done:
		return delivery{}, nats.ErrBadSubscription
	case <-time.After(timeout):
		return delivery{}, nats.ErrTimeout
	}
}

func (in *inProcessInbox) close() {
	c := in.conn
	c.dialer.mu.Lock()
	_, open := c.inboxesBySubject[in.subject]
	delete(c.inboxesBySubject, in.subject)
	last := len(c.inboxesBySubject) == 0
	c.dialer.mu.Unlock()
	if !open {
		return
	}
	close(in.done)
	if last {
		c.pipe.Close()
		return
	}
	c.send("UNSUB %s\r\n", in.subject) //nolint:errcheck // a failed write closes the connection
}
