package nats

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/zeebo/xxh3"
)

// Parts of stream names and subjects. Dots in a topic name would split a subject and are not allowed in stream names.
// They are replaced by '=', which no topic name contains.
const (
	streamPrefix  = "TIDEMILL_"
	subjectPrefix = "tm"
	noPrefix      = "-" // last subject token of an append without a key
)

// Names needed to configure permissions on a server: the key-value bucket of the topic records, and the subjects that
// rows are published to.
const (
	TopicsBucket = "TIDEMILL_TOPICS"
	Subjects     = subjectPrefix + ".>"
)

// Metadata keys of a partition's JetStream stream.
const (
	metaTopic     = "tidemill-topic"
	metaIdentity  = "tidemill-identity"
	metaPartition = "tidemill-partition"
)

func escape(name string) string { return strings.ReplaceAll(name, ".", "=") }

func unescape(name string) string { return strings.ReplaceAll(name, "=", ".") }

func streamName(topic string, p int) string {
	return fmt.Sprintf("%s%s_%d", streamPrefix, escape(topic), p)
}

// subject returns the subject for a partition's messages with one key prefix. It includes the topic's identity, so a
// late publish to a deleted topic cannot reach a new topic of the same name.
func subject(topic, identity string, p int, token string) string {
	return fmt.Sprintf("%s.%s.%s.%d.%s", subjectPrefix, escape(topic), identity, p, token)
}

// subjectTokenForPrefix returns the subject token for a key prefix. The token has only 11 characters, because it is stored with
// each message.
func subjectTokenForPrefix(prefix string) string {
	if isRequestKeyPrefix(prefix) {
		return requestSubjectToken(prefix)
	}
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], xxh3.HashString(prefix))
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// Prefixes of the bucket's keys for retention holders, for the progress of former holders, and for running backups.
const (
	holderPrefix = "h."
	donePrefix   = "d."
	backupPrefix = "b."
)

// topicRecordKey returns the bucket key of a topic's record.
func topicRecordKey(topic string) string { return "t." + escape(topic) }

func retentionHolderKey(topic, identity, holder string) string {
	return holderPrefix + escape(topic) + "." + identity + "." + escape(holder)
}

func retentionHolderPattern(topic, identity string) string {
	return holderPrefix + escape(topic) + "." + identity + ".*"
}

// formerHoldersKey returns the bucket key for the progress of a topic's former holders. keepKey returns the key of its retention
// policy.
func formerHoldersKey(topic, identity string) string {
	return donePrefix + escape(topic) + "." + identity
}

func retentionPolicyKey(topic, identity string) string { return "p." + escape(topic) + "." + identity }

func logEndKey(topic, identity string, p int) string {
	return fmt.Sprintf("e.%s.%s.%d", escape(topic), identity, p)
}

func logEndPattern(topic, identity string) string {
	return "e." + escape(topic) + "." + identity + ".*"
}

func lastAppendEntryKey(topic, identity string, p int, token string) string {
	return fmt.Sprintf("k.%s.%s.%d.%s", escape(topic), identity, p, token)
}

func lastAppendEntryPattern(topic, identity string) string {
	return "k." + escape(topic) + "." + identity + ".>"
}
