package rows

import (
	"bytes"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

func TestSizeClasses(t *testing.T) {
	capacities := map[int]int{}
	for size := 0; size < 1<<30; size += 1 + size/1000 {
		class, capacity := sizeClass(size)
		if capacity < size || capacity > size+max(minPooled, size/8) || capacity%minPooled != 0 {
			t.Fatalf("%d bytes get a capacity of %d", size, capacity)
		}
		if known, ok := capacities[class]; ok && known != capacity {
			t.Fatalf("class %d has the capacities %d and %d", class, known, capacity)
		}
		capacities[class] = capacity
		if freed, _ := sizeClass(capacity); freed != class {
			t.Fatalf("a buffer of class %d is freed to class %d", class, freed)
		}
	}
}

// poisoningAllocator overwrites and counts the buffers that it frees.
type poisoningAllocator struct {
	memory.Allocator
	freed int
}

func (p *poisoningAllocator) Free(b []byte) {
	copy(b, bytes.Repeat([]byte{0xdb}, len(b)))
	p.freed++
}

func TestDecodedRowsKeepTheirOwner(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "text", Type: arrow.BinaryTypes.String, Nullable: true}}, nil)
	builder := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	builder.Field(0).(*array.StringBuilder).AppendValues([]string{"first", "", "third"}, []bool{true, false, true})
	const headerBytes = 8
	msg, err := AppendIPCMessage(make([]byte, headerBytes), builder.NewRecordBatch(), nil)
	if err != nil {
		t.Fatal(err)
	}
	mem := new(poisoningAllocator)
	owner, decoder := memory.NewBufferWithAllocator(msg, mem), NewDecoder(schema, nil)
	rec, err := decoder.DecodeShared(msg[headerBytes:], owner)
	if err != nil {
		t.Fatal(err)
	}
	last := rec.NewSlice(2, 3)
	owner.Release()
	decoder.Release()
	rec.Release()
	if got := last.Column(0).ValueStr(0); got != "third" || mem.freed != 0 {
		t.Errorf("a slice has the value %q, and its owner was freed %d times", got, mem.freed)
	}
	last.Release()
	if mem.freed != 1 {
		t.Errorf("the owner was freed %d times after the last release, want once", mem.freed)
	}
}
