// Package fleet holds tests of clusters of real processes: the program is built and started as its users start it,
// finds its fellows by gossip, is killed, drained and cut off, and what comes of a job is compared
// with what one process makes of it. It has no code of its own; the folder above tests whole jobs within one process.
//
//	fleet_test.go      starts, joins, submits, asks
//	cluster_test.go    one process and seven: the same bits
//	kill_test.go       processes and producers that are killed
//	partition_test.go  nodes that are cut off
//	elastic_test.go    nodes that join and leave while a job is trained
//	secured_test.go    the same with certificates
//	ha_test.go         three NATS servers from deploy/ha, each killed once
//	joining_test.go    measures a cluster that grows to hundreds of processes
//	kafka_test.go      a job from a real broker
//	kafkarecords_test.go  Debezium's Avro and Protobuf, from a real broker to predictions
package fleet
