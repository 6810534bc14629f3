package kafka

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file chooses the columns of a job, and how each is found in the records.

// specCompleter fills in a KafkaSpec from a sample of its topic.
type specCompleter struct {
	job     *tidemill.Spec
	k       *tidemill.KafkaSpec
	f       *recordFormat
	records []*kgo.Record // the sample, oldest first
	unread  bool          // whether the sample could not be read
	forPipe bool          // whether the defaults are those of a pipe
	notes   []string
}

func (c *specCompleter) addNote(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

// chooseColumns sets k.Schema, and the settings that depend on the records' schemas.
func (c *specCompleter) chooseColumns(ctx context.Context) error {
	inferred := len(c.k.Schema) == 0
	if c.f.current {
		c.selectRecordType()
	}
	var of *dataType
	if inferred {
		var err error
		if of, err = c.f.recordDataType(ctx, c.job.Stream.Topic, c.records); err != nil {
			return err
		}
		if err := c.inferColumns(of); err != nil {
			return err
		}
	} else {
		of, _ = c.f.dataTypeOfSample(c.records)
	}
	if !c.f.current {
		return nil
	}
	if err := c.addMetadataColumns(ctx, of); err != nil {
		return err
	}
	c.setProtoFieldNumbers(of)
	c.storeAvroDefaults()
	if inferred && len(c.k.Schema) > 0 {
		return c.refineColumnTypes(of)
	}
	return nil
}

// inferColumns makes a column of every field that can be one.
func (c *specCompleter) inferColumns(of *dataType) error {
	if c.f.current {
		of.inferKindsOfQuotedValues()
	}
	if own, ok := c.f.ownType.(*avroSchema); ok && c.forPipe {
		c.notes = append(c.notes, omittedFieldNotes(of.leafFields(), own.defaultTopLevelColumns())...)
		c.k.Schema = own.defaultTopLevelColumns()
		return nil
	}
	columns, leaves := columnsForType(of, used.Columns(c.job))
	notes := omittedFieldNotes(leaves, columns)
	if len(columns) == 0 {
		return tidemill.Invalid("no field of the records can be a column", strings.Join(append(notes, "columns are numbers, texts, times and lists of numbers or texts"), "; "))
	}
	c.k.Schema, c.notes = columns, append(c.notes, notes...)
	return nil
}

// recordTypeCount is the number of sampled records whose type has a name.
type recordTypeCount struct {
	name    string
	records int
}

// countRecordsByType counts the records by the name of their type, the most frequent first.
func (f *recordFormat) countRecordsByType(records []*kgo.Record) (counts []recordTypeCount) {
	for _, r := range records {
		if t, _, _ := f.resolveRecordType(r); t != nil {
			i := slices.IndexFunc(counts, func(n recordTypeCount) bool { return n.name == t.name() })
			if i < 0 {
				i, counts = len(counts), append(counts, recordTypeCount{name: t.name()})
			}
			counts[i].records++
		}
	}
	slices.SortStableFunc(counts, func(a, b recordTypeCount) int { return b.records - a.records })
	return counts
}

func describeTypes(counts []recordTypeCount) string {
	names := make([]string, len(counts))
	for i, n := range counts {
		names[i] = fmt.Sprintf("%s (%d)", n.name, n.records)
	}
	return joinNamesTruncated(names)
}

// selectRecordType sets k.Message, if the records name their types. The default is the type of the spec's own schema, or else
// the most frequent one. If no record has the name of the spec's own type, that schema only describes the columns.
func (c *specCompleter) selectRecordType() {
	f := c.f
	if own, ok := f.own.(*avroSchema); f.own == nil && f.registry == nil || !f.prefixed && (!ok || own.branches == nil) {
		return
	}
	counts := f.countRecordsByType(c.records)
	switch {
	case f.message != "":
	case f.ownType != nil:
		f.message = f.ownType.name()
		if len(counts) > 0 && len(c.sampledTypes()) == 0 {
			f.message = ""
		}
	case len(counts) > 0:
		f.message = counts[0].name
	}
	switch c.k.Message = f.message; {
	case f.message == "" && len(counts) > 1:
		c.addNote("the sampled records have the types %s, and all are read as rows; stream.kafka.message selects one", describeTypes(counts))
	case len(counts) > 1 || len(counts) == 1 && len(c.sampledTypes()) == 0:
		c.addNote("the sampled records have the types %s. Only %s is read, and the others are counted; stream.kafka.message selects another", describeTypes(counts), f.message)
	}
}

// sampledTypes returns the different types of the sampled records that are rows, the newest first.
func (c *specCompleter) sampledTypes() (types []avroOrProtoType) {
	if c.f.own == nil && c.f.registry == nil {
		return nil
	}
	for _, r := range slices.Backward(c.records) {
		if t, _, err := c.f.resolveRecordType(r); err == nil && !slices.Contains(types, t) {
			types = append(types, t)
		}
	}
	return types
}

// setProtoFieldNumbers sets the field numbers of Protobuf columns, from the newest type that has each of them. of is the shape
// from which the columns come, or nil.
func (c *specCompleter) setProtoFieldNumbers(of *dataType) {
	if c.k.Format != tidemill.KafkaProtobuf || c.f.registry == nil {
		return
	}
	types := c.sampledTypes()
	if len(types) > 0 && c.f.message == "" || slices.ContainsFunc(types, func(t avroOrProtoType) bool { return t.(*protoType).numbersFieldsByPosition() }) {
		return
	}
	var shapes []*dataType
	if of != nil && !of.isDebeziumEnvelope() {
		shapes = append(shapes, of)
	}
	for _, t := range types {
		shapes = append(shapes, t.describe())
	}
	for i := range c.k.Schema {
		column := &c.k.Schema[i]
		for _, s := range shapes {
			if path, found := s.findNestedField(column.Name, nil); found != nil && column.Numbers == "" && !column.Metadata {
				column.Numbers = s.protoFieldNumbers(path)
			}
		}
	}
}

// storeAvroDefaults stores the newest Avro schema of the sample in k.Avro, if it gives a column a default. Older records then
// get that default.
func (c *specCompleter) storeAvroDefaults() {
	types := c.sampledTypes()
	if c.k.Format != tidemill.KafkaAvro || c.k.Avro != "" || len(types) == 0 {
		return
	}
	newest, hasDefault := types[0].(*avroSchema), false
	for _, column := range c.k.Schema {
		s := newest.describe()
		path, found, _ := s.fieldForColumn(column.Name, nil)
		if found == nil && !column.Metadata {
			return
		}
		for k := 0; found != nil && k < len(path); k++ {
			hasDefault, s = hasDefault || s.fields[path[k]].fill != nil, s.fields[path[k]].shape
		}
	}
	text, err := newest.selfContainedJSON()
	if !hasDefault || err != nil {
		return
	}
	own, err := parseAvro(text, true)
	if err != nil {
		c.addNote("the defaults of the records' schema are not applied to older records: %v", err)
		return
	}
	c.k.Avro, c.f.own, c.f.ownType = text, own, own
}

// refineColumnTypes decides by their sampled values the types of the columns that a schema leaves open. A string field with
// only decimals is a number, as Debezium may write them so. A wide whole number is a text if it has large values, which
// are ids.
func (c *specCompleter) refineColumnTypes(of *dataType) error {
	columns, fields := slices.Clone(c.k.Schema), make([]*dataType, len(c.k.Schema))
	for i := range columns {
		_, fields[i], _ = of.fieldForColumn(columns[i].Name, nil)
		if fields[i] != nil && fields[i].wide {
			columns[i].Type = "text"
		}
		columns[i].Unused = true
		c.k.Schema[i].Inferred = c.k.Schema[i].Inferred || fields[i] != nil && fields[i].values != nil
	}
	if err := c.f.setColumns(columns); err != nil {
		return err
	}
	sample, err := c.f.decodeValidRecords(c.records)
	if err != nil {
		return err
	}
	defer sample.Release()
	for i, field := range fields {
		texts, ok := sample.Column(i).(*array.String)
		if !ok || field == nil {
			continue
		}
		var values file.JSONFieldTypeInference
		plain, small := true, true
		for row := range texts.Len() {
			if text := texts.Value(row); text != "" {
				values.Add([]byte(text))
				x, err := strconv.ParseFloat(text, 64)
				plain, small = plain && (err == nil || file.IsInfinity([]byte(text))), small && math.Abs(x) < 1<<53
			}
		}
		switch column := &c.k.Schema[i]; {
		case field.wide && !small:
			column.Type = "text"
		case field.kind == kindText && plain && values.Type().ID() == arrow.FLOAT64:
			column.Type, column.Inferred = "float64", true
		case field.kind == kindText && field.name != "string" && values.LooksLikeBase64() && !slices.Contains(c.job.Ignore, column.Name):
			c.addNote("%s", numtext.Base64Notice(column.Name))
		}
	}
	return nil
}

// addMetadataColumns marks the listed columns that are metadata, and adds those that the job names. A field of the records'
// values keeps its name. of is their shape, or nil.
func (c *specCompleter) addMetadataColumns(ctx context.Context, of *dataType) error {
	inValue := func(name string) bool {
		if of == nil {
			return false
		}
		_, found, _ := of.fieldForColumn(name, nil)
		return found != nil
	}
	var listed, added []string
	for i := range c.k.Schema {
		column := &c.k.Schema[i]
		if column.Metadata = column.Metadata || isMetadataColumn(column.Name) && !inValue(column.Name); column.Metadata {
			listed = append(listed, column.Name)
		}
	}
	for _, name := range used.Columns(c.job) {
		known := slices.ContainsFunc(c.k.Schema, func(o tidemill.ColumnSpec) bool { return o.Name == name }) ||
			slices.ContainsFunc(c.job.Columns, func(o tidemill.MemorySpec) bool { return o.Name == name })
		if isMetadataColumn(name) && !known && !inValue(name) && !slices.Contains(added, name) {
			added = append(added, name)
		}
	}
	if len(listed)+len(added) == 0 {
		c.suggestHeaderColumns()
		return nil
	}
	if slices.ContainsFunc(slices.Concat(listed, added), isKeyColumn) && c.f.registry != nil && !c.unread {
		if err := c.findKeySchemas(ctx); err != nil {
			return err
		}
	}
	first := len(c.k.Schema)
	for _, name := range added {
		c.k.Schema = append(c.k.Schema, tidemill.ColumnSpec{Name: name, Type: "text", Metadata: true, Inferred: true})
	}
	for i := range c.k.Schema {
		if c.k.Schema[i].Metadata {
			c.chooseMetadataEncoding(&c.k.Schema[i])
		}
	}
	c.inferMetadataTypes(c.k.Schema[first:])
	return nil
}

// inferMetadataTypes sets the types of metadata columns from the sample. The columns have the type text before.
func (c *specCompleter) inferMetadataTypes(columns []tidemill.ColumnSpec) {
	w, objects := newMetadataJSONWriter(c.f.keys, columns), make([][]byte, len(c.records))
	for i, r := range c.records {
		object, _ := w.encodeMetadata(r) // the trial reports keys that cannot be read
		objects[i] = bytes.Clone(object)
	}
	values := inferJSONDataType(objects, true)
	values.inferKindsOfQuotedValues()
	for i := range columns {
		column := &columns[i]
		s := values.fieldType(column.Name)
		if column.Name == timestampColumn {
			column.Type = "timestamp"
		} else if s != nil && column.Name != keyColumn && column.Encoding != encodingHex {
			column.Type = cmp.Or(s.columnType(), column.Type)
		}
	}
}

// suggestHeaderColumns tells the user about headers that could be columns.
func (c *specCompleter) suggestHeaderColumns() {
	names := map[string]bool{}
	for _, r := range c.records {
		for _, h := range r.Headers {
			if !strings.HasPrefix(h.Key, "__") {
				names[headerPrefix+h.Key] = true
			}
		}
	}
	if len(names) > 0 {
		c.addNote("the records' key and headers are columns only if the job names them: %s, %s", keyColumn, joinNamesTruncated(slices.Sorted(maps.Keys(names))))
	}
}

// findKeySchemas sets k.KeySchema if the newest keys can be decoded with registered schemas. The first bytes alone do
// not tell, because a binary integer also begins with zeros.
func (c *specCompleter) findKeySchemas(ctx context.Context) error {
	const tried = 20
	keys, all := c.f.keyFormat(), recordsWithKeyAsValue(c.records)
	newest := all[max(0, len(all)-tried):]
	if err := keys.fetchSchemas(ctx, newest); err != nil {
		return err
	}
	w, read := newMetadataJSONWriter(keys, nil), 0
	for _, key := range newest {
		if _, err := w.decodeKeyWithSchema(key); err == nil {
			read++
		}
	}
	if len(all) == 0 {
		_, err := keys.registry.latestSchema(ctx, c.job.Stream.Topic)
		if errors.Is(err, tidemill.ErrUnavailable) {
			return err
		}
		c.k.KeySchema = c.k.KeySchema || err == nil
	}
	if c.k.KeySchema = c.k.KeySchema || 2*read > len(newest); !c.k.KeySchema {
		return nil
	}
	c.f.keys = keys
	return keys.fetchSchemas(ctx, all)
}
