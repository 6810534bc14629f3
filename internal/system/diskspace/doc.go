// Package diskspace keeps a stream's disk from filling up.
//
// Given the stored and free bytes, PlanRetention computes the space that topics may use, the bytes of old rows to delete, and
// whether new rows still fit. Choose selects the rows to delete, and UsageByTopic reports which rows are retained and why.
// Reservations keeps space for the pipes on which the deletion of rows depends, and a Forecaster predicts when the stream will be
// full. Quota is a node's share of a disk. Reserve sets aside the space that a clean-up itself needs.
//
// Rows that a job has yet to train on are never deleted; new rows are rejected instead.
package diskspace
