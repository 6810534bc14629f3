package tidemill

import (
	"cmp"
	"reflect"
	"slices"
)

// Formats of the records of a Kafka topic.
const (
	KafkaArrow    = "arrow"    // Tidemill's own format, written by `tidemill produce --kafka`
	KafkaJSON     = "json"     // each record is one JSON object
	KafkaCSV      = "csv"      // each record is one CSV line, without a header
	KafkaAvro     = "avro"     // each record is one Avro value of type record
	KafkaProtobuf = "protobuf" // each record is one Protobuf message
)

// Values of KafkaSpec.Updates and KafkaSpec.Deletes.
const (
	ChangeKeep = "keep" // the change record is trained on as an ordinary row
	ChangeSkip = "skip" // the record is skipped and counted
)

// Columns that are read from a Kafka record's metadata.
const (
	KeyColumn       = "_key"
	TombstoneColumn = "_tombstone" // see KafkaSpec.Tombstones
)

// SASL mechanisms.
const (
	SASLPlain    = "plain"
	SASLScram256 = "scram-sha-256"
	SASLScram512 = "scram-sha-512"
)

// KafkaSpec describes how to read a topic that is stored in Kafka. Secrets are given as files, which must exist on
// every node that runs the job.
type KafkaSpec struct {
	Brokers []string `json:"brokers" yaml:"brokers"`         // bootstrap brokers, as HOST:PORT; the others are discovered
	Format  string   `json:"format,omitempty" yaml:"format"` // format of the records: arrow (default), json, csv, avro or protobuf
	// Schema lists the columns. For the csv format it must list all fields, in order. If it is empty, submit fills it
	// in from the records' own schema.
	Schema []ColumnSpec `json:"schema,omitempty" yaml:"schema"`
	// Avro is the schema of the records as JSON, and Proto the text of their .proto file. Neither is needed with a registry.
	Avro  string `json:"avro,omitempty" yaml:"avro"`
	Proto string `json:"proto,omitempty" yaml:"proto"`
	// Message names the Protobuf message or the Avro record that the job reads. Records of other
	// types are skipped and counted, and submit sets Message if it is empty.
	Message string `json:"message,omitempty" yaml:"message"`
	// Updates selects whether change records that describe an update are read as rows: ChangeKeep (default) or
	// ChangeSkip.
	Updates string `json:"updates,omitempty" yaml:"updates"`
	// Deletes selects whether change records that describe a delete are read as rows. For a job, submit sets it to
	// ChangeSkip. If Deletes is empty, a delete is skipped only if the job reads
	// a column of the changed row.
	Deletes string `json:"deletes,omitempty" yaml:"deletes"`
	// Confluent is true if records begin with a schema registry's prefix. If no registry is configured, the prefix is
	// skipped.
	Confluent bool `json:"confluent,omitempty" yaml:"confluent"`
	// Registry is the URL of the schema registry that has the schema of each Avro or Protobuf record. Avro fields are
	// matched to columns by name, and Protobuf fields by ColumnSpec.Numbers.
	Registry             string `json:"registry,omitempty" yaml:"registry"`
	RegistryUser         string `json:"registry_user,omitempty" yaml:"registry_user"`
	RegistryPasswordFile string `json:"registry_password_file,omitempty" yaml:"registry_password_file"`
	// Compacted allows rows to be missing from the middle of the log. A replay may then find fewer rows than were
	// trained.
	Compacted bool       `json:"compacted,omitempty" yaml:"compacted"`
	Group     string     `json:"group,omitempty" yaml:"group"` // consumer group to which the job commits its offsets, for dashboards
	TLS       *KafkaTLS  `json:"tls,omitempty" yaml:"tls"`
	SASL      *KafkaSASL `json:"sasl,omitempty" yaml:"sasl"`

	// Submit sets the following fields.

	// PlainRecords is true in the spec of a job or pipe that an early release has begun. Its records have no columns for their key and
	// headers, Protobuf fields are matched by name, Avro defaults are not applied, and unused columns are read too. See Former.
	PlainRecords bool `json:"plain_records,omitempty" yaml:"-"`
	// KeySchema is true if the records' keys are written with a schema from the registry.
	KeySchema bool `json:"key_schema,omitempty" yaml:"-"`
	// Tombstones is true if a tombstone is a row in which TombstoneColumn is true. The row has the fields of the record's key, and the
	// whole key in KeyColumns.
	Tombstones bool     `json:"tombstones,omitempty" yaml:"-"`
	KeyColumns []string `json:"key_columns,omitempty" yaml:"-"`
}

// readsSameRows reports whether k and o, which may be nil, read the same rows.
func (k *KafkaSpec) readsSameRows(o *KafkaSpec) bool {
	if k == nil || o == nil {
		return k == o
	}
	a, b := *k, *o
	for _, s := range []*KafkaSpec{&a, &b} {
		s.Updates, s.Deletes = cmp.Or(s.Updates, ChangeKeep), cmp.Or(s.Deletes, ChangeSkip)
		if k.PlainRecords || o.PlainRecords { // Message selected no records
			s.Message = ""
		}
		s.PlainRecords, s.KeySchema, s.Schema = false, false, slices.Clone(s.Schema)
		for i, c := range s.Schema {
			s.Schema[i] = ColumnSpec{Name: c.Name, Type: c.Type, Unit: c.Unit}
		}
	}
	return reflect.DeepEqual(a, b)
}

// ColumnSpec describes one column of the records of a Kafka topic.
type ColumnSpec struct {
	Name string `json:"name" yaml:"name"`
	// Type is one of int64, int32, float64, float32, bool, text, timestamp, bytes, int64_list, float64_list and
	// text_list.
	Type string `json:"type" yaml:"type"`
	// Unit is the unit of numbers in a timestamp column: days, s, ms, us or ns since 1970. If it is empty, the unit is
	// inferred from the number's magnitude.
	Unit string `json:"unit,omitempty" yaml:"unit"`
	// Zone is set if a timestamp column holds local times, which the records write without an offset from UTC. A time
	// that does have an offset is converted to this zone. If Zone is empty, a time without an offset is in UTC.
	Zone string `json:"zone,omitempty" yaml:"zone"`

	// Submit sets the following fields.

	// Numbers holds the Protobuf field number at each level of nesting, such as 2.1. If it is empty, the field is found
	// by name.
	Numbers string `json:"numbers,omitempty" yaml:"-"`
	// Metadata is true if the column is the record's key, timestamp or a header, and not a field of its value.
	Metadata bool `json:"metadata,omitempty" yaml:"-"`
	// Encoding says how the bytes of a key or a header without a schema are read: integer or float for
	// big-endian numbers, hex for other bytes, and digits_or_integer for integers of unknown form. It is empty for text.
	Encoding string `json:"encoding,omitempty" yaml:"-"`
	// Inferred is true if Type was inferred. A text that the type would alter, such as 007, then makes the row bad.
	Inferred bool `json:"inferred,omitempty" yaml:"-"`
	// Unused is true if the job does not use the column. A value that cannot be read is then null.
	Unused bool `json:"unused,omitempty" yaml:"-"`
}

// KafkaTLS configures TLS for the connection to the brokers. All fields may be empty; the brokers' certificates are
// then verified against the system's certificate authorities.
type KafkaTLS struct {
	CA   string `json:"ca,omitempty" yaml:"ca"`     // PEM file of the authority that signed the brokers' certificates
	Cert string `json:"cert,omitempty" yaml:"cert"` // PEM file of the client certificate; used with Key
	Key  string `json:"key,omitempty" yaml:"key"`
	// name expected in the brokers' certificates; default: the host dialled
	ServerName string `json:"server_name,omitempty" yaml:"server_name"`
}

// KafkaSASL holds the credentials with which the client authenticates to the brokers.
type KafkaSASL struct {
	Mechanism    string `json:"mechanism" yaml:"mechanism"` // SASL mechanism: plain, scram-sha-256 or scram-sha-512
	User         string `json:"user" yaml:"user"`
	PasswordFile string `json:"password_file" yaml:"password_file"`
}
