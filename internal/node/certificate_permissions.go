package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/wire"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// checkOwnCertificate refuses to start with a certificate that the other nodes would refuse.
func (n *Node) checkOwnCertificate() error {
	addrs := []string{n.info.RPC}
	if n.cfg.hasRole(RoleStream) && n.cfg.StreamURL == "" {
		addrs = append(addrs, n.cfg.AdvertiseStream)
	}
	return n.cfg.Security.CheckOwnCert(time.Now(), rpc.AdvertisedHosts(addrs...), n.cfg.Roles)
}

// certificateExpiry returns the time at which the node's certificate expires, and false if it has none.
func (n *Node) certificateExpiry() (time.Time, bool) {
	own, ok, err := n.cfg.Security.ReadOwnCert()
	return own.Expires, ok && err == nil
}

// warnOfCertificateExpiry logs a warning once a day while the node's certificate expires soon, until ctx ends.
func (n *Node) warnOfCertificateExpiry(ctx context.Context) error {
	for ; ctx.Err() == nil; retry.Sleep(ctx, 24*time.Hour) {
		if end, ok := n.certificateExpiry(); ok && time.Until(end) < rpc.Soon {
			n.log.Warn("the certificate expires soon; "+rpc.RenewalAdvice, "on", end)
		}
	}
	return nil
}

// Names of the JetStream streams that back the key-value buckets.
const (
	recordsStream  = "KV_" + RecordsBucket
	sessionsStream = "KV_" + sessionsBucket
)

// natsPermissionsForCert returns the permissions of a certificate on the embedded stream. Every node may hold a session
// lease, and read leases and records. Workers, trainers and admins may read rows, and so may replicas, which follow
// topics for windows and joins. Only trainers and admins may write rows.
func natsPermissionsForCert(state tls.ConnectionState) (broker.Permissions, error) {
	p := broker.Permissions{Subscribe: []string{"_INBOX.>"}, Until: rpc.PeerExpiry(state)}
	roles := rpc.RolesFromTLSState(state)
	rulesJobs, makesTopics := false, false
	readsRows := append(natsSubjectsForReading("*"), natsource.SegmentReadSubjects)
	for _, r := range roles {
		switch r {
		case RoleStream:
			return broker.Permissions{Publish: []string{">"}, Subscribe: []string{">"}, Until: p.Until}, nil
		case RoleTrainer:
			rulesJobs, makesTopics = true, true
			p.Publish = append(p.Publish, readsRows...)
			p.Publish = append(p.Publish, "$KV."+RecordsBucket+".>", "$KV."+sessionsBucket+".>")
		case RoleWorker:
			p.Publish = append(p.Publish, readsRows...)
			p.Publish = append(p.Publish, "$KV."+sessionsBucket+".members.>")
		case RoleServing:
			p.Publish = append(p.Publish, readsRows...)
			p.Publish = append(p.Publish, "$KV."+sessionsBucket+".members.>", "$KV."+sessionsBucket+"."+wire.RequestsPrefix+">")
		case RolePS, RoleStore:
			p.Publish = append(p.Publish, natsSubjectsForReading(recordsStream)...)
			p.Publish = append(p.Publish, natsSubjectsForReading(sessionsStream)...)
			p.Publish = append(p.Publish, "$KV."+sessionsBucket+".members.>")
		case rpc.RoleAdmin:
			makesTopics = true
			p.Publish = append(p.Publish, readsRows...)
		}
	}
	if len(p.Publish) == 0 {
		return p, fmt.Errorf("its certificate is for %q, and the stream is for nodes and for %s: %w", strings.Join(roles, ", "), rpc.RoleAdmin, tidemill.ErrDenied)
	}
	if makesTopics {
		p.Publish = append(p.Publish, "$JS.API.STREAM.LIST") // needed to list the disk usage of topics
		p.Publish = append(p.Publish, natsource.Subjects, natsource.SegmentWriteSubjects, "$KV."+natsource.TopicsBucket+".>")
		for _, verb := range []string{"CREATE", "UPDATE", "PURGE", "DELETE"} {
			p.Publish = append(p.Publish, "$JS.API.STREAM."+verb+".*")
			if !rulesJobs {
				p.PublishDeny = append(p.PublishDeny, "$JS.API.STREAM."+verb+"."+recordsStream, "$JS.API.STREAM."+verb+"."+sessionsStream)
			}
		}
	}
	return p, nil
}

// natsSubjectsForReading returns the NATS subjects that this program and the client libraries use to read a stream.
func natsSubjectsForReading(stream string) []string {
	return []string{
		"$JS.API.INFO",
		"$JS.API.STREAM.INFO." + stream,
		"$JS.API.STREAM.MSG.GET." + stream,
		"$JS.API.DIRECT.GET." + stream,
		"$JS.API.DIRECT.GET." + stream + ".>",
		"$JS.API.CONSUMER.CREATE." + stream,
		"$JS.API.CONSUMER.CREATE." + stream + ".>",
		"$JS.API.CONSUMER.INFO." + stream + ".*",
		"$JS.API.CONSUMER.DELETE." + stream + ".*",
		"$JS.API.CONSUMER.MSG.NEXT." + stream + ".*",
		"$JS.FC." + stream + ".>",
	}
}
