package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tidemill/tidemill"

	// A schema registry lets schemas import these .proto files without declaring a reference.
	_ "google.golang.org/genproto/googleapis/type/calendarperiod"
	_ "google.golang.org/genproto/googleapis/type/color"
	_ "google.golang.org/genproto/googleapis/type/date"
	_ "google.golang.org/genproto/googleapis/type/datetime"
	_ "google.golang.org/genproto/googleapis/type/dayofweek"
	_ "google.golang.org/genproto/googleapis/type/decimal"
	_ "google.golang.org/genproto/googleapis/type/expr"
	_ "google.golang.org/genproto/googleapis/type/fraction"
	_ "google.golang.org/genproto/googleapis/type/interval"
	_ "google.golang.org/genproto/googleapis/type/latlng"
	_ "google.golang.org/genproto/googleapis/type/money"
	_ "google.golang.org/genproto/googleapis/type/month"
	_ "google.golang.org/genproto/googleapis/type/phone_number"
	_ "google.golang.org/genproto/googleapis/type/postaladdress"
	_ "google.golang.org/genproto/googleapis/type/quaternion"
	_ "google.golang.org/genproto/googleapis/type/timeofday"
)

// confluentFiles holds the .proto files that Confluent's serializers import without a registry reference.
var confluentFiles = map[string]string{
	"confluent/meta.proto": `syntax = "proto3"; package confluent; import "google/protobuf/descriptor.proto";
		message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
		extend google.protobuf.FileOptions { Meta file_meta = 1088; }
		extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
		extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
		extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
		extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }`,
	"confluent/type/decimal.proto": `syntax = "proto3"; package confluent.type;
		message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }`,
}

// mapEntryOption matches an option that only a compiler may set. A registry prints it when it spells out a map as a list of entries.
var mapEntryOption = regexp.MustCompile(`option\s+map_entry\s*=\s*true\s*;`)

// protoSchema implements writerSchema for a compiled .proto file.
type protoSchema struct {
	file protoreflect.FileDescriptor

	mu    sync.Mutex
	types map[protoreflect.FullName]*protoType // guarded by mu; cached message types, by full name
}

// parseProto compiles the .proto file of a spec. It also returns the message with that name, or the first one if name is "".
func parseProto(text, name string) (*protoSchema, recordType, error) {
	s, err := compileProto(context.Background(), text, nil)
	if err != nil {
		return nil, nil, tidemill.Invalid("the Protobuf schema cannot be used: %v", "give the text of the producers' .proto file, with the messages that it imports copied into it", err)
	}
	var names []string
	for queue := []protoreflect.MessageDescriptors{s.file.Messages()}; len(queue) > 0; queue = queue[1:] {
		for _, m := range declared(queue[0]) {
			if full := string(m.FullName()); name == "" || strings.HasSuffix("."+full, "."+name) {
				return s, s.typeOf(m), nil
			}
			names, queue = append(names, string(m.FullName())), append(queue, m.Messages())
		}
	}
	return nil, nil, tidemill.Invalid("the Protobuf schema has no message %q", "it has "+abbreviate(names), name)
}

// compileProto compiles a .proto file. imports holds the text of other files by their paths. No file is read from disk.
func compileProto(ctx context.Context, text string, imports map[string]string) (*protoSchema, error) {
	const main = "(schema)"
	if len(text) > 4*maxAvroBytes {
		return nil, fmt.Errorf("it has more than %d bytes", 4*maxAvroBytes)
	}
	resolve := func(path string) (protocompile.SearchResult, error) {
		source, ok := imports[path]
		switch {
		case path == main:
			source = text
		// use the compiler's built-in copy, so that well-known types have their standard definition
		case strings.HasPrefix(path, "google/protobuf/"):
			return protocompile.SearchResult{}, fs.ErrNotExist
		case ok:
		case confluentFiles[path] != "":
			source = confluentFiles[path]
		case strings.HasPrefix(path, "google/type/"):
			file, err := protoregistry.GlobalFiles.FindFileByPath(path)
			return protocompile.SearchResult{Desc: file}, err
		default:
			return protocompile.SearchResult{}, fmt.Errorf("the imported file %q is not known", path)
		}
		return protocompile.SearchResult{Source: strings.NewReader(mapEntryOption.ReplaceAllString(source, ""))}, nil
	}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(protocompile.ResolverFunc(resolve)), MaxParallelism: 1}
	// Ignore cancellation, because a cancelled compilation would look like a faulty schema.
	files, err := compiler.Compile(context.WithoutCancel(ctx), main)
	if err != nil {
		return nil, errors.New(strings.TrimPrefix(err.Error(), main+":"))
	}
	if files[0].Messages().Len() == 0 {
		return nil, errors.New("it declares no message")
	}
	return &protoSchema{file: files[0], types: map[protoreflect.FullName]*protoType{}}, nil
}

// declared returns the messages that the file's text declares, without the entries of maps.
func declared(list protoreflect.MessageDescriptors) []protoreflect.MessageDescriptor {
	out := make([]protoreflect.MessageDescriptor, list.Len())
	for i := range out {
		out[i] = list.Get(i)
	}
	return slices.DeleteFunc(out, protoreflect.MessageDescriptor.IsMapEntry)
}

// pick implements writerSchema. b begins with a count and that many indexes of nested messages, as zigzag varints. A count of 0 stands
// for the first message.
func (s *protoSchema) pick(b []byte) (recordType, int, error) {
	errIndex := errors.New("its prefix names a message that the schema lacks")
	m := s.file.Messages().Get(0)
	count, at := binary.Varint(b)
	if len(b) > 0 && (at <= 0 || count < 0) {
		return nil, 0, errIndex
	}
	for list := s.file.Messages(); count > 0; count-- {
		i, n := binary.Varint(b[at:])
		messages := declared(list)
		if n <= 0 || i < 0 || i >= int64(len(messages)) {
			return nil, 0, errIndex
		}
		m, at = messages[i], at+n
		list = m.Messages()
	}
	return s.typeOf(m), at, nil
}

func (s *protoSchema) typeOf(m protoreflect.MessageDescriptor) *protoType {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.types[m.FullName()]
	if t == nil {
		t = &protoType{message: m, shape: messageShape(m, map[protoreflect.FullName]*shape{})}
		s.types[m.FullName()] = t
	}
	return t
}
