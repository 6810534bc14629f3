package spec

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// checkKafka validates the spec's Kafka settings, which say where and how a topic is read. The driver checks an Avro or
// Protobuf schema when the job is submitted.
func (c *checker) checkKafka(path string, k *tidemill.KafkaSpec) {
	formats := []string{tidemill.KafkaArrow, tidemill.KafkaJSON, tidemill.KafkaCSV, tidemill.KafkaAvro, tidemill.KafkaProtobuf}
	if len(k.Brokers) == 0 {
		c.addProblem(path+".brokers", "add brokers: [HOST:PORT]", "no Kafka broker is named")
	}
	for i, b := range k.Brokers {
		host, port, err := net.SplitHostPort(b)
		if n, perr := strconv.Atoi(port); err != nil || host == "" || perr != nil || n < 1 || n > 65535 {
			c.addProblem(fmt.Sprintf("%s.brokers[%d]", path, i), "write HOST:PORT", "%q is not a broker address", b)
		}
	}
	format := cmp.Or(k.Format, tidemill.KafkaArrow)
	if !slices.Contains(formats, format) {
		c.addProblem(path+".format", suggestValidName(format, formats), "unknown record format %q", format)
		return
	}
	only := func(key string, set bool, of ...string) {
		if set && !slices.Contains(of, format) {
			c.addProblem(path+"."+key, "leave it out", "%s has no meaning for format %s", key, format)
		}
	}
	structured := []string{tidemill.KafkaJSON, tidemill.KafkaAvro, tidemill.KafkaProtobuf}
	only("schema", k.Schema != nil, formats[1:]...)
	only("compacted", k.Compacted, formats[1:]...)
	only("avro", k.Avro != "", tidemill.KafkaAvro)
	only("proto", k.Proto != "", tidemill.KafkaProtobuf)
	only("confluent", k.Confluent, structured...)
	only("registry", k.Registry != "", structured...)
	for _, setting := range [][2]string{{"updates", k.Updates}, {"deletes", k.Deletes}} {
		key, value := setting[0], setting[1]
		only(key, value != "", structured...)
		if value != "" && value != tidemill.ChangeKeep && value != tidemill.ChangeSkip {
			c.addProblem(path+"."+key, "use keep or skip", "unknown value %q of %s", value, key)
		}
	}
	only("message", k.Message != "", tidemill.KafkaAvro, tidemill.KafkaProtobuf)
	if u, err := url.Parse(k.Registry); k.Registry != "" && (err != nil || u.Host == "" || u.User != nil) {
		c.addProblem(path+".registry", "write http://HOST:8081, and put credentials in registry_user and registry_password_file", "this is not a valid schema registry URL")
	}
	switch registered := k.Registry != "" || k.Confluent; {
	case format == tidemill.KafkaAvro && k.Avro == "" && !registered:
		c.addProblem(path+".avro", "add registry: URL, or avro: with the record schema that the producers use, as JSON", "format avro needs its schema")
	case format == tidemill.KafkaProtobuf && k.Proto == "" && !registered:
		c.addProblem(path+".proto", "add registry: URL, or proto: with the text of the producers' .proto file", "format protobuf needs its schema")
	case format == tidemill.KafkaCSV && len(k.Schema) == 0:
		c.addProblem(path+".schema", "add schema: [{name: NAME, type: TYPE}, …]", "format %s needs the columns' names and types", format)
	}
	c.checkKafkaColumns(path+".schema", k.Schema)
	if t := k.TLS; t != nil && (t.Cert == "") != (t.Key == "") {
		c.addProblem(path+".tls", "give both files, or neither", "cert and key belong together")
	}
	if s := k.SASL; s != nil {
		mechanisms := []string{tidemill.SASLPlain, tidemill.SASLScram256, tidemill.SASLScram512}
		if !slices.Contains(mechanisms, s.Mechanism) {
			c.addProblem(path+".sasl.mechanism", suggestValidName(s.Mechanism, mechanisms), "unknown SASL mechanism %q", s.Mechanism)
		}
		if s.User == "" {
			c.addProblem(path+".sasl.user", "", "sasl names no user")
		}
		if s.PasswordFile == "" {
			c.addProblem(path+".sasl.password_file", "name a file that holds the password", "sasl has no password")
		}
	}
}

func (c *checker) checkKafkaColumns(path string, columns []tidemill.ColumnSpec) {
	seen := map[string]bool{}
	for i, col := range columns {
		at := fmt.Sprintf("%s[%d]", path, i)
		switch {
		case col.Name == "":
			c.addProblem(at+".name", "add name: NAME", "the column has no name")
		case seen[col.Name]:
			c.addProblem(at+".name", "rename or remove one", "column %q is listed twice", col.Name)
		}
		seen[col.Name] = true
		if rows.KafkaColumnTypeOf(col.Type) == nil {
			c.addProblem(at+".type", suggestValidName(col.Type, rows.KafkaColumnTypeNames()), "unknown column type %q", col.Type)
		}
		switch {
		case col.Unit == "":
		case col.Type != "timestamp":
			c.addProblem(at+".unit", "leave it out", "unit has no meaning for type %s", col.Type)
		case rows.UnixTimeUnit(col.Unit) == 0:
			c.addProblem(at+".unit", "use days, s, ms, us or ns", "unknown unit %q", col.Unit)
		}
		switch _, err := zone.New(col.Zone); {
		case col.Zone == "":
		case col.Type != "timestamp":
			c.addProblem(at+".zone", "leave it out", "zone has no meaning for type %s", col.Type)
		case err != nil:
			c.addProblem(at+".zone", "write one such as Europe/Berlin, America/New_York or UTC", "there is no time zone %q", col.Zone)
		}
	}
}

// CheckKafka checks Kafka settings that do not come from a spec file, as Check does for a whole spec.
func CheckKafka(k *tidemill.KafkaSpec) error {
	c := checker{s: &tidemill.Spec{}}
	c.checkKafka("kafka", k)
	var errs []*tidemill.InputError
	for _, p := range c.problems {
		errs = append(errs, &tidemill.InputError{What: p.What, Remedy: p.Remedy})
	}
	return joinSortedErrors(errs)
}
