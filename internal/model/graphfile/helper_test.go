package graphfile

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"math"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

// example returns a file that tidemill.keras.export wrote for a model with two tables, batch norm, dropout and
// regularisation. Its features are user and item (rows), and age and hour (numbers).
func example(t testing.TB) []byte {
	t.Helper()
	data, err := os.ReadFile("testdata/ratings.graph")
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// An archive is an unpacked graph file that tests can modify.
type archive struct {
	manifest map[string]any
	entries  map[string][]byte
	stale    bool // if set, pack does not update the manifest's checksums
	method   uint16
}

func take(t testing.TB, data []byte) *archive {
	t.Helper()
	z, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		t.Fatal(err)
	}
	a := &archive{entries: map[string][]byte{}, manifest: map[string]any{}}
	for _, e := range z.File {
		if a.entries[e.Name], err = readVerifiedEntry(e); err != nil {
			t.Fatal(err)
		}
	}
	if err := json.Unmarshal(a.entries[entryManifest], &a.manifest); err != nil {
		t.Fatal(err)
	}
	delete(a.entries, entryManifest)
	return a
}

// pack rebuilds the graph file, with correct checksums unless a.stale is set.
func (a *archive) pack(t testing.TB) []byte {
	t.Helper()
	if !a.stale {
		parts := []any{}
		for _, name := range []string{entryGraph, entryParameters, entryRows} {
			if b, ok := a.entries[name]; ok {
				sum := sha256.Sum256(b)
				parts = append(parts, map[string]any{"name": name, "bytes": len(b), "sha256": hex.EncodeToString(sum[:])})
			}
		}
		a.manifest["parts"] = parts
	}
	m, err := json.Marshal(a.manifest)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	z := zip.NewWriter(&out)
	write := func(name string, data []byte) {
		w, err := z.CreateHeader(&zip.FileHeader{Name: name, Method: a.method})
		if err == nil {
			_, err = w.Write(data)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	write(entryManifest, m)
	for name, data := range a.entries {
		write(name, data)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// at returns an object inside the manifest. Each key is a field name or an array index.
func (a *archive) at(keys ...any) map[string]any {
	var v any = a.manifest
	for _, k := range keys {
		if i, ok := k.(int); ok {
			v = v.([]any)[i]
		} else {
			v = v.(map[string]any)[k.(string)]
		}
	}
	return v.(map[string]any)
}

// input returns the first input of a kind.
func (a *archive) input(kind string) map[string]any {
	for _, in := range a.manifest["inputs"].([]any) {
		if in.(map[string]any)["kind"] == kind {
			return in.(map[string]any)
		}
	}
	panic("no input of kind " + kind)
}

// addOp lists an op in the manifest.
func (a *archive) addOp(ops ...string) {
	for _, op := range ops {
		a.manifest["ops"] = append(a.manifest["ops"].([]any), op)
	}
}

// edit replaces the named node with the result of letting f modify it.
func (a *archive) edit(t testing.TB, name string, f func(*protoNode)) {
	t.Helper()
	found := false
	var out []byte
	err := forEachField(a.entries[entryGraph], func(v protoField) error {
		body := v.Bytes
		if n := parseProto(body); v.Number == 1 && n.name == name {
			f(n)
			body, found = n.bytes(), true
		}
		if v.Kind == protowire.BytesType {
			out = protowire.AppendTag(out, v.Number, protowire.BytesType)
			out = protowire.AppendBytes(out, body)
		} else {
			out = protowire.AppendTag(out, v.Number, v.Kind)
			out = protowire.AppendVarint(out, v.Bits)
		}
		return nil
	})
	if err != nil || !found {
		t.Fatalf("edit node %s: found %t, %v", name, found, err)
	}
	a.entries[entryGraph] = out
}

// add appends a node to the graph.
func (a *archive) add(n *protoNode) {
	b := protowire.AppendTag(a.entries[entryGraph], 1, protowire.BytesType)
	a.entries[entryGraph] = protowire.AppendBytes(b, n.bytes())
}

// protoNode is a NodeDef whose attribute values stay serialized.
type protoNode struct {
	name, op string
	inputs   []string
	device   string
	attrs    [][2]string // pairs of a name and a serialized AttrValue
	extra    []byte
}

func parseProto(b []byte) *protoNode {
	n := &protoNode{}
	_ = forEachField(b, func(f protoField) error {
		switch f.Number {
		case 1:
			n.name = string(f.Bytes)
		case 2:
			n.op = string(f.Bytes)
		case 3:
			n.inputs = append(n.inputs, string(f.Bytes))
		case 5:
			var kv [2]string
			_ = forEachField(f.Bytes, func(f protoField) error { kv[f.Number-1] = string(f.Bytes); return nil })
			n.attrs = append(n.attrs, kv)
		}
		return nil
	})
	return n
}

func (n *protoNode) bytes() []byte {
	text := func(b []byte, num protowire.Number, s string) []byte {
		return protowire.AppendString(protowire.AppendTag(b, num, protowire.BytesType), s)
	}
	b := text(text(nil, 1, n.name), 2, n.op)
	for _, in := range n.inputs {
		b = text(b, 3, in)
	}
	if n.device != "" {
		b = text(b, 4, n.device)
	}
	for _, kv := range n.attrs {
		b = text(b, 5, string(text(text(nil, 1, kv[0]), 2, kv[1])))
	}
	return append(b, n.extra...)
}

// set sets an attribute of n, replacing any with the same name.
func (n *protoNode) set(name, v string) *protoNode {
	for i := range n.attrs {
		if n.attrs[i][0] == name {
			n.attrs[i][1] = v
			return n
		}
	}
	n.attrs = append(n.attrs, [2]string{name, v})
	return n
}

// drop removes an attribute.
func (n *protoNode) drop(name string) {
	for i := range n.attrs {
		if n.attrs[i][0] == name {
			n.attrs = append(n.attrs[:i], n.attrs[i+1:]...)
			return
		}
	}
}

// The following helpers serialize attribute values and parts of tensors.
func varint(num protowire.Number, v int64) string {
	return string(protowire.AppendVarint(protowire.AppendTag(nil, num, protowire.VarintType), uint64(v)))
}

func message(num protowire.Number, parts ...string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, num, protowire.BytesType), strings.Join(parts, "")))
}

func attrType(d int64) string { return varint(6, d) }

func attrFloat(f float32) string {
	return string(protowire.AppendFixed32(protowire.AppendTag(nil, 4, protowire.Fixed32Type), math.Float32bits(f)))
}

func tensorOf(dtype int64, dims []int64, rest ...string) string {
	var shape []string
	for _, d := range dims {
		shape = append(shape, message(2, varint(1, d)))
	}
	return message(8, varint(1, dtype), message(2, shape...), strings.Join(rest, ""))
}

func nan() float64 { return math.NaN() }
