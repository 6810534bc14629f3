package nats

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// StoredPartition is what the topics bucket says about a partition.
type StoredPartition struct {
	Topic     string
	Partition int
	// Subject begins the subjects of the partition's messages. It includes the topic's identity.
	Subject string
	// Config is the configuration of a new stream for the partition, on a single server.
	Config jetstream.StreamConfig
	// Ready is false while the partition is being created, so that its stream need not exist.
	Ready bool
	Floor int64  // rows below this offset may have been purged
	End   LogEnd // lags behind the log
}

// SubjectWithoutKey returns the subject of an append without a key.
func (p StoredPartition) SubjectWithoutKey() string { return p.Subject + "." + noPrefix }

// Partitions returns the partitions of all topics that are not being deleted, sorted by topic.
func (e TopicsBucketCopy) Partitions() (all []StoredPartition) {
	for _, key := range slices.Sorted(maps.Keys(e)) {
		escaped, isTopic := strings.CutPrefix(key, topicRecordKey(""))
		var r topicRecord
		if !isTopic || json.Unmarshal(e[key], &r) != nil || r.State == stateDeleting {
			continue
		}
		name := unescapeDots(escaped)
		for p := range r.Partitions {
			part := StoredPartition{
				Topic: name, Partition: p, Subject: partitionSubjectPrefix(name, r.Identity, p), Config: partitionConfig(name, r.Identity, p, 1, minReserve),
				Ready: r.State == stateReady || (r.State == stateGrowing && len(r.Former) > 0 && p < r.Former[len(r.Former)-1]),
			}
			if p < len(r.Floor) {
				part.Floor = r.Floor[p]
			}
			_ = json.Unmarshal(e[logEndKey(name, r.Identity, p)], &part.End) // a partition without rows has no such entry
			all = append(all, part)
		}
	}
	return all
}

func partitionSubjectPrefix(topic, identity string, p int) string {
	return strings.TrimSuffix(partitionSubject(topic, identity, p, ""), ".")
}

// partitionConfig returns the configuration of a partition's stream that reserves maxBytes.
func partitionConfig(topic, identity string, p, replicas int, maxBytes int64) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name:        streamName(topic, p),
		Description: fmt.Sprintf("Tidemill topic %s, partition %d", topic, p),
		Subjects:    []string{partitionSubject(topic, identity, p, "*")},
		Retention:   jetstream.LimitsPolicy,
		Discard:     jetstream.DiscardNew,
		Storage:     jetstream.FileStorage,
		Replicas:    replicas,
		MaxMsgs:     -1,
		MaxBytes:    maxBytes,
		// Append keys already make appends idempotent, so the server's duplicate window would only cost memory.
		Duplicates:  100 * time.Millisecond,
		AllowDirect: replicas == 1,
		Metadata:    map[string]string{metaTopic: topic, metaIdentity: identity, metaPartition: strconv.Itoa(p)},
	}
}

// TopicsBucketConfig returns the configuration that the client library gives the stream of the topics bucket on a single server.
func TopicsBucketConfig() jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: bucketStream, Description: bucketDescription, Subjects: []string{"$KV." + TopicsBucket + ".>"},
		MaxMsgsPerSubject: 1, MaxMsgs: -1, MaxBytes: -1, MaxMsgSize: -1, MaxConsumers: -1, Storage: jetstream.FileStorage, Replicas: 1,
		Discard: jetstream.DiscardNew, Duplicates: 2 * time.Minute, AllowRollup: true, DenyDelete: true, AllowDirect: true,
	}
}

// IsKeyPageSubject reports whether a subject of the topics bucket is that of a page of purged requests' keys. Such pages are large, and no
// row depends on them.
func IsKeyPageSubject(subject string) bool {
	return strings.HasPrefix(subject, "$KV."+TopicsBucket+"."+keyPagePrefix)
}
