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
// The notes below have the reasons and the formats.
package integrity

// # Damaged files
//
// The witness tells what the files cannot: how many rows a lost end had, and what a lost record said. An append in the server's process
// writes its end there before it is acknowledged. Other processes send theirs without waiting. The witness is not synced, so it adds no
// flush to an append.
//
// The node refuses to start if a file cannot be read, or if an end or a record is damaged and the witness is too.
//
// After a clean stop, the check reads the buckets, the partitions that have changed since, and 16 MiB of the others. It reads the rest in
// the background.
//
// Rejected:
//   - Taking the end from the bucket's notes. They lag by up to 250 ms, and jobs read further than that.
//   - A second JetStream stream as the copy. It would double the flushes, and be repaired by discarding too.
//
// Limits. The server's files are private, so a test compares this code with each new version of the server. A block that is damaged while
// the server runs is not protected until the next start: if the damage hits a length or a sequence, the server may cut the block off or
// exhaust the memory. The next start reports the missing rows. After a power failure the witness can lack its last seconds. If the rows of
// those seconds are also cut off, they may go unnoticed.
//
// # The witness and the quarantine
//
// After an append, a writer outside the server's process publishes {"seq", "next"}, the partition's new end, to
// tm.TOPIC.IDENTITY.PARTITION.end.known. No stream stores that message.
//
// The file stream/witness.1 of a data directory is the witness, in format 1. It is a log of entries, and the last one for each subject
// counts. An entry is encoded as a message in the server's blocks (storefile/block.go), and the file's name keys the checksums.
//
//   - state (sequence: 0; data: running or stopped. A file without this entry is not used)
//   - end.tm.TOPIC.IDENTITY.PARTITION (sequence: that of the last message; data: the offset after its rows, as a varint in zigzag encoding)
//   - purged.STREAM (sequence: the one below which messages may have been purged; data: none)
//   - $KV.BUCKET.KEY (sequence: the record's revision; data: the record, with its header. Pages of request keys are left out)
//
// Each folder in stream-quarantine holds the files of one repair. Its losses.json, if there is one, is a list of {"topic", "partition",
// "offsets": {"first", "next"}, "at_least"}. An entry without a topic stands for records.

// # Why the check exists
//
// The server repairs by discarding. It cuts a block off at the first bad checksum, gives the lost sequences to new messages, and allocates
// memory for whatever sequence a damaged message states. So one check reads the files of topics and buckets before the server opens them.
//
// Rejected:
//
//   - Refusing every damaged store. One flipped bit would stop all topics until an operator comes.
