package nats

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill/internal/stream/source"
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

// deadLetterSuffix ends the name of a job's dead-letter topic.
const deadLetterSuffix = ".dead"

// Metadata keys of a partition's JetStream stream.
const (
	metaTopic     = "tidemill-topic"
	metaIdentity  = "tidemill-identity"
	metaPartition = "tidemill-partition"
)

func escapeDots(name string) string { return strings.ReplaceAll(name, ".", "=") }

func unescapeDots(name string) string { return strings.ReplaceAll(name, "=", ".") }

func streamName(topic string, p int) string {
	return fmt.Sprintf("%s%s_%d", streamPrefix, escapeDots(topic), p)
}

// partitionSubject returns the subject for a partition's messages with one key prefix. It includes the topic's identity, so a
// late publish to a deleted topic cannot reach a new topic of the same name.
func partitionSubject(topic, identity string, p int, token string) string {
	return fmt.Sprintf("%s.%s.%s.%d.%s", subjectPrefix, escapeDots(topic), identity, p, token)
}

// subjectTokenForKeyPrefix returns the subject token for a key prefix. The token has only 11 characters, because it is stored with
// each message.
func subjectTokenForKeyPrefix(prefix string) string {
	if source.IsRequestPrefix(prefix) {
		return requestSubjectToken(prefix)
	}
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], xxh3.HashString(prefix))
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// Prefixes of the bucket's keys for retention holders, for the progress of former holders, for running backups, and for the keys of
// purged requests.
const (
	holderPrefix  = "h."
	donePrefix    = "d."
	backupPrefix  = "b."
	keyPagePrefix = "r."
)

// topicRecordKey returns the bucket key of a topic's record.
func topicRecordKey(topic string) string { return "t." + escapeDots(topic) }

func retentionHolderKey(topic, identity, holder string) string {
	return holderPrefix + escapeDots(topic) + "." + identity + "." + escapeDots(holder)
}

func retentionHolderPattern(topic, identity string) string {
	return holderPrefix + escapeDots(topic) + "." + identity + ".*"
}

// formerRetentionHoldersKey returns the bucket key for the progress of a topic's former holders. retentionPolicyKey returns the key of its retention
// policy.
func formerRetentionHoldersKey(topic, identity string) string {
	return donePrefix + escapeDots(topic) + "." + identity
}

func retentionPolicyKey(topic, identity string) string {
	return "p." + escapeDots(topic) + "." + identity
}

func logEndKey(topic, identity string, p int) string {
	return fmt.Sprintf("e.%s.%s.%d", escapeDots(topic), identity, p)
}

func logEndPattern(topic, identity string) string {
	return "e." + escapeDots(topic) + "." + identity + ".*"
}

func lastAppendBucketKey(topic, identity string, p int, token string) string {
	return fmt.Sprintf("k.%s.%s.%d.%s", escapeDots(topic), identity, p, token)
}

func lastAppendBucketPattern(topic, identity string) string {
	return "k." + escapeDots(topic) + "." + identity + ".>"
}

// keyPageKey returns the bucket key for a page of the keys of requests whose messages were purged.
func keyPageKey(topic, identity string, p, slot int) string {
	return fmt.Sprintf(keyPagePrefix+"%s.%s.%d.%d", escapeDots(topic), identity, p, slot)
}

func keyPagePattern(topic, identity string, p int) string {
	return fmt.Sprintf(keyPagePrefix+"%s.%s.%d.*", escapeDots(topic), identity, p)
}

func topicKeyPagesPattern(topic, identity string) string {
	return keyPagePrefix + escapeDots(topic) + "." + identity + ".>"
}
