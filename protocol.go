package tidemill

import (
	"fmt"
	"strconv"
	"strings"
)

// Protocols is the inclusive range of cluster protocol versions that a process supports. Two processes can communicate
// if their ranges overlap. Each release supports its own version and the previous one, so nodes that are one version
// apart work together.
type Protocols struct {
	Min int `json:"min"`
	Max int `json:"max"`
}

// Known reports whether p is set. It is zero for processes that do not announce their versions.
func (p Protocols) Known() bool { return p != Protocols{} }

// Validate returns an error if p is not a valid range of versions.
func (p Protocols) Validate() error {
	if p.Min < 1 || p.Max < p.Min || p.Max > 1<<15 {
		return Invalid("%d to %d is not a valid range of protocol versions", "versions begin at 1, and the lower one comes first", p.Min, p.Max)
	}
	return nil
}

// Common returns the highest version in both ranges, and false if there is none.
func (p Protocols) Common(o Protocols) (int, bool) {
	v := min(p.Max, o.Max)
	return v, v >= p.Min && v >= o.Min
}

// Meet checks that p, this process's range, overlaps o, the range of the peer named who. If not, it returns an error
// that wraps ErrInvalid and names both ranges.
func (p Protocols) Meet(who string, o Protocols) error {
	if _, ok := p.Common(o); ok {
		return nil
	}
	older := "this node"
	if p.Min > o.Max {
		older = who
	}
	return Invalid("%s speaks protocol version %s and this node %s, and they have none in common",
		"upgrade "+older+" first, one version at a time", who, o, p)
}

// String returns "1", or "1-2" for more than one version.
func (p Protocols) String() string {
	if p.Min == p.Max {
		return strconv.Itoa(p.Min)
	}
	return fmt.Sprintf("%d-%d", p.Min, p.Max)
}

// ParseProtocols parses the format that String returns.
func ParseProtocols(s string) (Protocols, error) {
	low, high, ranged := strings.Cut(s, "-")
	if !ranged {
		high = low
	}
	var p Protocols
	var err, err2 error
	p.Min, err = strconv.Atoi(low)
	p.Max, err2 = strconv.Atoi(high)
	if err != nil || err2 != nil || p.String() != s {
		return Protocols{}, Invalid("%.20q is not a valid range of protocol versions", "write 1, or 1-2", s)
	}
	return p, p.Validate()
}
