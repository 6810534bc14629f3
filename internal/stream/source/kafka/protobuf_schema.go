package kafka

import (
	"cmp"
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
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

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
	"confluent/type/variant.proto": `syntax = "proto3"; package confluent.type; message Variant { bytes metadata = 1; bytes value = 2; }`,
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
func parseProto(text, name string, current bool) (*protoSchema, avroOrProtoType, error) {
	s, err := compileProto(context.Background(), text, nil, current)
	if err != nil {
		return nil, nil, tidemill.Invalid("the Protobuf schema cannot be used: %v", "give the text of the producers' .proto file, with the messages that it imports copied into it", err)
	}
	t, err := s.record(name)
	return s, t, err
}

// record implements writerSchema.
func (s *protoSchema) record(name string) (avroOrProtoType, error) {
	var names []string
	for queue := []protoreflect.MessageDescriptors{s.file.Messages()}; len(queue) > 0; queue = queue[1:] {
		for _, m := range declaredProtoMessages(queue[0]) {
			if full := string(m.FullName()); name == "" || strings.HasSuffix("."+full, "."+name) {
				return s.typeOf(m), nil
			}
			names, queue = append(names, string(m.FullName())), append(queue, m.Messages())
		}
	}
	return nil, tidemill.Invalid("the Protobuf schema has no message %q", "it has "+joinNamesTruncated(names), name)
}

// compileProto compiles a .proto file. imports holds the text of other files by their paths. No file is read from disk.
// If current is true, the files are reduced to what decoding needs, and one that only defines options may be unknown.
func compileProto(ctx context.Context, text string, imports map[string]string, current bool) (*protoSchema, error) {
	const main = "(schema)"
	if len(text) > 4*maxAvroBytes {
		return nil, fmt.Errorf("it has more than %d bytes", 4*maxAvroBytes)
	}
	var unknown error // the first import that was replaced by an empty file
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
			unknown = cmp.Or(unknown, fmt.Errorf("the imported file %q is not known", path))
			if !current {
				return protocompile.SearchResult{}, unknown
			}
			source = `syntax = "proto3";`
		}
		source = mapEntryOption.ReplaceAllString(source, "")
		if !current {
			return protocompile.SearchResult{Source: strings.NewReader(source)}, nil
		}
		file, err := parseAndStripProto(path, source)
		return protocompile.SearchResult{ParseResult: file}, err
	}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(protocompile.ResolverFunc(resolve)), MaxParallelism: 1}
	// Ignore cancellation, because a cancelled compilation would look like a faulty schema.
	files, err := compiler.Compile(context.WithoutCancel(ctx), main)
	if err != nil && unknown != nil && current {
		return nil, fmt.Errorf("%w: %s", unknown, strings.TrimPrefix(err.Error(), main+":"))
	}
	if err != nil {
		return nil, errors.New(strings.TrimPrefix(err.Error(), main+":"))
	}
	if files[0].Messages().Len() == 0 {
		return nil, errors.New("it declares no message")
	}
	return &protoSchema{file: files[0], types: map[protoreflect.FullName]*protoType{}}, nil
}

// These expressions match what edition 2024 adds to the syntax of edition 2023, which is the newest that the compiler
// knows. Both editions have the same encoding.
var (
	edition2024 = regexp.MustCompile(`\bedition\s*=\s*["']2024["']`)
	only2024    = regexp.MustCompile(`\b(?:export|local)\s+(message|enum)\b|\bimport\s+option\s+["'][^"']*["']\s*;`)
)

// parseAndStripProto parses a .proto file, and drops its services, extensions, and the options that do not affect decoding.
// Kafka Connect's converter sets custom options without importing them.
func parseAndStripProto(path, source string) (parser.Result, error) {
	if edition2024.MatchString(source) {
		source = only2024.ReplaceAllString(edition2024.ReplaceAllString(source, `edition = "2023"`), "$1")
	}
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse(path, strings.NewReader(source), handler)
	if err != nil {
		return nil, err
	}
	file, err := parser.ResultFromAST(tree, true, handler)
	if err != nil {
		return nil, err
	}
	return file, protorange.Range(file.FileDescriptorProto().ProtoReflect(), func(p protopath.Values) error {
		m, ok := p.Index(-1).Value.Interface().(protoreflect.Message)
		if !ok {
			return nil
		}
		for _, name := range []protoreflect.Name{"service", "extension"} {
			if fd := m.Descriptor().Fields().ByName(name); fd != nil {
				m.Clear(fd)
			}
		}
		if fd := m.Descriptor().Fields().ByName("uninterpreted_option"); fd != nil && m.Has(fd) {
			options, kept := m.Mutable(fd).List(), 0
			for i := range options.Len() {
				if o, ok := options.Get(i).Message().Interface().(*descriptorpb.UninterpretedOption); ok && optionAffectsDecoding(o) {
					options.Set(kept, options.Get(i))
					kept++
				}
			}
			options.Truncate(kept)
		}
		return nil
	})
}

func optionAffectsDecoding(o *descriptorpb.UninterpretedOption) bool {
	var parts []string
	for _, part := range o.GetName() {
		if part.GetIsExtension() {
			return false
		}
		parts = append(parts, part.GetNamePart())
	}
	return slices.Contains([]string{
		"default", "json_name", "allow_alias", "message_set_wire_format",
		"features", "features.field_presence", "features.enum_type", "features.message_encoding", "features.json_format",
	}, strings.Join(parts, "."))
}

// declaredProtoMessages returns the messages that the file's text declares, without the entries of maps.
func declaredProtoMessages(list protoreflect.MessageDescriptors) []protoreflect.MessageDescriptor {
	out := make([]protoreflect.MessageDescriptor, list.Len())
	for i := range out {
		out[i] = list.Get(i)
	}
	return slices.DeleteFunc(out, protoreflect.MessageDescriptor.IsMapEntry)
}

// pick implements writerSchema. b begins with a count and that many indexes of nested messages, as zigzag varints. A count of 0 stands
// for the first message.
func (s *protoSchema) pick(b []byte) (avroOrProtoType, int, error) {
	errIndex := errors.New("its prefix names a message that the schema lacks")
	m := s.file.Messages().Get(0)
	count, at := binary.Varint(b)
	if len(b) > 0 && (at <= 0 || count < 0) {
		return nil, 0, errIndex
	}
	for list := s.file.Messages(); count > 0; count-- {
		i, n := binary.Varint(b[at:])
		messages := declaredProtoMessages(list)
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
		t = &protoType{message: m, shape: messageDataType(m, map[protoreflect.FullName]*dataType{})}
		s.types[m.FullName()] = t
	}
	return t
}
