package incident

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestTextsAreBounded(t *testing.T) {
	var in, again Incident
	for i := range 100 {
		in.Messages.add(fmt.Sprint("rare ", i))
		if i >= 50 {
			in.Messages.add("common")
		}
		in.Lines.add(fmt.Sprint(i))
		data, _ := json.Marshal(in)
		if err := json.Unmarshal(data, &again); err != nil || again != in {
			t.Fatalf("%s is read as %+v, error %v", data, again, err)
		}
	}
	if in.Messages[0] != (Message{"common", 50}) || in.Lines[0] != "0" || in.Lines[len(in.Lines)-1] != "99" {
		t.Errorf("%+v", in)
	}
	text := CleanText("a\n\x1b\xff" + strings.Repeat("é", 1000))
	if !strings.HasPrefix(text, "a  ") || !utf8.ValidString(text) || len(text) > maxTextBytes+8 {
		t.Errorf("%q", text)
	}
}

func TestDroppedIncidentIsCountedOnce(t *testing.T) {
	var l Log
	for i := range Kept + 1 {
		l.Add(&Row{Incident: Status{ID: fmt.Sprint(i), Rows: 1}, Opens: true, Alert: true})
	}
	l.Add(&Row{Incident: Status{ID: "0", Rows: 2}, Alert: true})
	if newest := l.Newest()[0]; l.Count != Kept+1 || newest.ID != "0" || newest.Rows != 2 {
		t.Errorf("%d incidents, the newest %+v", l.Count, newest)
	}
}
