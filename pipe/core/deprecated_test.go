package core

import "testing"

const minute = 60_000

func TestLabels(t *testing.T) {
	l := Labels{Within: 30 * minute, Slack: minute, Silence: 60 * minute}
	at := func(m int64) int64 { return 1_000_000_000 + m*minute }
	l.Add(1, at(5))
	l.Add(1, at(6)) // a second label for the same row
	l.Add(2, at(-3))
	l.Add(3, at(40))
	l.Add(9, at(20))
	if l.Settled(at(0)) {
		t.Error("a row is settled before the labels were read")
	}
	l.Read(at(31))
	if l.Settled(at(0)) {
		t.Error("a row is settled though one of its time may be late")
	}
	l.Read(at(32))
	if !l.Settled(at(0)) || l.Settled(at(1)) {
		t.Error("the clock says what is settled")
	}
	if !l.Of(1, at(0)) || l.Of(2, at(0)) || l.Of(3, at(0)) || l.Of(4, at(0)) {
		t.Error("a label is one within the time after its row")
	}
	l.Add(5, at(0)) // every row that this label could match is already settled
	l.Forget(at(100))
	if want := (Odd{Early: 1, Outside: 1, Late: 1, Lone: 1}); l.Odd != want || l.Len() != 0 {
		t.Errorf("%+v, %d are left", l.Odd, l.Len())
	}
	l.Read(at(101))
	if !l.Silent() || l.Settled(at(2)) {
		t.Error("labels that are silent settle nothing")
	}
	l.Add(6, at(99))
	if l.Silent() || !l.Settled(at(2)) {
		t.Error("they have spoken again")
	}
	l.Read(at(500))
	l.End()
	if !l.Settled(at(1000)) || l.Silent() {
		t.Error("the end settles all")
	}
}
