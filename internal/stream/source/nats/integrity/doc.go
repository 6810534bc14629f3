// Package integrity limits damage on the embedded stream's disk to the damaged messages.
//
// The NATS server repairs by discarding. It cuts a block off at the first bad checksum, gives the lost sequences to new messages, and
// deletes a stream that it cannot open. So a [Guard] checks the files before the server opens them, and the server sees only intact ones:
//
//   - A damaged file is copied to the quarantine folder, and written again with its intact messages.
//   - Lost rows are replaced by a message that states their offsets, which are therefore never used again. [ReadIncidents] lists them.
//   - Lost records of a bucket are put back.
//
// The last two rely on the witness: a file with the end of each partition and a copy of each record, which the Guard keeps while the
// server runs. If the files and the witness leave open what was lost, the Guard changes nothing and returns an error. [Repair] then keeps
// all that is intact.
//
// docs/design/nats.md has the reasons, and docs/format/stream-message.md the formats.
package integrity
