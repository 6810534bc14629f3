package nats

import (
	"encoding/json"
	"strings"

	"github.com/nats-io/nats.go"
)

// The bucket learns a partition's end with a delay. The embedded server's process has to know it as soon as an append is acknowledged, to
// tell later which rows a damaged file held. A producer in that process calls Config.Witness, and any other sends a message.

// endSuffix follows a partition's subject in the subject of such a message. It has two tokens, so no stream stores the message.
const endSuffix = ".end.known"

// EndSubjects matches the subjects of the messages that announce a partition's end.
const EndSubjects = subjectPrefix + ".*.*.*" + endSuffix

// ParseEndMessage returns the subject of a partition, as in StoredPartition, and the end that m announces.
func ParseEndMessage(m *nats.Msg) (partition string, end LogEnd, ok bool) {
	err := json.Unmarshal(m.Data, &end)
	return strings.TrimSuffix(m.Subject, endSuffix), end, err == nil
}

// announceLogEnd announces the end of the log after an append that was acknowledged on the connection with the number link.
func (p *partition) announceLogEnd(link uint64, end LogEnd) {
	switch s := p.t.s; {
	case s.cfg.Witness != nil:
		s.cfg.Witness(p.subject, end)
	case link == s.connectionGeneration():
		data, _ := json.Marshal(end)                // two numbers can always be encoded
		_ = s.nc.Publish(p.subject+endSuffix, data) // after a failure, the bucket still gets the end
	}
}
