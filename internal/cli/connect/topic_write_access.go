package connect

import (
	"context"
	"errors"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rights"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/topics"
)

// CertificateRights returns the permissions that the command's TLS certificate lists. It returns nil if the certificate has a
// role that may connect directly to the embedded stream.
func (p *Target) CertificateRights() rights.Set {
	own, _, err := p.Security.ReadOwnCert()
	if err != nil || slices.ContainsFunc(own.Roles, func(role string) bool { return role != rpc.RoleClient }) {
		return nil // Dial reports an unusable certificate later
	}
	return own.Rights
}

// OpenStreamForWriting opens the stream for a command that only writes. If url is empty and the TLS certificate lists permissions
// instead of a role, the writes go through a node. Otherwise it connects directly, with OpenStream.
func (p *Target) OpenStreamForWriting(ctx context.Context, url string) (stream source.Stream, disconnect func(), err error) {
	if url != "" || len(p.CertificateRights()) == 0 {
		return p.OpenStream(ctx, url)
	}
	c, err := p.Connect()
	if err != nil {
		return nil, nil, err
	}
	return topics.NewClient(c.Conn), c.Close, nil
}

// changeTopicViaNodeOrDirectly changes a topic of stream through the node, which records that in its audit log. It calls direct instead if the node cannot
// make the change: it is down, uses another stream, or has no role that may change topics.
func (p *Target) changeTopicViaNodeOrDirectly(ctx context.Context, stream source.Stream, topic source.Info, byNode func(*topics.Client) error, direct func() error) error {
	if node, ok := stream.(*topics.Client); ok {
		return byNode(node)
	}
	c, err := p.Connect()
	if err != nil { // the directory given by --data-dir has no node
		return direct()
	}
	defer c.Close()
	node := topics.NewClient(c.Conn)
	if !nodeHasSameTopic(ctx, node, topic) {
		return direct()
	}
	if err := byNode(node); !errors.Is(err, tidemill.ErrDenied) {
		return err
	}
	return direct()
}

// nodeHasSameTopic reports whether the node answers and has a topic with the same name and identity.
func nodeHasSameTopic(ctx context.Context, node *topics.Client, topic source.Info) bool {
	ctx, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	t, err := node.Open(ctx, topic.Name)
	if err != nil {
		return false
	}
	defer t.Close()
	info, err := t.Info(ctx)
	return err == nil && info.Identity == topic.Identity
}

// DeleteTopic deletes a topic of stream, through the node if possible so that the audit log records it.
func (p *Target) DeleteTopic(ctx context.Context, stream source.Stream, topic source.Info) error {
	return p.changeTopicViaNodeOrDirectly(ctx, stream, topic,
		func(node *topics.Client) error { return node.Delete(ctx, topic.Name) },
		func() error { return stream.Delete(ctx, topic.Name) })
}

// ConfigureTopic applies settings to a topic of stream, through the node if possible so that the audit log records them.
func (p *Target) ConfigureTopic(ctx context.Context, stream source.Stream, t source.Topic, s topics.TopicChanges) error {
	topic, err := t.Info(ctx)
	if err != nil {
		return err
	}
	return p.changeTopicViaNodeOrDirectly(ctx, stream, topic,
		func(node *topics.Client) error { return node.Configure(ctx, topic.Name, s) },
		func() error { return s.Apply(ctx, stream, topic.Name) })
}
