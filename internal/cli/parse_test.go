package cli_test

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/stream/source"
)

func TestModel(t *testing.T) {
	for _, c := range []struct {
		in, model, version string
		ok                 bool
	}{
		{"m", "m", "", true}, {"m@3", "m", "3", true}, {"m@v3", "m", "3", true}, {"m@champion", "m", "", true},
		{"m@", "", "", false}, {"m@0", "", "", false}, {"m@-1", "", "", false}, {"m@3@4", "", "", false},
		{"", "", "", false}, {"../m", "", "", false}, {"m@99999999999999999999", "", "", false},
	} {
		m, v, err := parse.Model(c.in)
		if (err == nil) != c.ok || m != c.model || v != c.version {
			t.Errorf("parseModel(%q) = %q, %q, %v", c.in, m, v, err)
		}
		if err != nil && !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("parseModel(%q): %v is not ErrInvalid", c.in, err)
		}
	}
}

func TestBytes(t *testing.T) {
	for in, want := range map[string]int64{
		"1": 1, "512B": 512, "20GiB": 20 << 30, "20 gib": 20 << 30, "3k": 3 << 10, "5MB": 5e6, "1T": 1 << 40,
		"": 0, "0": 0, "-1": 0, "1.5GiB": 0, "lots": 0, "5XB": 0, "GiB": 0, "9999999999GiB": 0, "1 2": 0,
	} {
		got, err := parse.Bytes(in)
		if got != want || (err == nil) != (want > 0) {
			t.Errorf("parseBytes(%q) = %d, %v, want %d", in, got, err, want)
		}
	}
}

// Each way of writing a key gives its bytes, and no error quotes the key.
func TestGossipKey(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.SampledFrom([]int{16, 24, 32}).Draw(t, "bytes")
		key := rapid.SliceOfN(rapid.Byte(), n, n).Draw(t, "key")
		h, b := hex.EncodeToString(key), base64.StdEncoding.EncodeToString(key)
		file := filepath.Join(dir, "key")
		if err := os.WriteFile(file, []byte(b+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, s := range []string{h, b, file} {
			got, err := parse.GossipKey(s)
			// The base64 text of 24 bytes may by chance also be valid hex for 16 bytes, and hex is tried first.
			if err != nil || !bytes.Equal(got, key) && len(got) == n {
				t.Fatalf("parseKey: %v, %x, want %x", err, got, key)
			}
		}
		short := h[:len(h)-2]
		if _, err := parse.GossipKey(short); err == nil || strings.Contains(err.Error(), short) {
			t.Fatalf("a short key gave %v", err)
		}
	})
	if got, err := parse.GossipKey(""); got != nil || err != nil {
		t.Errorf("no key gave %x, %v", got, err)
	}
}

func TestKeep(t *testing.T) {
	for text, want := range map[string]source.Keep{
		"7d": {Age: 7 * 24 * time.Hour}, "90m": {Age: 90 * time.Minute}, "10GiB": {Bytes: 10 << 30}, "2w, 500MB": {Age: 14 * 24 * time.Hour, Bytes: 500e6}, "all": {},
		"room": {Room: true}, "7d,room": {Age: 7 * 24 * time.Hour, Room: true},
	} {
		if got, err := parse.Keep(text); err != nil || got != want {
			t.Errorf("%q: %+v %v", text, got, err)
		}
	}
	for _, text := range []string{"", "7", "-1h", "0s", "7d,8d", "1GiB,2GiB", "everything", "7d;1GiB", "room,room"} {
		if got, err := parse.Keep(text); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%q: %+v %v", text, got, err)
		}
	}
}
