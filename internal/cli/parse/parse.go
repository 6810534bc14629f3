package parse

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

// Model parses MODEL or MODEL@V. version is "" for the champion.
func Model(s string) (model, version string, err error) {
	model, version, has := strings.Cut(s, "@")
	if err := snapshot.CheckName("model", model); err != nil {
		return "", "", err
	}
	if !has {
		return model, "", nil
	}
	version = strings.TrimPrefix(version, "v")
	if version == "champion" {
		return model, "", nil
	}
	if n, err := strconv.ParseInt(version, 10, 64); err != nil || n < 1 {
		return "", "", tidemill.Invalid("%q does not name a version", "write MODEL@N with N from 1 on", s)
	}
	return model, version, nil
}

// ModelVersionRef parses MODEL, MODEL@V, MODEL@previous or MODEL@LABEL.
func ModelVersionRef(s string) (model, version string, err error) {
	if model, name, has := strings.Cut(s, "@"); has && (name == "previous" || registry.CheckVersionLabel(name) == nil) {
		return model, name, snapshot.CheckName("model", model)
	}
	return Model(s)
}

// Bytes parses a size such as 500MB or 20GiB.
func Bytes(s string) (int64, error) {
	digits := strings.TrimRight(s, "BKMGTIbkmgti ")
	unit := strings.ToLower(strings.TrimSpace(s[len(digits):]))
	scale, ok := map[string]int64{
		"": 1, "b": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
		"k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40,
		"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
	}[unit]
	var n int64
	if _, err := fmt.Sscanf(digits+"\n", "%d\n", &n); err != nil || !ok || n < 1 || n > (1<<62)/scale {
		return 0, tidemill.Invalid("%q is not a size", "give bytes, or a number with KiB, MiB, GiB or TiB", s)
	}
	return n * scale, nil
}

// Keep parses a retention setting. It is "all", or a comma-separated list of up to three items: a maximum age, a
// maximum size, and the word "room", which allows deletion when other topics need space.
func Keep(s string) (source.Keep, error) {
	var k source.Keep
	if s == "all" {
		return k, nil
	}
	for part := range strings.SplitSeq(s, ",") {
		part = strings.TrimSpace(part)
		age, ageErr := timetext.ParseDuration(part)
		bytes, sizeErr := Bytes(part)
		switch {
		case part == "room" && !k.Room:
			k.Room = true
		case ageErr == nil && age > 0 && k.Age == 0:
			k.Age = age
		case ageErr != nil && sizeErr == nil && k.Bytes == 0 && strings.Trim(part, "0123456789") != "":
			k.Bytes = bytes
		default:
			return k, tidemill.Invalid("--keep %q is not a retention setting", "give an age such as 7d or 12h, a size such as 10GiB, both as 7d,10GiB, room, or all", s)
		}
	}
	return k, nil
}

// GossipKey parses a gossip key in hex or base64. s may also name a file that holds the key.
func GossipKey(s string) ([]byte, error) {
	if s == "" {
		return nil, nil
	}
	if b, err := os.ReadFile(s); err == nil {
		s = strings.TrimSpace(string(b))
	}
	valid := func(b []byte, err error) bool {
		return err == nil && (len(b) == 16 || len(b) == 24 || len(b) == 32)
	}
	if b, err := hex.DecodeString(s); valid(b, err) {
		return b, nil
	}
	if b, err := base64.StdEncoding.DecodeString(s); valid(b, err) {
		return b, nil
	}
	// The error does not quote the key, because it may be logged.
	return nil, tidemill.Invalid("the gossip key is neither 16, 24 or 32 bytes in hex or base64, nor a file with them", "make one with: openssl rand -hex 32")
}
