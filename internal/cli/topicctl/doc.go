// Package topicctl describes, changes, lists and deletes topics for the commands topic, topics and delete.
//
// A topic in Kafka can be described, but not changed.
package topicctl
