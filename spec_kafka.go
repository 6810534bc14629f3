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
	// bootstrap brokers: `[HOST:PORT, …]`
	Brokers []string `json:"brokers" yaml:"brokers"`
	// `arrow`, `json`, `csv`, `avro`, `protobuf`. Default: `arrow`
	Format string `json:"format,omitempty" yaml:"format"`
	// Schema lists the columns. For the csv format it must list all fields, in order. If it is empty, submit fills it
	// in from the records' own schema.
	Schema []ColumnSpec `json:"schema,omitempty" yaml:"schema"`
	// the records' Avro schema, as JSON
	//
	// Neither is needed with a registry.
	Avro string `json:"avro,omitempty" yaml:"avro"`
	// the text of the records' `.proto` file
	Proto string `json:"proto,omitempty" yaml:"proto"`
	// the Protobuf message or Avro record [that the job reads](docs/guide/kafka.md#several-types-in-one-topic). Default: the first or most
	// frequent
	//
	// Records of other types are skipped and counted, and submit sets Message if it is empty.
	Message string `json:"message,omitempty" yaml:"message"`
	// `keep` makes each update in a [change record](docs/guide/kafka.md#change-records) a new row; `skip` skips and counts it. Default:
	// `keep`
	Updates string `json:"updates,omitempty" yaml:"updates"`
	// the same for deletes. Default: `skip`
	//
	// For a job, submit sets it to ChangeSkip. If Deletes is empty, a delete is skipped only if the job reads a column of the changed row.
	Deletes string `json:"deletes,omitempty" yaml:"deletes"`
	// records begin with a schema registry's prefix. Default: `false`
	Confluent bool `json:"confluent,omitempty" yaml:"confluent"`
	// URL and credentials of the schema registry. Default: the node's `--registry`
	//
	// Avro fields are matched to columns by name, and Protobuf fields by ColumnSpec.Numbers.
	Registry             string `json:"registry,omitempty" yaml:"registry"`
	RegistryUser         string `json:"registry_user,omitempty" yaml:"registry_user"`
	RegistryPasswordFile string `json:"registry_password_file,omitempty" yaml:"registry_password_file"`
	// accepts a compacted topic. Default: `false`
	//
	// A replay may then find fewer rows than were trained.
	Compacted bool `json:"compacted,omitempty" yaml:"compacted"`
	// consumer group to which the job reports its offsets, for lag monitoring
	Group string     `json:"group,omitempty" yaml:"group"`
	TLS   *KafkaTLS  `json:"tls,omitempty" yaml:"tls"`
	SASL  *KafkaSASL `json:"sasl,omitempty" yaml:"sasl"`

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
	// the [columns](docs/guide/kafka.md#columns); required for `csv`. Default: all usable fields
	Name string `json:"name" yaml:"name"`
	Type string `json:"type" yaml:"type"`
	// unit of plain numbers in a `timestamp` column: `days`, `s`, `ms`, `us` or `ns`. Default: by the number's size
	//
	// If it is empty, the unit is inferred from the number's magnitude.
	Unit string `json:"unit,omitempty" yaml:"unit"`
	// zone of a `timestamp` column whose records write local times. It is `time.zone` if the sampled times have no offset. Default:
	// inferred
	//
	// If Zone is empty, a time without an offset is in UTC.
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
	// PEM files and the expected server name; `tls: {}` enables TLS with the system's CAs. Default: the system's CAs
	CA         string `json:"ca,omitempty" yaml:"ca"`
	Cert       string `json:"cert,omitempty" yaml:"cert"`
	Key        string `json:"key,omitempty" yaml:"key"`
	ServerName string `json:"server_name,omitempty" yaml:"server_name"`
}

// KafkaSASL holds the credentials with which the client authenticates to the brokers.
type KafkaSASL struct {
	// SASL login; the mechanism is `plain`, `scram-sha-256` or `scram-sha-512`
	Mechanism    string `json:"mechanism" yaml:"mechanism"`
	User         string `json:"user" yaml:"user"`
	PasswordFile string `json:"password_file" yaml:"password_file"`
}
