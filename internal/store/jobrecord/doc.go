// Package jobrecord reads and writes the stored state of jobs, for packages trainer and jobs: each job's record
// (record.go), its event log (events.go), and the leases of
// members, leader and judges (read_leases.go, member_roster.go). watch_job_records.go delivers changed records to a node's components, such as
// its workers and parameter servers.
package jobrecord
