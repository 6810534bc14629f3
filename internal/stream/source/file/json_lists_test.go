package file

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// Each member's list is valid JSON, and has one item for each object.
func FuzzSplitObjectList(f *testing.F) {
	for _, seed := range []string{`[]`, `[{"a":1},null ]`, `[ {"a":{"b":[1]}} , {"c":"\u00e9"}]`, `[{"a":1,"a":2}]`, `[{},1]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		members, absent := SplitObjectList(text)
		var objects []json.RawMessage
		if absent == nil || json.Unmarshal(text, &objects) != nil {
			return
		}
		for _, m := range append(members, MemberList{JSON: absent}) {
			var items []json.RawMessage
			if err := json.Unmarshal(m.JSON, &items); err != nil || len(items) != len(objects) {
				t.Errorf("member %q of %s is %s: %v", m.Name, text, m.JSON, err)
			}
		}
	})
}

func TestObjectsWithoutCommonMembersAreNotSplit(t *testing.T) {
	objects := make([]string, 3000)
	for i := range objects {
		objects[i] = fmt.Sprintf(`{"k%d":1}`, i)
	}
	if members, absent := SplitObjectList([]byte("[" + strings.Join(objects, ",") + "]")); absent != nil {
		t.Errorf("%d lists of %d items", len(members), len(objects))
	}
}
