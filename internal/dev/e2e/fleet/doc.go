// Package fleet tests clusters of real processes. The tests build the program and start it as users do. Its processes
// find each other by gossip, and are killed, drained and disconnected. A job's result is compared with that of a single
// process. The package has no non-test code; its parent package tests whole jobs within one process.
//
//	fleet_test.go         helpers that start nodes, submit jobs and query them
//	cluster_test.go       one process and seven give the same bits
//	kill_test.go          nodes and producers are killed
//	damage_test.go        files of a killed node are damaged
//	partition_test.go     nodes are cut off from the network
//	elastic_test.go       nodes join and leave during training
//	secured_test.go       a cluster with certificates
//	expiry_test.go        connections end with their certificates
//	operated_*            all tasks with certificates, through a backup and a restore
//	ha_test.go            three NATS servers from deploy/ha, each killed once
//	joining_test.go       measures a cluster that grows to hundreds of processes
//	soak_linux_test.go    measures each role's memory over an hour
//	recommend_scale_*     measures a recommender with a million items
//	kafka_test.go         a job reads from a real broker
//	kafkarecords_test.go  Debezium's Avro and Protobuf, from a real broker to predictions
package fleet
