package upgrade

import (
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
)

// KafkaForTraining returns the settings with which a converted job reads its topic. If k has PlainRecords, they are a copy without it,
// which gives the same columns and types. The result is k itself if that is nil, has no PlainRecords, or might lose rows.
//
// The caller passes the result to used.MarkKafkaColumns. Otherwise a placeholder of Debezium in an unused column would cost its row.
func KafkaForTraining(k *tidemill.KafkaSpec) *tidemill.KafkaSpec {
	if k == nil || !k.PlainRecords {
		return k
	}
	// Message now also selects records by the name of their type, and no sample has shown that any record has this name.
	selectsOwnMessage := k.Format == tidemill.KafkaProtobuf && k.Proto != ""
	if selectsOwnMessage && k.Message != "" && (k.Confluent || k.Registry != "") {
		return k
	}
	now := *k
	now.PlainRecords = false
	if !selectsOwnMessage {
		now.Message = ""
	}
	if k.Deletes == "" && k.Format != tidemill.KafkaCSV && !slices.ContainsFunc(k.Schema, describesDeletes) {
		now.Deletes = tidemill.ChangeSkip
	}
	return &now
}

// describesDeletes reports whether a job with this column may learn from the records of deletes.
func describesDeletes(c tidemill.ColumnSpec) bool {
	return c.Name == "op" || c.Name == "__op" || c.Name == "__deleted" || strings.HasPrefix(c.Name, "before.")
}
