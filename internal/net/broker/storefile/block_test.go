package storefile

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"testing"
)

// sampleFile returns a file with each kind of message, the messages, and the position after each.
func sampleFile(c *Codec) (file []byte, messages []Message, ends []int) {
	for i := range uint64(6) {
		m := Message{Seq: 10 + i, Time: 1e18, Subject: []byte("tm.ev.id.0.-"), Data: fmt.Appendf(nil, `{"row": %d}`, i)}
		if i == 3 {
			m = Message{Seq: 10 | tombstoneBit}
		} else if i != 1 {
			m.Header = EncodeHeader(map[string][]string{"Nats-Expected-Last-Sequence": {"9"}})
		}
		file = c.Append(file, m)
		messages, ends = append(messages, m), append(ends, len(file))
	}
	return file, messages, ends
}

func scanAll(c *Codec, file []byte) (all []Message, d Damage) {
	d = c.Scan(file, func(m Message) { all = append(all, m) })
	return all, d
}

func encodeAll(c *Codec, all []Message) (file []byte) {
	for _, m := range all {
		file = c.Append(file, m)
	}
	return file
}

// Whichever bit flips, at most the message with that bit is lost, and the damage is reported.
func TestEveryFlipCostsOneMessage(t *testing.T) {
	c := NewCodec("S-1")
	file, messages, ends := sampleFile(c)
	mended := 0
	for bit := range 8 * len(file) {
		damaged := slices.Clone(file)
		damaged[bit/8] ^= 1 << (bit % 8)
		hit, _ := slices.BinarySearch(ends, bit/8+1)
		found, d := scanAll(c, damaged)
		got, others := encodeAll(c, found), encodeAll(c, slices.Delete(slices.Clone(messages), hit, hit+1))
		switch {
		case hit == 1 && !d.Any() && len(found[1].Subject) != len(messages[1].Subject): // nothing fixes the end of this subject
		case !d.Any() || d.Torn:
			t.Fatalf("bit %d: the damage is %+v", bit, d)
		case bytes.Equal(got, file):
			mended++
		case !bytes.Equal(got, others):
			t.Fatalf("bit %d of message %d: found %+v", bit, hit, found)
		}
	}
	if want := 32 * (len(messages) + 4); mended != want { // every message has a length, and four have that of a header
		t.Errorf("%d flips cost no message, want %d", mended, want)
	}
}

func TestCutFileEndsInATornWrite(t *testing.T) {
	c := NewCodec("S-1")
	file, _, ends := sampleFile(c)
	for size := range len(file) {
		whole, atEnd := slices.BinarySearch(ends, size)
		if atEnd {
			whole++
		}
		found, d := scanAll(c, file[:size])
		if len(found) != whole || d.Inside || d.Torn == (atEnd || size == 0) || len(encodeAll(c, found))+d.Tail != size {
			t.Fatalf("%d bytes: %d messages and %+v, want %d messages", size, len(found), d, whole)
		}
	}
}

// Whatever Scan finds is intact once it is written again.
func FuzzScan(f *testing.F) {
	file, _, _ := sampleFile(NewCodec("S-1"))
	f.Add(file)
	f.Add(slices.Concat(file[:70], file[90:]))
	f.Fuzz(func(t *testing.T, file []byte) {
		c := NewCodec("S-1")
		found, _ := scanAll(c, file)
		again, d := scanAll(c, encodeAll(c, found))
		if d.Any() || !reflect.DeepEqual(found, again) {
			t.Fatalf("found %+v, and then %+v with damage %+v", found, again, d)
		}
	})
}
