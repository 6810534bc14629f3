package nats

import (
	"time"

	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/nats-io/nats.go"
)

// An inbox sends the JetStream pull requests of one topic reader, and receives the replies. A pull request asks the NATS server for the
// next batch of messages.
type inbox interface {
	request(subject string, data []byte) error
	// next waits for a reply. The caller releases its payload.
	next(timeout time.Duration) (delivery, error)
	// close ends the subscription and makes next return. Any goroutine may call it, also more than once.
	close()
}

// A delivery is a message that an inbox has received.
type delivery struct {
	*nats.Msg
	payload *memory.Buffer // the reference-counted buffer that holds Msg.Data
}

// openInbox subscribes to a new inbox.
func (r *reader) openInbox() (inbox, error) {
	s := r.p.t.s
	if s.inProcess != nil {
		return s.inProcess.openInbox(&r.reuses)
	}
	sub, err := s.nc.SubscribeSync(s.nc.NewInbox())
	return clientInbox{s.nc, sub}, err
}

// clientInbox receives the replies to pull requests through an ordinary subscription of the NATS client library.
type clientInbox struct {
	conn         *nats.Conn
	subscription *nats.Subscription
}

func (c clientInbox) request(subject string, data []byte) error {
	return c.conn.PublishRequest(subject, c.subscription.Subject, data)
}

func (c clientInbox) next(timeout time.Duration) (delivery, error) {
	m, err := c.subscription.NextMsg(timeout)
	if err != nil {
		return delivery{}, err
	}
	return delivery{m, memory.NewBufferBytes(m.Data)}, nil
}

func (c clientInbox) close() {
	c.subscription.Unsubscribe() //nolint:errcheck // the call fails only if the subscription has already ended
}
