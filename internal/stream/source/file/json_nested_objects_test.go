package file

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"
)

// Dumps of change records load regardless of which record comes first and of how few rows are sampled.
func TestObjectsThatAreSometimesNull(t *testing.T) {
	const (
		insert = `{"op":"c","before":null,"after":{"n":1}}` + "\n"
		update = `{"op":"u","before":{"n":1},"after":{"n":2}}` + "\n"
		remove = `{"op":"d","before":{"n":2},"after":null}` + "\n"
	)
	for _, c := range []struct {
		text          string
		infer         int
		columns, rows string
	}{
		{insert + update + remove + "null\n", 0, "op after.n before.n", "0: c|1|(null) 1: u|2|1 2: d|(null)|2"},
		{remove + insert, 0, "op before.n after.n", "0: d|2|(null) 1: c|(null)|1"},
		{insert + insert + update + remove, 2, "op before after.n before.n", "0: c|(null)|1|(null) 1: c|(null)|1|(null) 2: u|(null)|2|1 3: d|(null)|(null)|2"},
		{insert, 0, "op before after.n", "0: c|(null)|1"},
		{`{"a":{"b":null}}` + "\n" + `{"a":null}` + "\n" + `{"a":{"b":{"c":1}}}`, 0, "a.b.c", "0: (null) 1: (null) 2: 1"},
		{`{"schema":{"fields":[{"field":"n"}]},"payload":{"n":1}}`, 0, "payload.n", "0: 1"},
	} {
		rs, err := OpenRows("t.jsonl", strings.NewReader(c.text), Options{InferRows: c.infer, Mem: checked(t)})
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, f := range rs.Schema().Fields() {
			names = append(names, f.Name)
		}
		got, err := all(rs, 10)
		rs.Close()
		if err != nil || strings.Join(names, " ") != c.columns || strings.Join(got, " ") != c.rows {
			t.Errorf("%s\ngot %v %v, %v\nwant %s %s", c.text, names, got, err, c.columns, c.rows)
		}
	}
}

// FuzzMembers compares ForEachJSONMember with encoding/json.
func FuzzMembers(f *testing.F) {
	f.Add([]byte(` {"a\n": [1, {"b": "}"}], "c" : null , "d": -1.5e3, "": {}} `))
	f.Fuzz(func(t *testing.T, text []byte) {
		got, want := map[string][]byte{}, map[string]json.RawMessage{}
		ok := ForEachJSONMember(text, func(name, value []byte) { got[string(name)] = value })
		if err := json.Unmarshal(text, &want); err != nil || want == nil || !utf8.Valid(text) {
			return
		}
		if !ok || len(got) != len(want) {
			t.Fatalf("ok %v with %q, want %q", ok, got, want)
		}
		for name, value := range want {
			if !bytes.Equal(got[name], value) {
				t.Fatalf("member %q is %q, want %q", name, got[name], value)
			}
		}
	})
}
