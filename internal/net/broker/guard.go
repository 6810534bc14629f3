package broker

import (
	"context"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// Guard protects a store from the server's way of repairing it, which is to discard what it cannot read. The broker calls its methods
// in order, while it has the directory locked.
type Guard interface {
	// BeforeOpen is called before the server opens its files. An error ends the start, and no other method is called.
	BeforeOpen() error
	// Opened is called once the server runs. firstSeqs has the first sequence of each stream that it serves. The broker closes nc. An error
	// ends the start. Later the guard may call fail once, and Broker.AwaitFailure then returns that error.
	Opened(nc *nats.Conn, firstSeqs map[string]uint64, fail func(error)) error
	// Closed is called after the server has closed its files, also if the start has failed.
	Closed() error
}

func (b *Broker) tellGuardOpened() error {
	info, err := serverOf(b).Jsz(&server.JSzOptions{Accounts: true, Streams: true, Limit: 1 << 20})
	if err != nil {
		return fmt.Errorf("list the broker's streams: %w", err)
	}
	firstSeqs := map[string]uint64{}
	for _, account := range info.AccountDetails {
		for _, s := range account.Streams {
			firstSeqs[s.Name] = s.State.FirstSeq
		}
	}
	nc, err := b.Conn(context.Background())
	if err != nil {
		return err
	}
	return b.cfg.Guard.Opened(nc, firstSeqs, func(err error) { b.damaged <- err })
}

func (b *Broker) closeGuard() error {
	if b.cfg.Guard == nil {
		return nil
	}
	return b.cfg.Guard.Closed()
}
