package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// kafkaFlags holds the flags for connecting to a Kafka cluster.
type kafkaFlags struct {
	spec     tidemill.KafkaSpec
	tls      tidemill.KafkaTLS
	sasl     tidemill.KafkaSASL
	useTLS   bool
	replicas int
}

func (f *kafkaFlags) add(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.StringSliceVar(&f.spec.Brokers, "kafka", nil, "HOST:PORT of Kafka brokers, instead of the node's stream")
	fl.BoolVar(&f.useTLS, "kafka-tls", false, "use TLS for Kafka and verify the brokers against the system's CAs")
	fl.StringVar(&f.tls.CA, "kafka-tls-ca", "", "PEM file of the brokers' CA; implies --kafka-tls")
	fl.StringVar(&f.tls.Cert, "kafka-tls-cert", "", "PEM file of a client certificate for the brokers; implies --kafka-tls")
	fl.StringVar(&f.tls.Key, "kafka-tls-key", "", "PEM file of the key for --kafka-tls-cert")
	fl.StringVar(&f.sasl.Mechanism, "kafka-sasl", "", "SASL mechanism: plain, scram-sha-256 or scram-sha-512")
	fl.StringVar(&f.sasl.User, "kafka-user", "", "SASL user name")
	fl.StringVar(&f.sasl.PasswordFile, "kafka-password-file", "", "file that holds the SASL password")
	setFlagHelpGroup(cmd, kafkaGroup, "kafka", "kafka-tls", "kafka-tls-ca", "kafka-tls-cert", "kafka-tls-key", "kafka-sasl", "kafka-user", "kafka-password-file")
	_ = cmd.RegisterFlagCompletionFunc("kafka-sasl", cobra.FixedCompletions([]string{tidemill.SASLPlain, tidemill.SASLScram256, tidemill.SASLScram512}, cobra.ShellCompDirectiveNoFileComp))
}

// check validates the flags and returns the Kafka settings, or nil if no broker was named.
func (f *kafkaFlags) check() (*tidemill.KafkaSpec, error) {
	if f.useTLS || f.tls != (tidemill.KafkaTLS{}) {
		f.spec.TLS = &f.tls
	}
	if f.sasl != (tidemill.KafkaSASL{}) {
		f.spec.SASL = &f.sasl
	}
	if len(f.spec.Brokers) == 0 {
		if f.spec.TLS != nil || f.spec.SASL != nil || f.replicas != 0 {
			return nil, tidemill.Invalid("Kafka flags are given without a broker", "name one with --kafka HOST:PORT")
		}
		return nil, nil
	}
	if err := spec.CheckKafka(&f.spec); err != nil {
		return nil, fmt.Errorf("--kafka: %w", err)
	}
	return &f.spec, nil
}
