// Package registry records each model's versions, the decisions on them, the champion, and which versions may be
// deleted. Its records are in the same object store as those of package snapshot, and are written in the same way:
// created once, with an embedded checksum.
//
//	models/MODEL/version/000000007/manifest.json, held.json, retired.json
//	models/MODEL/decision/000000007/000000001.json    a decision on version 7, with its evidence
//	models/MODEL/champion/000000003.json              the serving version and how it was chosen
//	models/MODEL/label/000000002.json                 version labels
//
// In each chain of decisions, champions or labels, the last record is the current one.
//
// A version exists once its manifest does (snapshot.WriteVersion). Decisions are append-only. A version serves when a
// champion record names it, and only one writer at a time can append such records. A process that takes over a model
// first appends a fence record, so that its predecessor can no longer publish.
//
// The formats are described in docs/format/version.md.
package registry
