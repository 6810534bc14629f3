package cluster

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
)

// Member is one process as other nodes see it. Addresses are "host:port", and are empty if the process lacks the role
// that would listen there.
type Member struct {
	ID      string
	Roles   []string
	Host    string // host that other nodes dial; also the default for addresses without a host
	RPC     string // address of the cluster's internal RPC server
	GRPC    string
	HTTP    string
	Stream  string
	NoStore bool // true if the member has the role stream, but another node hosts the object store
	Slots   int
	Version string
	// Protocols are the versions of the cluster protocol that the member supports. The zero value means unknown.
	Protocols tidemill.Protocols
	// Cluster is the name of the cluster that the node belongs to. It is empty until the node has determined it.
	Cluster string
	// Began is the time, in Unix milliseconds, since which the member has hosted the stream at its address. Follows is
	// the Began value of the host whose stream the member uses. Both are 0 if unset.
	Began, Follows int64
	Gossip         string // gossip address; set by this package, and ignored on input
}

// HasRole reports whether the member has a role.
func (m Member) HasRole(role string) bool { return slices.Contains(m.Roles, role) }

// maxMeta is memberlist's size limit for metadata, which must fit in a UDP packet with the rest of the message.
const maxMeta = 512

// memberMetadata is the wire format of Member. Addresses on Host are written as ":port".
type memberMetadata struct {
	Roles    string `json:"r,omitempty"` // comma-separated roles
	Host     string `json:"h,omitempty"`
	RPC      string `json:"c,omitempty"`
	GRPC     string `json:"g,omitempty"`
	HTTP     string `json:"w,omitempty"`
	Stream   string `json:"s,omitempty"`
	NoStore  bool   `json:"e,omitempty"`
	Slots    int    `json:"n,omitempty"`
	Version  string `json:"v,omitempty"`
	Protocol int    `json:"p,omitempty"` // highest supported protocol version
	Lowest   int    `json:"l,omitempty"` // lowest supported protocol version; omitted if it equals the highest
	Cluster  string `json:"k,omitempty"`
	Began    int64  `json:"b,omitempty"`
	Follows  int64  `json:"f,omitempty"`
}

// encodeMemberMetadata returns the wire metadata of m. It returns an error if m is invalid or too large.
func encodeMemberMetadata(m Member) ([]byte, error) {
	if err := validateMember(m); err != nil {
		return nil, err
	}
	short := func(addr string) string {
		_, port, _ := net.SplitHostPort(addr)
		if addr != "" && addr == net.JoinHostPort(m.Host, port) {
			return ":" + port
		}
		return addr
	}
	lowest := m.Protocols.Min
	if lowest == m.Protocols.Max {
		lowest = 0
	}
	b, err := json.Marshal(memberMetadata{
		Roles: strings.Join(m.Roles, ","), Host: m.Host, RPC: short(m.RPC), GRPC: short(m.GRPC), HTTP: short(m.HTTP),
		Stream: short(m.Stream), NoStore: m.NoStore, Slots: m.Slots, Version: m.Version, Protocol: m.Protocols.Max, Lowest: lowest, Cluster: m.Cluster,
		Began: m.Began, Follows: m.Follows,
	})
	if err != nil {
		return nil, tidemill.Invalid("the description of node %.80q cannot be written: %v", "", m.ID, err)
	}
	if len(b) > maxMeta {
		return nil, tidemill.Invalid("the description of node %.80q takes %d bytes, and gossip carries %d",
			"advertise shorter host names, or the same one for all addresses", m.ID, len(b), maxMeta)
	}
	return b, nil
}

// decodeMemberMetadata parses metadata that was written by encode, in this release or another.
func decodeMemberMetadata(id string, b []byte) (Member, error) {
	var w memberMetadata
	if len(b) > maxMeta {
		return Member{}, tidemill.Invalid("the description of node %.80q has %d bytes, more than %d", "", id, len(b), maxMeta)
	}
	if err := json.Unmarshal(b, &w); err != nil {
		return Member{}, tidemill.Invalid("the description of node %.80q is not one of Tidemill", "give each cluster a name of its own", id)
	}
	long := func(addr string) string {
		if strings.HasPrefix(addr, ":") {
			return net.JoinHostPort(w.Host, addr[1:])
		}
		return addr
	}
	m := Member{
		ID: id, Host: w.Host, RPC: long(w.RPC), GRPC: long(w.GRPC), HTTP: long(w.HTTP), Stream: long(w.Stream), NoStore: w.NoStore,
		Slots: w.Slots, Version: w.Version, Protocols: tidemill.Protocols{Min: w.Lowest, Max: w.Protocol}, Cluster: w.Cluster,
		Began: w.Began, Follows: w.Follows,
	}
	if w.Lowest == 0 {
		m.Protocols.Min = w.Protocol
	}
	if w.Roles != "" {
		m.Roles = strings.Split(w.Roles, ",")
	}
	return m, validateMember(m)
}

func validateMember(m Member) error {
	if m.ID == "" || len(m.ID) > 128 || strings.ContainsAny(m.ID, "/ \t\r\n") {
		return tidemill.Invalid("%.80q cannot be a node's ID", "use 1 to 128 characters without spaces and slashes", m.ID)
	}
	for _, r := range m.Roles {
		if r == "" || strings.Trim(r, "abcdefghijklmnopqrstuvwxyz_") != "" {
			return tidemill.Invalid("node %s: %.80q is not a role", "use stream, worker, ps, trainer or serving", m.ID, r)
		}
	}
	if m.Slots < 0 {
		return tidemill.Invalid("node %s has %d slots", "use a number that is not negative", m.ID, m.Slots)
	}
	if m.Protocols.Known() {
		if err := m.Protocols.Validate(); err != nil {
			return fmt.Errorf("node %s: %w", m.ID, err)
		}
	}
	for _, addr := range []string{m.RPC, m.GRPC, m.HTTP, m.Stream} {
		if addr == "" {
			continue
		}
		host, port, err := net.SplitHostPort(addr)
		if err != nil || host == "" {
			return tidemill.Invalid("node %s: %.80q is not an address that others can dial", "give HOST:PORT", m.ID, addr)
		}
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return tidemill.Invalid("node %s: %.80q has no port that others can dial", "give the port that is listened on", m.ID, addr)
		}
	}
	return nil
}

func (m Member) clone() Member {
	m.Roles = slices.Clone(m.Roles)
	return m
}
