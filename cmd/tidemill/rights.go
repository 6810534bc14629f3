package main

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill/internal/rights"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/topics"
)

// onlyRights returns the rights of the command's certificate, unless it has a role that the embedded stream admits.
func (p *peer) onlyRights() rights.Set {
	own, _, err := p.security.Own()
	if err != nil || slices.ContainsFunc(own.Roles, func(role string) bool { return role != rpc.RoleClient }) {
		return nil // dialling reports an unusable certificate
	}
	return own.Rights
}

// openTopics is openStream for commands that only write. With a certificate that has rights instead of a role,
// they go through a node.
func (p *peer) openTopics(ctx context.Context, url string) (stream source.Stream, hangUp func(), err error) {
	if url != "" || len(p.onlyRights()) == 0 {
		return p.openStream(ctx, url)
	}
	c, err := p.connect()
	if err != nil {
		return nil, nil, err
	}
	return topics.NewClient(c.conn), c.close, nil
}
