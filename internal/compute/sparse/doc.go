// Package sparse holds the embedding tables of versions.
//
// A Table is an immutable stack of layers. Each layer has rows sorted by id, and the ids that it deletes from the layers below. The
// newest layer that mentions an id decides. Tables share their lower layers, so a new version or a live update needs memory only for
// the rows that changed.
//
// A large layer lies in a mapped file (see package mapped), and so takes memory only while the system has some to spare.
package sparse
