// Package learn trains and serves a model from a table, given only the label column.
//
// [Run] reads and checks the table, finds a running node or starts one, stores the rows in a topic, submits a job and follows it until
// the gate has decided on its last version.
//
// A second run on the same table trains nothing twice. If the table has grown, only the new rows are trained. The rules for reusing an
// earlier job are in resume_job.go.
package learn
